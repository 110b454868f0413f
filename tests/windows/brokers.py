"""mosquitto on Linux, for tests that run under Wine.

`python -m tests.windows.brokers` prints its port and starts a mosquitto whenever a test needs one.
"""

import os
from multiprocessing.managers import BaseManager
from typing import Any, Self

from tests.support.brokers import Mosquitto

KEY = os.environ["TEST_BROKERS_KEY"].encode()
"""Without it, other users of this computer could run programs in the process on Linux."""


class Brokers(BaseManager):
    """Creates brokers in the process on Linux."""


class ServedMosquitto(Mosquitto):
    """A broker on Linux. Only its methods can be called from another process."""

    def __dir__(self) -> list[str]:
        # The manager reads every attribute to find the methods, and `pid` fails until the broker has started.
        return [name for name in super().__dir__() if not isinstance(getattr(Mosquitto, name, None), property)]

    def read(self, name: str) -> Any:
        """Return a property."""
        value = getattr(self, name)
        return str(value) if isinstance(value, os.PathLike) else value


class RemoteMosquitto:
    """Under Wine, this takes the place of `Mosquitto`."""

    def __init__(self, *arguments: Any, **options: Any) -> None:
        brokers = Brokers(("127.0.0.1", int(os.environ["TEST_BROKERS_PORT"])), KEY)
        brokers.connect()
        self._broker = brokers.Mosquitto(*arguments, **options)  # type: ignore[attr-defined]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._broker, name, None) or self._broker.read(name)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()


Brokers.register("Mosquitto", ServedMosquitto)

if __name__ == "__main__":
    server = Brokers(("127.0.0.1", 0), KEY).get_server()
    print(server.address[1], flush=True)  # type: ignore[index]
    server.serve_forever()
