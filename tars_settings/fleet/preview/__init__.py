"""What a push would change, and which workers it would affect.

Results are structs with secrets masked. They serialize to JSON, so that the CLI and the web UI show the same facts.
"""
