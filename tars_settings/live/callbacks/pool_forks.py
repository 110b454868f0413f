"""Telling gunicorn's pool processes from the processes that a callback starts.

A pool process that is forked during a call must make that call itself, or it would keep the old model. A process that
the callback starts must not, or it would start another one.

gunicorn's master imports this module, so it must not import `ssl` or `asyncio`: gevent patches them after the fork.
"""

from contextvars import ContextVar

is_gunicorn_thread = ContextVar("tars_settings_is_gunicorn_thread", default=False)
"""True in the thread that has read `gunicorn.conf.py`, except while it runs a callback. A child inherits the value
from the thread that has forked it."""
