"""A value that one class reads as a secret is masked, whatever another class of the service calls it."""

import pytest
from pydantic import AliasChoices, BaseModel, Field, SecretStr, create_model

from tars_settings import Settings
from tars_settings.settings import schema_builder
from tests.support.command_line import Person


class Store(BaseModel):
    phrase: SecretStr = Field(SecretStr(""), validation_alias=AliasChoices("phrase", "words"))


class Secretive(Settings, service="app", env_prefix="A_"):
    code: SecretStr = SecretStr("")
    magic: SecretStr = Field(SecretStr(""), validation_alias=AliasChoices("magic", "spell"))
    store: Store = Field(Store(), alias="depot")


def held_secrets(settings):
    return [secret.get_secret_value() for secret in (settings.code, settings.magic, settings.store.phrase)]


def join_plain(fleet, **fields):
    options = {"service": "app", "env_prefix": "B_"}
    return fleet.join(create_model("Plain", __base__=Settings, __cls_kwargs__=options, greeting=(str, ""), **fields))


@pytest.mark.parametrize("is_oversized", [False, True])
@pytest.mark.parametrize(
    ("key", "fields"),
    [
        ("spell", {"spell": (str, "")}),
        ("spell", {"word": (str, Field("", validation_alias=AliasChoices("word", "spell")))}),
        ("A_CODE", {"A_CODE": (str, "")}),
        ("depot.phrase", {"depot": (dict[str, str], {})}),
        ("depot.words", {"depot": (dict[str, str], {})}),
    ],
)
def test_no_command_shows_a_value_that_a_class_reads_as_a_secret(
    tars_fleet, tmp_path, monkeypatch, key, fields, is_oversized
):
    with monkeypatch.context() as patch:
        if is_oversized:
            patch.setattr(schema_builder, "MAX_SCHEMA_BYTES", 0)
        secretive = tars_fleet.join(Secretive)
    plain = join_plain(tars_fleet, **fields)
    tars_fleet.push("app", {key: "hush", "greeting": "hello"}, force=True)
    assert "hush" in held_secrets(secretive.current)
    assert "hush" in repr(plain.current)

    ann = Person("ann", tmp_path)
    for command in ("list app", "list app --json", "list app --save -", "history app"):
        output = ann.run(*command.split()).output
        assert "hush" not in output
        assert "hello" in output
    for name in (key, *fields):
        assert "hush" not in ann.run("get", "app", name).output
        assert "hush" not in ann.run("explain", "app", name).output


def test_a_secret_in_all_is_masked_under_the_name_that_another_service_has_for_it(tars_fleet, tmp_path):
    class Web(Settings, service="web"):
        word: str = Field("", validation_alias=AliasChoices("word", "spell"))

    secretive, web = tars_fleet.join(Secretive), tars_fleet.join(Web)
    tars_fleet.push("_all", {"spell": "hush"}, force=True)
    assert secretive.current.magic.get_secret_value() == web.current.word == "hush"
    for command in ("list _all", "list _all --json", "get _all word", "list web", "get web word"):
        output = Person("ann", tmp_path).run(*command.split()).output
        assert "hush" not in output
        assert "**********" in output
