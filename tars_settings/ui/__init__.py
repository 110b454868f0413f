"""The web UI and its HTTP API: an ASGI application, a local server for it, and the browser code in `static/`."""

from tars_settings.ui.application import create_app as create_app
