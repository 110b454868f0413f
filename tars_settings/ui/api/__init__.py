"""The HTTP API: its endpoints, streams and OpenAPI document, and the threads that run its rollouts."""
