"""The worker's side: `join` and `fetch`, updating settings when a push arrives, and reporting the outcome."""
