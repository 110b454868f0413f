"""The library and the reader in JavaScript agree with `marks.json` on which workers have vanished (H12)."""

import base64
import json
import subprocess
from pathlib import Path
from typing import Any

from tars_settings.protocol.crypto import Cipher, FleetKey
from tars_settings.protocol.forget_marks import find_vanished
from tars_settings.protocol.names import Topics
from tests.docs.reader import DOCS
from tests.support.programs import find_program
from tests.vectors.files import VECTORS, cases

TOPICS = Topics(VECTORS["marks"]["prefix"])
CIPHER = Cipher(FleetKey.parse(VECTORS["marks"]["fleet_key"]), TOPICS)


@cases("marks", "cases")
def test_these_workers_have_vanished(case: dict[str, Any]) -> None:
    missing, marks = set(case["recorded"]["workers"]), {}
    for topic, payload in case["messages"].items():
        service, content = TOPICS.service(topic), CIPHER.decrypt(topic, base64.b64decode(payload))
        if content and topic == TOPICS.forget_mark(service):
            marks[service] = content.decode()
        elif content:
            missing.discard(f"{service}@{topic.rpartition('/')[2]}")
    assert sorted(find_vanished(missing, case["recorded"]["marks"], marks)) == case["vanished"]


def test_the_reader_in_javascript_finds_the_same_workers() -> None:
    command = [find_program("node"), DOCS / "javascript" / "reader.mjs", Path(__file__).parent / "marks.json"]
    output = subprocess.run(command, check=True, capture_output=True, text=True, timeout=30).stdout
    found = [json.loads(line)["vanished"] for line in output.splitlines()]
    assert found == [case["vanished"] for case in VECTORS["marks"]["cases"]]
