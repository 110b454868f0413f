"""When an additional process takes over number 1, which alone leaves a crash report (PROTOCOL rule H3)."""

import math

from tars_settings.storage.process_number import ProcessNumber

VACANCY_S = 5.0
"""How long number 1 stays free for a replacement process, and how often the other processes check it."""


class Succession:
    """Watches number 1 on behalf of a process. Times are in seconds on the monotonic clock."""

    def __init__(self, process: ProcessNumber, now_s: float) -> None:
        self._process = process
        self._vacancy: int | None = None
        self.next_s = math.inf if process.number == 1 else now_s + VACANCY_S
        """When to call `poll`."""

    def poll(self, now_s: float) -> ProcessNumber | None:
        """Claim and return number 1 if nobody has held it since the previous check."""
        if now_s < self.next_s:
            return None
        self.next_s = now_s + VACANCY_S
        previous, self._vacancy = self._vacancy, self._process.find_vacancy()
        if previous is None or previous != self._vacancy:
            return None
        return self._process.claim_first()
