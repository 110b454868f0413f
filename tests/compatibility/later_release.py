"""A release that does not exist yet. It writes everything that docs/reference/protocol.rst leaves room for."""

import json
import os
import time
from typing import Any
from unittest.mock import patch

from tars_settings.fleet.credentials.credentials import load_operator_config, load_root_key
from tars_settings.protocol.crypto import Cipher, Signer
from tars_settings.protocol.names import Topics
from tests.compatibility.released_fleet import ReleasedFleet
from tests.support.command_line import Person

Json = dict[str, Any]
SCOPE = "stt-worker"


class LaterRelease:
    """Ann's and Ben's keys in the hands of a later release."""

    def __init__(self, fleet: ReleasedFleet) -> None:
        self._broker = fleet.broker
        self.ann, self.ben, self.root = _key(fleet.ann), _key(fleet.ben), _key(fleet.ann, is_root=True)
        with patch.dict(os.environ, fleet.ann.environment):
            config = load_operator_config()
        assert config.fleet_key
        self.fleet_id = config.fleet_key.fleet_id
        self.topics = Topics(config.prefix)
        self.journal_topic = self.topics.journal(SCOPE, self.ann.key_id)
        self._cipher = Cipher(config.fleet_key, self.topics)

    def lines(self, topic: str) -> list[Json]:
        """Return what the broker has on a topic."""
        content = self._cipher.decrypt(topic, self._broker.retained(topic)[topic]) or b""
        return [json.loads(line) for line in content.splitlines()]

    def body(self, topic: str) -> Json:
        """Return the content of the newest line that today's releases read."""
        return [line["body"] for line in self.lines(topic) if line["v"] == 2][-1]

    def sign(self, purpose: str, body: Json, *signers: Signer, v: int = 2) -> str:
        """Return a line."""
        text = json.dumps(body, separators=(",", ":"))
        signatures = {signer.key_id: signer.sign(purpose, self.fleet_id, text.encode()) for signer in signers}
        return f'{{"v":{v},"sigs":{json.dumps(signatures, separators=(",", ":"))},"body":{text}}}'

    def publish(self, topic: str, *lines: str) -> None:
        """Publish a message."""
        self._broker.publish(topic, self._cipher.encrypt(topic, "\n".join(lines).encode()))

    def push(self, *deltas: Json) -> None:
        """Add deltas to Ann's journal. Ben signs it, too, and a second line has a form that nobody knows today."""
        body = self.body(self.journal_topic)
        body["deltas"] += [{"at": int(time.time())} | delta for delta in deltas]
        later = body | {"deltas": [*body["deltas"], {"epoch": 1, "at": 1, "set": {"voice": "amy"}}]}
        self.publish(
            self.journal_topic,
            self.sign("journal", body, self.ann, self.ben),
            self.sign("journal", later, self.ann, v=3),
        )

    def change_writers(self, **fields: Any) -> Json:
        """Add fields to the list of writers and to Ben, and a grant. Return Ben's entry."""
        trust = self.body(self.topics.trust)
        ann, ben = trust["writers"]
        ben |= {"until": 2_000_000_000, "grants": [SCOPE, "~canary"]}
        former = [json.dumps(line, separators=(",", ":")) for line in self.lines(self.topics.trust)]
        document = trust | {"version": trust["version"] + 1, "colour": "red", "writers": [ann, ben]} | fields
        self.publish(self.topics.trust, *former, self.sign("trust", document, self.root))
        return ben

    def add_messages(self) -> list[str]:
        """Publish a push to an empty group, a status, and messages that nobody knows. Return the topics of the last."""
        group = {"scope": f"{SCOPE}@hamburg", "trust": 1, "complete_since": 0, "deltas": []}
        group["deltas"] = [{"epoch": 1, "at": 1, "set": {"language": "xx"}}]
        topic = self.topics.journal(f"{SCOPE}@hamburg", self.ann.key_id)
        self.publish(topic, self.sign("journal", group, self.ann))
        status = {"state": "resting", "at": int(time.time()), "mood": {"is": "good"}}
        self.publish(self.topics.status("tts-worker", "garage"), json.dumps(status))
        names = ("news", "_schema", "_plan/x", "_status/kitchen/log")
        unknown = [f"{self.topics.prefix}/{SCOPE}/{name}" for name in names]
        for topic in unknown:
            self.publish(topic, "{}")
        return unknown


def _key(person: Person, *, is_root: bool = False) -> Signer:
    with patch.dict(os.environ, person.environment):
        config = load_operator_config()
        key = load_root_key(config) if is_root else config.writer_key
    assert key
    return key
