"""Exit on every change, so that systemd starts the application with the new values.

A canary and `--for` then also cover the settings that are read only at startup. Replace `assistant` with your own code,
and use `Restart=always`: the exit code is 0, which `Restart=on-failure` ignores.
"""

import asyncio
import logging
import os
import signal
import sys
import threading

from assistant import Model, receive_questions
from pydantic import SecretStr

from tars_settings import Live, Settings, fetch, join


class LlmSettings(Settings, service="llm-worker", env_prefix="LLM_"):  # No setting has the restart flag.
    base_url: str = "http://localhost:8080/v1"
    api_key: SecretStr = SecretStr("")


async def main(live: Live[LlmSettings]) -> None:
    model = Model(live.current.base_url, live.current.api_key.get_secret_value())
    async for question in receive_questions():
        try:
            with live.track("requests"):
                await asyncio.wait_for(model.answer(question), timeout=30)
        except Exception:
            logging.exception("cannot answer")


def exit_now() -> None:
    live.close()
    os._exit(0)


def restart(_change: object) -> None:
    # Without a deadline, Python waits forever for a blocked thread.
    deadline = threading.Timer(10, exit_now)
    deadline.daemon = True
    deadline.start()
    os.kill(os.getpid(), signal.SIGTERM)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
# Join outside the coroutine, whose cancellation would abort a rollout.
with join(fetch(LlmSettings)) as live:
    live.on_change(restart)  # Before the first read, to miss no change.
    asyncio.run(main(live))
