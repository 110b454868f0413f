"""This process as a member of its service: its name on the host, and how it ends.

- `ending`: the rule for what a process says and records when it leaves its name.
- `crash_detection` and `main_thread`: whether the process is crashing or shutting down.
- `local_process` and `succession`: the process's name, and taking over the first name of its host.
"""
