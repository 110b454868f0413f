"""Pushes that no worker could read are refused before they are signed."""

import pytest

from tars_settings import PushError
from tars_settings.limits import MAX_INTEGER
from tars_settings.protocol.journal import Delta, encode_delta
from tars_settings.protocol.writing.journal_writer import sign_journal
from tars_settings.protocol.writing.re_signing import Takeover
from tests.simulator.fleet import OPS
from tests.simulator.world import SERVICE
from tests.support.journals import new_store


def test_a_value_that_json_cannot_express_is_refused():
    with pytest.raises(PushError, match="workers could not read"):
        sign_journal(new_store(), SERVICE, OPS, [Delta(1, 0, values={"a": object()})])


def test_a_takeover_beyond_the_last_revision_is_refused():
    delta = Delta(MAX_INTEGER + 1, 0, values={"a": 1})
    with pytest.raises(PushError, match="exhausted"):
        sign_journal(new_store(), SERVICE, OPS, [], Takeover({encode_delta(delta): delta}, 0))
