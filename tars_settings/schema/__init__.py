"""The JSON Schema that workers publish for their settings.

Operators use it to look up keys, parse strings, and validate and encode values. It needs no settings class.
"""
