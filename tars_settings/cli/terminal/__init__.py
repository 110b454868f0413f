"""Terminal I/O that knows nothing about fleets: styles, wrapping, tables, prompts and progress lines."""
