"""Masks for secrets. This is the only module that decides which parts of a value people see.

- A secret is replaced as a whole. Its type, or a signed push, says that it is one.
- A text is also replaced if its name has a word such as `password`: many classes declare an API key as a `str`.
- In every other string, the credentials in URLs, DSNs and HTTP header lines are replaced.
"""

import re
from typing import Any
from urllib.parse import unquote

MASK = "**********"
"""Is shown in place of a secret."""

_WORD = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-z]+")
"""A word of a name such as `DB_PASSWORD`, `db.password` or `dbPassword`."""
_SECRET_WORD = re.compile("(apikey|credential|jwt|pass(code|phrase|wd|word)?|psk|pwd|secret|token)s?")
_KEY_WORD = re.compile("keys?")
"""With another word before it, this is a secret: `openai_key` and `openai.key`."""
_SECRET_HEADER = re.compile(r"\b(authorization|cookies?|(auth|authorization|cookie) header)$")
"""Matches the last words of a name only: `cookie_name` and `authorization_url` are not secret."""
_SECRET_COLLECTION = re.compile(r"\b(apikeys|cookies|passwords|secrets|tokens|\w+ keys)$")
"""The name of a dict or model whose entries are all secret, such as `api_keys` in `api_keys.openai`."""

_LOGIN = re.compile(r"(//[^/:\s]*:).*")
_BARE_LOGIN = re.compile(r"""(^:|(?:^|(?<=["'=,(]))(?:sips?:)?(?!git@|(?:mailto|sips?|xmpp):|\w:\\)\w[\w.+%@-]*:).+""")
"""`user:password` in a DSN without a scheme. Git remotes, `mailto:ann@host` and Windows paths only look like one."""
_HEADER_LINE = re.compile(r"(authorization: *(?:basic|bearer|digest|token) +|cookie: *[\w.-]+=)\S.*", re.I)
_PARAMETER = re.compile(r"((?:password|passwd|pwd|secret|token|(?:access|account|api|private)_?key)=)[^\s&;]+", re.I)


def sounds_secret(key: str) -> bool:
    """Return whether the key of a setting, or of a dict entry, marks its value as a secret."""
    *parents, name = unquote(key).split(".")
    words = _split_words(name)
    return bool(
        any(map(_SECRET_WORD.fullmatch, words))
        or any(map(_KEY_WORD.fullmatch, words if parents else words[1:]))
        or _SECRET_HEADER.search(" ".join(words))
        or (parents and _SECRET_COLLECTION.search(" ".join(_split_words(parents[-1]))))
    )


def _split_words(name: str) -> list[str]:
    return [word.lower() for word in _WORD.findall(name)]


def mask_value(value: Any, is_secret: bool = False, key: str = "") -> Any:
    """Return a value as people see it. Without the *key* of its setting, only the names inside of a dict count."""
    if is_secret and value is not None:
        return MASK
    if isinstance(value, dict):
        return {name: mask_value(inner, key=f"{key}.{name}" if key else str(name)) for name, inner in value.items()}
    if isinstance(value, list | tuple):
        masked = [mask_value(inner, key=key) for inner in value]
        return masked if isinstance(value, list) else tuple(masked)
    if isinstance(value, str):
        return MASK if value and sounds_secret(key) else mask_passwords(value)
    return value


def mask_passwords(text: str) -> str:
    """Return a text with asterisks in place of passwords, as in `mqtt://ann:secret@host` and `?password=secret`.

    A password can contain any character, so it ends at the last `@` of the line. It is better to hide too much.
    Without a scheme, as in `ann:secret@host`, whitespace ends the DSN: otherwise ordinary sentences would match.
    """
    text = "\n".join(map(_mask_login, text.split("\n")))
    if "@" in text:
        text = re.sub(r"\S+", _mask_bare_login, text)
    return _HEADER_LINE.sub(rf"\1{MASK}", _PARAMETER.sub(rf"\1{MASK}", text))


def _mask_login(line: str) -> str:
    before, at, after = line.rpartition("@")
    return _LOGIN.sub(rf"\1{MASK}", before) + at + after


def _mask_bare_login(word: re.Match[str]) -> str:
    before, at, after = word[0].rpartition("@")
    if "://" in before or after.startswith("sha256:"):  # a URL, or a container image with a digest
        return word[0]
    return _BARE_LOGIN.sub(rf"\1{MASK}", before) + at + after
