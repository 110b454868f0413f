"""One module per command, or per pair of related commands.

A command parses its options, calls `Fleet`, and returns a `Result`. Shared code belongs in the parent package.
"""
