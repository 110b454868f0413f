"""Optional glue for servers, with one module for each: it starts and closes a handle, and counts the server's work.

The modules with an underscore are shared by the others, and are not public.
"""
