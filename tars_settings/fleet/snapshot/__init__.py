"""What an operator knows at one moment: values, workers, schemas, masking and diffs.

Nothing here blocks, sends or writes.
"""
