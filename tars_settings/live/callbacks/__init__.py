"""The callbacks of `Live.on_change`.

- `callback`: the thread that calls one, and the problems that it reports.
- `watched_keys`: which values a key of `on_change` or `watch` names.
- `state`: what it has done in this process, which a fork replaces.
- `async_calls`: running a coroutine on the application's event loop.
- `early_reads`: what the application may have read before the start, and so which change a callback has missed.
- `outcomes`: which pushes a callback has yet to finish, and which it has failed on.
- `triggered_calls`: making an acknowledgement wait for the calls that its push has triggered.
- `pool_forks`: telling gunicorn's pool processes from the processes that a callback starts.
"""
