"""A push of one dict entry that has to be published as the whole dict."""

import pytest

from tars_settings import Settings
from tests.fleet.members import colleague, owned_fleet


class Quotas(Settings, service="api"):
    quotas: dict[str, int] = {}


@pytest.mark.parametrize(
    ("grant", "held", "ended"),
    [("*", {"kitchen": 9, "living-room": 2}, []), ("api.quotas", {"living-room": 2}, ["quotas.kitchen"])],
)
def test_the_result_names_the_temporary_entries_that_it_ends_unasked(grant, held, ended):
    with owned_fleet() as owner:
        live = owner.join(Quotas)
        owner.push("api", {"quotas.kitchen": 9, "quotas.living-room": 8}, for_s=3600)
        with colleague(owner, "bob", grant) as bob:
            result = bob.push("api", {"quotas.living-room": 2})
        assert live.current.quotas == held
        assert [assignment.key for assignment in result.ended] == ended
