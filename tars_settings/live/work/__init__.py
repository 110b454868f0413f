"""Counting requests, tasks and other units of work (PROTOCOL rule Q7). A worker that counts none never loads this.

Workers only count. A rollout asks for the counts, and judges them in `fleet.rollout.verdict`.

- `tracker`: the work of one handle, by subject, and what the worker reports about it.
- `subject`: one kind of work, and its units from their beginning to their outcome.
- `failure_rate`: when failing work is a problem in the status.
- `shared_counts`: the memory of all these counts, which the processes of a pool share.
"""
