"""The pre-deployment compatibility check.

`evidence` collects what is known about each worker. `process` starts `child`, which imports the release. There,
`dry_run` reproduces each worker's startup, and `verdict` uses `changes` to judge what cannot be reproduced.
"""
