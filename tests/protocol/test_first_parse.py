"""Threads may be the first to parse a struct together, as at a worker's start. That crashes msgspec before 0.23."""

import subprocess
import sys

PROGRAM = """
import sys, threading
from concurrent.futures import ThreadPoolExecutor
from msgspec import defstruct
from tars_settings.protocol.signed_lines import parse_json

def parse(content_type):
    barrier.wait()
    return parse_json(b'{"items": [{"names": []}], "by_name": {}}', content_type)

sys.setswitchinterval(1e-6)
barrier = threading.Barrier(4)
with ThreadPoolExecutor(4) as pool:
    for _ in range(500):
        inner = defstruct("Inner", [("names", list[str])])
        outer = defstruct("Outer", [("items", list[inner]), ("by_name", dict[str, inner])])
        assert list(pool.map(parse, [outer] * 4)) == [outer([inner([])], {})] * 4
"""


def test_threads_can_be_the_first_to_parse_a_struct_together():
    assert subprocess.run([sys.executable, "-c", PROGRAM]).returncode == 0
