"""Serve the web UI at /settings, in front of any ASGI application.

Point your ASGI server at `application = mount_ui(create_app(Fleet(), get_user), other_application)`, where
`other_application` is:

    Django     `get_asgi_application()`, as in `asgi.py`
    Litestar   your `Litestar(...)` instance
    Gradio     `gradio.mount_gradio_app(FastAPI(), blocks, path="/")`, instead of `launch`
    Datasette  `Datasette(["my.db"]).app()`
    NiceGUI    your `FastAPI()` app; call `ui.run_with(fastapi_app)`, not `ui.run`
"""


def mount_ui(ui, other_application):
    async def application(scope, receive, send):
        prefix = scope.get("root_path", "")  # Some servers also include it in the path.
        path = scope.get("path", "").removeprefix(prefix)
        if scope["type"] == "http" and f"{path}/".startswith("/settings/"):
            await ui({**scope, "path": prefix + path, "root_path": f"{prefix}/settings"}, receive, send)
        else:
            await other_application(scope, receive, send)

    return application
