"""A worker's name has a deployment, a host and a process number (H3, H10)."""

import pytest

from tars_settings.protocol.worker_name import WorkerName


@pytest.mark.parametrize(
    ("text", "parts", "scope"),
    [
        ("api@pi-3", ("", "pi-3", 1), "api@pi-3"),
        ("api@pi-3~20", ("", "pi-3", 20), "api@pi-3"),
        ("api@web~a0", ("web", "a0", 1), "api@web"),
        ("api@web~a0~2", ("web", "a0", 2), "api@web"),
        ("api@web~0", ("web", "", 0), "api@web"),
    ],
)
def test_a_name_is_parsed_and_written_back(text, parts, scope):
    name = WorkerName.parse(text)
    assert (name, name.scope, str(name)) == (WorkerName("api", *parts), scope, text)


@pytest.mark.parametrize("suffix", ["", "~", "2~0", "2x", "²", "É", pytest.param("9" * 5000, id="huge")])
def test_an_unknown_suffix_makes_an_additional_process(suffix):
    name = WorkerName.parse(f"api@pi~{suffix}")
    assert (name.deployment, name.instance, name.is_additional) == ("", "pi", True)
