"""The pre-deployment compatibility check.

`evidence` collects what is known about each worker. `process` starts `child`, which imports the release. There,
`simulated_startup` starts it as each worker would, and `verdict` uses `changes` to judge what cannot be reproduced.
`lost_fields` looks inside local lists and objects.
"""
