"""What an operator's connection adds to a worker's."""

from tests.support.processes import run_in_child


def test_an_open_fleet_survives_a_fork(operator, caplog):
    run_in_child(lambda: None)
    operator.push("app", {"rate": 2}, force=True)
    assert operator.values("app") == {"rate": 2}
    assert caplog.text == ""
