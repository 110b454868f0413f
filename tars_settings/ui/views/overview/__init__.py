"""The state of the web UI's home page: the workers' health, the settings that differ between them, and the search.

Everything here is computed from one snapshot, over all workers. No worker is queried, and secrets are masked.
"""
