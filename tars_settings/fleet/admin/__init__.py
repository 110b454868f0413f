"""Administration of a fleet: creating it, managing its keys, backing it up, and forgetting workers."""
