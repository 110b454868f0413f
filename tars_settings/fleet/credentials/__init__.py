"""An operator's keys on this host.

- `credentials`: loading them from the environment or the state directory, and saving them.
- `saved_keys`: those that an open `Fleet` has saved, which can be newer than those that it connects with.
"""
