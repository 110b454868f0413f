"""What `fetch` and `join` do about their first settings.

- `required_values`: waiting for the broker if the cache may lack a value.
- `empty_start`: refusing to start on defaults on a host that has never read the service.
- `fetch_handover`: what `fetch` leaves behind for `join`.
- `nested_fetch`: a `fetch` that a log filter makes during another one.
"""
