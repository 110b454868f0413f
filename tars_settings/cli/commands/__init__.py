"""One module per command, named after it. `keys` has its subcommands. Each command is listed in `cli.registry`.

A command declares its options, calls `Fleet`, and returns a `Result`, which has the fields of `--json`. Commands do not
import each other: shared code belongs in the parent package.
"""
