"""One module per command, or per group of related commands. Each command is listed in `cli.registry`.

A command declares its options, calls `Fleet`, and returns a `Result`. Commands do not import each other: shared code
belongs in the parent package.
"""
