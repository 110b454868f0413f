"""One joined class: its latest settings, and how a push changes them.

- `binding`: the class with its settings and its problems.
- `in_place`: writing the new values into the object that was passed to `join`.
- `reload_sources`: reading the environment and files again at `join` and `reload`.
- `other_objects`: the application's objects that keep old values, because they were not joined.
- `restart`: which changed settings need a restart.
- `change_log`: logging the start, and what has changed.
"""
