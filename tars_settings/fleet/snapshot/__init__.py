"""An operator's immutable view of a fleet: values, workers, notes, schemas, masking and diffs.

Nothing in this package blocks, sends messages or writes files.
"""
