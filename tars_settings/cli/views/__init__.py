"""How commands present settings, diffs, the history and rollouts to people."""
