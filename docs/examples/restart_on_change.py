"""Exit when a setting that needs a restart changes, so that systemd starts the application with the new value.

Replace `serve` with your entry point. Use `Restart=always`: the exit code is 0, which `Restart=on-failure` ignores.
Call `on_change` before you read the setting, or a change between the two would not trigger a restart.
"""

import os
import signal
import sys

from pydantic import Field
from server import serve

from tars_settings import Settings, fetch, join


class WebSettings(Settings, service="web"):
    port: int = Field(default=8000, json_schema_extra={"restart": True})


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
settings = fetch(WebSettings)
with join(settings) as live:
    live.on_change(lambda _: os.kill(os.getpid(), signal.SIGTERM), "port")
    serve(settings.port)
