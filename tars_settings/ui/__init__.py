"""The web UI and its HTTP API: an ASGI application, its security, and a local server for it.

`api/` has the endpoints and `responses.py` their stable response types. `views/` computes what the page shows, and
`static/` is the browser code: a folder for each part of the page, with `state/` and `common/` for what they share.
"""

from tars_settings.ui.application import create_app as create_app
