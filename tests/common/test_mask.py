import json
from pathlib import Path

import pytest

from tars_settings.mask import MASK, has_secret_name, iter_credentials, mask_passwords, mask_value

PASSWORDS = json.loads((Path(__file__).parents[1] / "passwords.json").read_text())
"""Texts, and what people see of them."""


@pytest.mark.parametrize(("text", "shown"), PASSWORDS)
def test_passwords_in_texts_are_masked_whatever_characters_they_have(text: str, shown: str) -> None:
    assert mask_passwords(text) == shown
    assert mask_passwords(shown) == shown


@pytest.mark.parametrize(
    "key",
    [
        "password",
        "OPENAI_API_KEY",
        "openai.key",
        "db.smtp_pwd",
        "dbPassword",
        "accessTokens",
        "APIKey",
        "wifi_psk",
        "headers.Authorization",
        "headers.Proxy-Authorization",
        "headers.Cookie",
        "auth_header",
        "redis_auth",
        "hash_salt",
        "OTEL_EXPORTER_OTLP_TRACES_HEADERS",
        "otlp_headers.x-vendor-team",
        "api_keys.openai",
        "passwords.ann",
        "cookies.session",
        "properties.db%2Epassword",
    ],
)
def test_a_text_with_the_name_of_a_secret_is_masked(key: str) -> None:
    assert mask_value("hush", key=key) == MASK
    assert mask_value(["hush"], key=key) == [MASK]
    assert (mask_value("", key=key), mask_value(512, key=key), mask_value(None, key=key)) == ("", 512, None)


@pytest.mark.parametrize(
    "key",
    [
        "key",
        "hotkeys.space",
        "rapid_mode",
        "compass",
        "passage",
        "tokenizer",
        "credentials.user",
        "cookie_name",
        "authorization_url",
        "keys.left",
        "token.algorithm",
    ],
)
def test_other_names_are_no_secrets(key: str) -> None:
    assert not has_secret_name(key)


@pytest.mark.parametrize(
    "text",
    [
        "Authorization=Bearer hush",
        "Authorization=Basic%20hush",
        "team=a,x-api-key=hush",
        "X-API-Key: hush",
        "PRIVATE-TOKEN: hush",
        "Authorization: ApiKey hush",
        "region=eu secret_key=hush",
        "https://store.example/a?X-Amz-Expires=5&X-Amz-Signature=hush",
        "https://cdn.example/a?Signature=hush",
        '{"Authorization" :\n "Bearer hush"}',
        "{'user': 'ann', 'apiKey': 'hush'}",
        "https://store.example/a?sv=1&sig=hush&se=2",
        '{"user": "ann", "password": "hush"}',
        r'{"client_secret":"a\"hush"}',
    ],
)
def test_a_credential_that_a_text_names_is_masked(text: str) -> None:
    masked = mask_passwords(text)
    assert "hush" not in masked
    assert masked.startswith(text[:10])
    assert mask_passwords(masked) == masked


@pytest.mark.parametrize(
    "text", ["Ask for authorization: it is quick", "?config=a", '{"password": ""}', '"tokens": "5"']
)
def test_a_text_that_only_mentions_a_credential_is_shown(text: str) -> None:
    assert mask_passwords(text) == text


@pytest.mark.parametrize(
    "text",
    [
        "https://00112233445566778899aabbccddeeff@errors.example/7",
        "https://00112233445566778899aabbccddeeff:hush@errors.example/7",
        "post to https://chat.example/api/WebHooks/12/Invented0Token1For2This3Test",
        "https://chat.example/hooks/abcdefghijklmnopqrstuvwxyz",
        "-----BEGIN RSA PRIVATE KEY-----",
    ],
)
def test_a_text_with_the_form_of_a_secret_is_masked_unless_it_is_declared_public(text: str) -> None:
    assert mask_value(text, key="target") == MASK
    assert mask_value(text, key="") != MASK


@pytest.mark.parametrize(
    "text",
    [
        "Never ask for a password: refer to support. One token: one word. Sort-key: price.",
        "https://ann@git.example/shop/app",
        "https://00112233445566778899aabbccddeeff:8080/status",
        "https://git.example/commit/00112233445566778899aabbccddeeff",
        "https://docs.example/hooks/how-to-write-your-own-hook",
        "https://shop.example/?design=a&signature_style=b",
        "-----BEGIN PUBLIC KEY-----",
        '{"properties": {"password": {"type": "string"}}}',
    ],
)
def test_ordinary_prose_and_urls_stay_readable(text: str) -> None:
    assert mask_value(text, key="target") == text


@pytest.mark.parametrize(
    "piece",
    [
        "a",
        "a-",
        "/a",
        "://a:",
        "//a",
        "http://",
        "http://" + "a" * 32 + ":",
        "hook/",
        'token" ',
        'token":"\\',
        "=a:",
        " ",
    ],
)
def test_a_long_text_is_searched_without_hanging(piece: str) -> None:
    """A pattern that takes quadratic time needs many minutes for a text of this length."""
    text = "http://hook/" + piece * (500_000 // len(piece))
    assert mask_value(text + " hush", key="target")
    assert "hush" not in iter_credentials(text + " hush")


def test_the_value_of_a_pair_is_masked_by_the_name_beside_it() -> None:
    pairs = [{"name": "DB_PASSWORD", "value": "hush"}, {"name": "DB_HOST", "value": "db"}]
    assert mask_value(pairs, key="env") == [{"name": "DB_PASSWORD", "value": MASK}, pairs[1]]


def test_names_inside_of_an_object_count_too() -> None:
    value = {
        "openai": {"key": "hush", "max_tokens": 5},
        "users": [{"name": "ann", "password": "hush"}],
        "pair": ("a", 1),
    }
    assert mask_value(value) == {
        "openai": {"key": MASK, "max_tokens": 5},
        "users": [{"name": "ann", "password": MASK}],
        "pair": ("a", 1),
    }


def test_a_secret_of_any_type_is_masked_entirely_unless_it_is_none() -> None:
    assert [mask_value(value, is_secret=True) for value in (5, "", {"a": 1}, None)] == [MASK, MASK, MASK, None]


def test_the_entries_of_a_dict_are_named_by_their_whole_path() -> None:
    assert mask_value({"openai": "hush"}, key="api_keys") == {"openai": MASK}
    assert mask_value({"key": "F1"}) == {"key": "F1"}


def test_a_password_is_masked_in_a_setting_with_an_ordinary_name() -> None:
    assert mask_value("mqtt://ann:hush@host", key="url") == f"mqtt://ann:{MASK}@host"
