"""Aborting a rollout whose own operator is gone."""

import pytest

from tars_settings import PushError
from tests.fleet.members import ApiSettings, colleague, owned_fleet
from tests.support.rollouts import abandon_rollout


def test_an_abort_needs_a_known_rollout_and_the_grants_for_its_stages() -> None:
    with owned_fleet() as owner:
        live = owner.join(ApiSettings, instance="hall")
        with pytest.raises(PushError, match="api has no active rollout"):
            owner.abort_rollout("api")
        abandon_rollout(owner, "api", {"rate": 9}, ["hall"])
        abandon_rollout(owner, "api", {"burst": 9}, ["hall"])
        ids = {key: rollout.id for rollout in owner.snapshot().rollouts("api") for key in rollout.values}
        with pytest.raises(PushError, match="api has 2 active rollouts"):
            owner.abort_rollout("api")
        with pytest.raises(PushError, match="api has no rollout 'other'"):
            owner.abort_rollout("api", "other")
        with colleague(owner, "oncall", "api.burst") as bob:
            with pytest.raises(PushError, match="api@hall keeps the new values until they expire"):
                bob.abort_rollout("api", ids["rate"])
            aborted = bob.abort_rollout("api", ids["burst"], by="bob", reason="too slow")
        assert aborted.state == "aborted"
        assert all(part in aborted.outcome for part in ("stopped by", "bob", "oncall", "too slow"))
        assert (live.current.rate, live.current.burst) == (9, 1)


def test_an_operator_with_an_outdated_view_finds_the_rollout() -> None:
    with owned_fleet() as owner:
        live = owner.join(ApiSettings, instance="hall")
        with colleague(owner, "oncall") as bob:
            bob.snapshot("api", "api@hall")
            with owner.broker.lock:
                link = owner.broker.connections[-1]
                link.subscriptions = {topic for topic in link.subscriptions if "/_status/" in topic}
            abandon_rollout(owner, "api", {"rate": 9}, ["hall"])
            assert bob.snapshot().rollouts("api") == []
            assert bob.abort_rollout("api").state == "aborted"
        assert live.current.rate == 1
