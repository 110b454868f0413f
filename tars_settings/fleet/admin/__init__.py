"""Administration of a fleet: creating it, managing its keys, and backing it up."""
