"""The operator API. `Fleet` does the I/O, and `FleetSnapshot` serves consistent reads.

This package knows settings only from the schemas that workers publish. It never imports `settings` or `live`.
The CLI and the web UI use what each subpackage exports, and do not import its modules.
"""
