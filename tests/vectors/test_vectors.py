"""The library agrees with the test vectors of docs/reference/protocol.rst, which other implementations use too."""

import base64
import doctest
import json
import re
import subprocess
from pathlib import Path
from random import Random
from typing import Any

import msgspec
import pytest

from tars_settings.errors import ConfigurationError
from tars_settings.protocol.crypto import FleetKey, Signer, decrypt, encrypt
from tars_settings.protocol.events import Now, TimerElapsed
from tars_settings.protocol.gossip.peer import Peer
from tars_settings.protocol.journal import Delta, JournalBody
from tars_settings.protocol.merge import merge
from tars_settings.protocol.names import Topics, scopes_above
from tars_settings.protocol.signed_lines import parse_lines, sign_line
from tars_settings.protocol.status import Status
from tars_settings.protocol.store import JournalStore
from tars_settings.protocol.trust import Trust, TrustDocument, Writer
from tars_settings.protocol.writing.epochs import next_epoch
from tests.support.programs import find_program
from tests.vectors.files import VECTORS, cases
from tests.vectors.make import make

DOCS = Path(__file__).parents[2] / "docs"
TOPICS = Topics(VECTORS["scopes"]["prefix"])
FLEET_KEY = FleetKey.parse(VECTORS["scopes"]["fleet_key"])


def test_the_files_are_what_the_generator_makes() -> None:
    for name, text in make().items():
        assert (Path(__file__).parent / name).read_text("utf-8") == text, "run: python -m tests.vectors.make"


@cases("keys", "private_keys")
def test_a_private_key(case: dict[str, Any]) -> None:
    signer = Signer.parse(case["text"])
    assert (str(signer), signer.public_key, signer.key_id) == (case["text"], case["public_key"], case["id"])


@cases("keys", "fleet_keys")
def test_a_fleet_key(case: dict[str, Any]) -> None:
    fleet_key = FleetKey.parse(case["text"])
    assert (str(fleet_key), fleet_key.root, fleet_key.fleet_id) == (case["text"], case["root"], case["fleet_id"])
    for service, keys in case["message_keys"].items():
        assert [key.hex() for key in fleet_key.keys_for(service)] == keys


def test_invalid_keys_are_configuration_errors() -> None:
    for parse, texts in (
        (Signer.parse, VECTORS["keys"]["invalid_private_keys"]),
        (FleetKey.parse, VECTORS["keys"]["invalid_fleet_keys"]),
    ):
        for text in texts:
            with pytest.raises(ConfigurationError):
                parse(text)


@cases("messages", "cases")
def test_a_payload_has_this_content_or_is_garbage(case: dict[str, Any]) -> None:
    topic, content = case["topic"], case["content"]
    keys = FLEET_KEY.keys_for(TOPICS.service(topic))
    assert decrypt(keys, topic, base64.b64decode(case["payload"])) == (content and content.encode())
    if content:
        assert decrypt(keys, topic, encrypt(keys[0], topic, content.encode())) == content.encode()


@cases("signed", "trust_documents")
def test_this_trust_document_is_in_force(case: dict[str, Any]) -> None:
    trust = Trust(VECTORS["signed"]["first_root"], later_roots=tuple(case["later_roots"]))
    for lines in case["messages"]:
        trust = trust.with_lines(parse_lines("\n".join(lines).encode("utf-8", "surrogateescape")))
    assert (trust.newest_line and trust.newest_line.id) == case["in_force"]


@cases("signed", "journals")
def test_a_journal_is_valid_or_not(case: dict[str, Any]) -> None:
    store = JournalStore(FLEET_KEY, TOPICS, ["_all", "stt-worker", "stt-worker@pi-3"])
    for topic, line in ((TOPICS.trust, VECTORS["signed"]["trust"]), (case["topic"], case["line"])):
        ids = store.add(topic, encrypt(FLEET_KEY.keys_for(TOPICS.service(topic))[0], topic, line.encode()))
    assert len(ids) == case["valid"]


@cases("signed", "signing")
def test_a_signed_line(case: dict[str, Any]) -> None:
    line = sign_line(case["name"], case["fleet_id"], case["body"].encode(), [Signer.parse(case["private_key"])])
    assert line.text.decode() == case["line"]


@cases("scopes", "cases")
def test_a_worker_has_these_settings(case: dict[str, Any]) -> None:
    vectors = VECTORS["scopes"]
    scopes = scopes_above("{service}@{instance}".format(**vectors), vectors["groups"])
    peer = Peer(FLEET_KEY, TOPICS, scopes, Random(1))
    known_at, now = case["known_at"], vectors["now"]
    for topic, payloads in ({TOPICS.trust: vectors["trust"]} | case["messages"]).items():
        for payload in [payloads] if isinstance(payloads, str) else payloads:
            peer.load({topic: base64.b64decode(payload)}, Now(0, known_at))
    peer.handle(TimerElapsed(), Now(now - known_at, now))
    settings = merge(peer.assignments(scopes))
    assert settings == case["settings"]
    if case["name"].startswith("order:"):
        assert json.dumps(settings) == json.dumps(case["settings"])


@cases("manifests", "cases")
def test_a_worker_misses_these_journals(case: dict[str, Any]) -> None:
    vectors = VECTORS["scopes"]
    store = JournalStore(FLEET_KEY, TOPICS, scopes_above("{service}@{instance}".format(**vectors), vectors["groups"]))
    messages = {TOPICS.trust: vectors["trust"]} | case["messages"]
    store.load({topic: base64.b64decode(payload) for topic, payload in messages.items()})
    assert sorted(map(TOPICS.without_prefix, store.missing_journals())) == case["missing"]


@cases("epochs", "cases")
def test_the_next_push_has_this_epoch(case: dict[str, Any]) -> None:
    store = JournalStore(FLEET_KEY, TOPICS, ["stt-worker"])
    messages = {TOPICS.trust: VECTORS["scopes"]["trust"]} | case["messages"]
    store.load({topic: base64.b64decode(payload) for topic, payload in messages.items()})
    writer = next(writer for writer in store.trust.document.writers if writer.name == "ops-1")
    epoch = next_epoch(store.journals("stt-worker"), writer.id, [case["key"]], case["now"], store.trust.document)
    assert epoch == case["epoch"]


def read_in_javascript(file: Path, field: str = "settings") -> dict[str, Any]:
    """Return a field of the results that reader.mjs computes, by the names of the cases."""
    command = [find_program("node"), DOCS / "javascript" / "reader.mjs", file]
    output = subprocess.run(command, check=True, capture_output=True, text=True, timeout=30).stdout
    return {result["name"]: result[field] for result in map(json.loads, output.splitlines())}


def test_the_reader_in_javascript_computes_the_same_settings() -> None:
    settings = {case["name"]: case["settings"] for case in VECTORS["scopes"]["cases"]}
    computed = read_in_javascript(Path(__file__).parent / "scopes.json")
    assert computed == settings
    for name in settings:
        if name.startswith("order:"):
            assert json.dumps(computed[name]) == json.dumps(settings[name]), name


def test_the_reader_in_javascript_misses_the_same_journals(tmp_path: Path) -> None:
    (tmp_path / "manifests.json").write_text(json.dumps(VECTORS["scopes"] | VECTORS["manifests"]))
    expected = {case["name"]: case["missing"] for case in VECTORS["manifests"]["cases"]}
    assert read_in_javascript(tmp_path / "manifests.json", "missing") == expected


def test_the_reader_in_javascript_reads_the_same_journals(tmp_path: Path) -> None:
    expected, cases = {}, []
    for case in VECTORS["signed"]["journals"]:
        name, topic = case["name"], case["topic"]
        payload = encrypt(FLEET_KEY.keys_for(TOPICS.service(topic))[0], topic, case["line"].encode())
        if name != "OpenSSL accepts the signature, libsodium does not":  # Node.js uses OpenSSL.
            cases.append({"name": name, "messages": {topic: base64.b64encode(payload).decode()}})
            expected[name] = case["valid"]
    (tmp_path / "journals.json").write_text(json.dumps(VECTORS["scopes"] | {"cases": cases}))
    settings = read_in_javascript(tmp_path / "journals.json")
    assert {name: bool(values) for name, values in settings.items()} == expected


def test_the_table_of_fields_is_that_of_the_code() -> None:
    text = (DOCS / "reference" / "protocol.rst").read_text("utf-8")
    rows = re.findall(r"^   \* -(.*)\n     - ``(\w+)``\n     - .+\n     -( yes)?$", text, re.MULTILINE)
    objects = {"trust document": TrustDocument, "writer": Writer, "journal": JournalBody, "delta": Delta}
    found: dict[str, dict[str, bool]] = {}
    for name, field, required in rows:
        if name.strip():
            fields = found[name.strip()] = {}
        fields[field] = bool(required)
    assert found == {
        name: {field.encode_name: field.required for field in msgspec.structs.fields(type_)}
        for name, type_ in objects.items()
    }


def test_the_table_of_a_status_has_the_fields_of_the_code() -> None:
    text = (DOCS / "reference" / "protocol.rst").read_text("utf-8")
    names = re.findall(r"^   \* - ``(\w+)``$", text, re.MULTILINE)
    assert sorted(names) == sorted(field.encode_name for field in msgspec.structs.fields(Status))


def test_each_rule_that_the_specification_cites_is_defined_once() -> None:
    text = (DOCS / "reference" / "protocol.rst").read_text("utf-8")
    label = r"[A-Z][1-9][0-9]?[a-z]?"
    defined = re.findall(rf"^- \*\*({label})\*\*", text, re.MULTILINE)
    cited = re.findall(rf"[ (]({label})\b", text)
    assert sorted(defined) == sorted({*defined, *cited})


def test_the_example_in_the_specification_works() -> None:
    assert doctest.testfile(str(DOCS / "reference/protocol.rst"), module_relative=False, encoding="utf-8").failed == 0
