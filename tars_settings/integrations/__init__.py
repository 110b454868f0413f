"""Optional glue for servers, with one module for each: it starts and closes a handle, and counts the server's work.

The module with an underscore is shared by the others, and is not public.
"""
