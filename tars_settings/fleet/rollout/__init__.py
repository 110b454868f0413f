"""Running canary rollouts: applying new values to some groups before the whole service receives them.

`methods` has the public API, `runner` the sequence of stages, and `canaries` pushes and monitors them. Reading the
state of a rollout belongs to `history.rollouts`.
"""
