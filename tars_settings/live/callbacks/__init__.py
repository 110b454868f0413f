"""The callbacks of `Live.on_change`.

- `callback`: the thread that calls one, and the problems that it reports.
- `triggered_calls`: making an acknowledgement wait for the calls that its push has triggered.
"""
