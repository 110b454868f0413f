"""`push --file` refuses a misspelt key, and skips the keys of other programs."""

from itertools import product
from string import ascii_lowercase

import pytest
from pydantic import BaseModel

from tars_settings import Settings
from tars_settings.cli.formats import misspelt_keys


class Audio(BaseModel):
    device: str = ""


class App(Settings, service="app", env_nested_delimiter="__"):
    rate: int = 0
    timeout: int = 0
    log_level: str = ""
    stt_model: str = ""
    paths: str = ""
    server1: str = ""
    audio: Audio = Audio()


@pytest.mark.parametrize(
    ("name", "content", "meant"),
    [
        ("v.yaml", "rate: 1\ntimout: 5", "timeout"),
        ("v.yaml", "rate: 1\naudio: {devise: usb}", "audio.device"),
        ("v.yaml", "rate: 1\naudoi: {device: usb}", "audio"),
        ("v.json", '{"rate": 1, "logLevle": "x"}', "log_level"),
        ("v.toml", "rate = 1\ntimeoutt = 5", "timeout"),
        (".env", "RATE=1\nLOG_LEVL=x", "LOG_LEVEL"),
    ],
)
def test_a_misspelt_key_refuses_the_whole_file(change, tmp_path, name, content, meant):
    (tmp_path / name).write_text(content)
    changes, output = change(App, "push", "--file", tmp_path / name, exit_code=1)
    assert changes == {}
    assert f"Did you mean {meant}?" in output
    assert change(App, "push", "--file", tmp_path / name, "--no-strict")[0] == {"rate": 1}


@pytest.mark.parametrize(
    ("name", "content"),
    [
        (".env", "RATE=1\nPATH=/bin\nTTS_MODEL=x\nSERVER2=x\nLOG_LEVEL_DB=x"),
        ("v.yaml", "rate: 1\ntimeout: 0\ntimeouts: 5"),
        ("v.yaml", "rate: 1\naudio: {device: ''}\nradio: 5\naudios: 5"),
    ],
)
def test_similar_keys_of_other_programs_are_skipped(change, tmp_path, name, content):
    (tmp_path / name).write_text(content)
    assert change(App, "push", "--file", tmp_path / name)[0] == {"rate": 1}


def test_a_large_file_is_not_compared_with_every_setting(monkeypatch):
    words = ["".join(letter * 2 for letter in letters) for letters in product(ascii_lowercase, repeat=3)]
    known = [f"feature_{word}" for word in words[:750]]
    skipped = [f"feature_{word}" for word in words[750:]]
    comparisons = []
    compare = misspelt_keys._is_likely_slip

    def count(*words, **options):
        comparisons.append(words)
        return compare(*words, **options)

    monkeypatch.setattr(misspelt_keys, "_is_likely_slip", count)
    cautions = misspelt_keys.find_misspelt([*skipped, "x" * 500_000, "featre_aabbcc"], known)
    assert [caution.remedy for caution in cautions] == ["Did you mean feature_aabbcc?"]
    assert len(comparisons) < len(skipped)
