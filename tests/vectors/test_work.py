"""The library agrees with the test vectors for counts of work."""

import json
import zlib

import msgspec

from tars_settings import Answer, Status, Worker
from tars_settings.fleet.rollout.verdict import judge_stage
from tars_settings.protocol.crypto import ReplyKey, seal
from tars_settings.protocol.query import open_answer
from tests.vectors.files import cases


@cases("work", "responses")
def test_a_response(case):
    key = ReplyKey()
    sealed = seal(key.address, zlib.compress(json.dumps(case["response"]).encode()))
    assert (open_answer(sealed, key) is not None) == case["valid"]


@cases("work", "stages")
def test_a_stage(case):
    answers = {}
    for process, work in case["work"].items():
        answers[Worker("api", process, Status("ready"))] = msgspec.convert({"id": "", "work": work}, Answer)
    assert (not judge_stage("api@canary", case["rollout"], list(answers), answers).problems) == case["passes"]
