"""What the browser renders, computed from a snapshot: the state of a page, and the preview of a push."""
