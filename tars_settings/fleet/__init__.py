"""The operator's side. `Fleet` does all I/O, and `FleetSnapshot` answers all reads from one moment.

It learns about settings only from the schemas that workers publish, and never imports `settings` or `live`.
"""
