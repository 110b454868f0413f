"""What a handle does from one start until the next close.

- `run`: the `Run` class, which a handle replaces at each start.
- `start_steps`: starting a run, step by step.
"""
