"""The configuration files in the documentation fit to the library and to the programs that read them."""

import re
import subprocess
from configparser import ConfigParser
from contextlib import closing
from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from tars_settings import Fleet, Settings, join
from tars_settings.cli.formats.prometheus import METRICS
from tars_settings.config import NAMES, PREFIX
from tars_settings.connection.address import BrokerAddress
from tars_settings.connection.mqtt import Connection
from tars_settings.protocol.events import Connected, Event, PublishDenied
from tars_settings.testing import InMemoryFleet
from tests.docs.reader import DOCS, read_blocks, read_file
from tests.support.brokers import Mosquitto
from tests.support.command_line import Person, SttSettings, Workers
from tests.support.port_ranges import free_port
from tests.support.programs import find_program
from tests.support.waiting import wait_until

VARIABLES = {PREFIX + name for name in (*NAMES, "ROOT_KEY")}


class TypesSettings(Settings, service="types"):
    integer: int = 1
    text: str = ""
    flag: bool = False
    time: timedelta = timedelta(0)
    words: list[str] = []
    numbers: dict[str, int] = {}
    optional_integer: int | None = 1
    optional_text: str | None = ""


MEANINGS = {
    ("int", "007"): 7,
    ("str", "007"): "007",
    **{("bool", text): True for text in ("on", "yes", "1", "true")},
    ("timedelta", "10m"): timedelta(minutes=10),
    ("timedelta", "1h30m"): timedelta(minutes=90),
    ("timedelta", "10min"): timedelta(minutes=10),
    ("timedelta", "500ms"): timedelta(milliseconds=500),
    ("timedelta", "45"): timedelta(seconds=45),
    ("list[str]", "a,b"): ["a", "b"],
    ("list[str]", '["a,b","c"]'): ["a,b", "c"],
    ("dict[str, int]", '{"invoice":20}'): {"invoice": 20},
    ("int | None", "null"): None,
    ("str | None", "null"): "null",
}


def test_texts_mean_what_the_table_of_values_says(tars_fleet: InMemoryFleet) -> None:
    rows = re.findall(r"^   \* - ``(.+?)``.*\n     - (.+)", (DOCS / "reference/values.rst").read_text(), re.MULTILINE)
    types = TypesSettings.__annotations__.items()
    keys = {type_.__name__ if type(type_) is type else str(type_): key for key, type_ in types}
    found = {}
    with join(TypesSettings) as live:
        for type_name, texts in rows:
            for text in re.findall(r"``'?(.+?)'?``", texts) if type_name in keys else ():
                tars_fleet.push("types", tars_fleet.parse("types", {keys[type_name]: text}))
                found[type_name, text] = getattr(live.current, keys[type_name])
    assert found == MEANINGS


def test_one_table_has_all_variables() -> None:
    rows = re.findall(rf"^   \* - ``({PREFIX}\w+)``$", (DOCS / "reference/variables.rst").read_text(), re.MULTILINE)
    assert sorted(rows) == sorted(VARIABLES)


def test_all_pages_use_variables_that_exist() -> None:
    for page in DOCS.rglob("*.rst"):
        assert set(re.findall(rf"{PREFIX}[A-Z_]*[A-Z]", page.read_text())) <= VARIABLES, page


def test_the_compose_file_declares_what_it_uses() -> None:
    compose = yaml.safe_load((DOCS / "examples/compose.yaml").read_text())
    mounts = [mount.split(":") for service in compose["services"].values() for mount in service["volumes"]]
    assert {source for source, *_ in mounts if not source.startswith(".")} == set(compose["volumes"])
    worker = compose["services"]["stt-worker"]
    assert worker["environment"]["TARS_SETTINGS_STATE_DIR"] in [target for _, target, *_ in mounts]
    (secret,) = worker["secrets"]
    assert secret in compose["secrets"]
    assert worker["environment"]["TARS_SETTINGS_FLEET_KEY"] == f"/run/secrets/{secret}"
    assert worker["environment"]["TARS_SETTINGS_BROKER"].partition("//")[2] == "broker:1883"
    assert "persistence_location /mosquitto/data/" in (DOCS / "examples/mosquitto.conf").read_text()
    assert "max_queued_messages 100000" in (DOCS / "examples/mosquitto.conf").read_text()
    assert "broker:/mosquitto/data" in compose["services"]["broker"]["volumes"]


def test_a_fleet_works_with_the_passwords_certificate_and_access_rules_of_the_page(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The page is for a service of Debian. Here, its files are in another directory, and belong to this user."""
    mosquitto = find_program("mosquitto")
    replacements = {
        "sudo ": "",
        "-o mosquitto ": "",
        "/etc/mosquitto": f"{tmp_path}",
        "/home/ann/broker.pem": f"{tmp_path}/certs/broker.pem",
        "/etc/ssl/certs/broker.pem": f"{tmp_path}/certs/broker.pem",
        "kitchen.local": "localhost",
        "8883": f"{free_port()}",
    }

    def read(start: str) -> str:
        """Return the text of the block that begins like this."""
        (text,) = (block.text for block in read_blocks(DOCS / "run/broker.rst") if block.text.startswith(start))
        return re.sub("|".join(replacements), lambda match: replacements[match[0]], text)

    def type_commands(start: str) -> str:
        """Type the commands of a block, answer their questions, and return what they show."""
        shown = ""
        for command in read(start).replace("\\\n", "").splitlines():
            if not command.startswith("chown"):
                done = subprocess.run(
                    command, shell=True, cwd=tmp_path, input="secret\nsecret\n", capture_output=True, text=True
                )
                assert done.returncode == 0, done.stderr
                shown += done.stdout
        return shown

    monkeypatch.setenv("TARS_SETTINGS_STATE_DIR", f"{tmp_path}/ann")
    (tmp_path / "certs").mkdir()
    type_commands("sudo mosquitto_passwd")
    type_commands("openssl req")
    (tmp_path / "acl").write_text(read("# /etc/mosquitto/acl"))
    config = tmp_path / "mosquitto.conf"
    config.write_text(f"user root\nacl_file {tmp_path}/acl\n" + read("# /etc/mosquitto/conf.d/fleet.conf"))
    with subprocess.Popen([mosquitto, "-c", config], stderr=subprocess.PIPE) as broker:
        try:
            assert broker.stderr
            assert any(b" running" in line for line in broker.stderr)
            variables = dict(re.findall(r"^(TARS_\w+)=(.*)$", type_commands("tars-settings init"), re.MULTILINE))
            assert "//worker:secret@" in variables["TARS_SETTINGS_BROKER"]
            with Fleet() as ann:
                variables |= {"TARS_SETTINGS_STATE_DIR": f"{tmp_path}/worker", "TARS_SETTINGS_INSTANCE": "kitchen"}
                for name, value in variables.items():
                    monkeypatch.setenv(name, value)
                with join(SttSettings) as live:
                    assert live.wait_until_ready(60)
                    for scope in ("_all", "stt-worker", "stt-worker@kitchen"):
                        assert ann.push(scope, {"vad_threshold": 0.7}, timeout_s=30).applied == ("stt-worker@kitchen",)
                    assert live.status.problems == ()
        finally:
            broker.kill()


def test_ci_can_apply_the_files_of_its_page_with_the_access_rules_of_the_broker(tmp_path: Path) -> None:
    lines = read_file("run/broker.rst", "/etc/mosquitto/conf.d/fleet.conf").splitlines()
    options = [line for line in lines if not line.startswith(("#", "listener", "certfile", "keyfile", "password_file"))]
    (rules,) = (
        block.text for block in read_blocks(DOCS / "run/broker.rst") if block.text.startswith("# /etc/mosquitto/acl")
    )
    broker = Mosquitto(password="secret", acl=rules, options=options)
    for name in ("ann", "ci"):
        command = ["mosquitto_passwd", "-b", f"{broker.directory}/passwords", name, "secret"]
        subprocess.run(command, check=True, capture_output=True)
    ann = Person("ann", tmp_path)
    with broker:
        login = broker.url.replace("worker", "ann")
        ann.fleet = ann.read("init", login, "--worker-broker", broker.url)["environment"]
        with Workers(ann.fleet, broker, tmp_path) as workers:
            workers.join("kitchen", TARS_SETTINGS_GROUPS="berlin")
            key = ann.read("keys", "worker", "stt-worker")["environment"]
            ci = Person("ci", tmp_path, key | {"TARS_SETTINGS_BROKER": broker.url.replace("worker", "ci")})
            ann.type("keys", "add", "ci", ci.read("keys", "new")["public_key"], "stt-worker")
            (tmp_path / "fleet.yaml").write_text(read_file("change/gitops.rst", "fleet.yaml"))
            assert "The permanent pushed values match" in ci.type("apply", tmp_path / "fleet.yaml")
            assert ci.read("push", "stt-worker@berlin", "silence_s=3")["applied"] == ["stt-worker@kitchen"]
        with closing(Connection(BrokerAddress.parse(ci.fleet["TARS_SETTINGS_BROKER"]), "stranger")) as connection:
            connection.open(10)
            answers: list[Event] = []
            for topic in ("system/config/_trust", "system/config/tts-worker/x"):
                connection.publish(topic, b"x")
                wait_until(lambda: answers.extend(connection.poll(0.1)) or topic in str(answers))  # noqa: B023
            connection.publish("system/config/stt-worker/x", b"x")
            wait_until(lambda: answers.extend(connection.poll(0.1)) or broker.retained("system/config/stt-worker/x"))
    assert [type(answer) for answer in answers] == [Connected, PublishDenied, PublishDenied]


def test_no_limit_of_a_broker_is_zero() -> None:
    """For mosquitto, this means that there is none, and several releases have faults with it."""
    texts = [page.read_text() for page in DOCS.rglob("*.rst")]
    limits = [limit for text in texts for limit in re.findall(r"max_\w+ \d+", text)]
    assert "max_queued_messages 100000" in limits
    assert [limit for limit in limits if limit.endswith(" 0")] == []


def test_the_kubernetes_manifest_declares_what_it_uses() -> None:
    config, _service, *workloads = yaml.safe_load_all((DOCS / "examples/stt-worker.yaml").read_text())
    assert (DOCS / "examples/mosquitto.conf").read_text().endswith(config["data"]["mosquitto.conf"])
    deployments = []
    for workload in workloads:
        pod = workload["spec"]["template"]["spec"]
        (container,) = pod["containers"]
        mounts = {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
        claims = [claim["metadata"]["name"] for claim in workload["spec"].get("volumeClaimTemplates", [])]
        assert mounts.keys() == {*claims, *(volume["name"] for volume in pod["volumes"])}
        if workload["kind"] == "Deployment":
            variables = {variable["name"]: variable["value"] for variable in container["env"]}
            assert variables["TARS_SETTINGS_FLEET_KEY"] == f"{mounts['keys']}/fleet.key"
            deployments.append(variables["TARS_SETTINGS_DEPLOYMENT"])
    assert deployments == ["main", "canary"]
    assert "generic stt-worker --from-file=fleet.key=/dev/stdin\n" in (DOCS / "run/kubernetes.rst").read_text()


def test_the_manual_writes_the_fleet_key_only_into_a_private_directory() -> None:
    secret = yaml.safe_load((DOCS / "examples/compose.yaml").read_text())["secrets"]["fleet.key"]["file"]
    written = []
    for page in DOCS.rglob("*.rst"):
        text = page.read_text()
        for path in re.findall(r"> (\S*fleet\.key)", text):
            assert f"install -d -m 700 {path.rpartition('/')[0]}\n" in text, page
            written.append(path)
    assert secret in written


def metrics_in(page: str) -> set[str]:
    return set(re.findall(r"tars_settings_(\w+)", (DOCS / page).read_text()))


def test_the_reference_lists_every_metric() -> None:
    assert metrics_in("reference/answers.rst") == METRICS.keys()


def test_the_alerts_use_metrics_that_exist() -> None:
    names = metrics_in("run/monitoring.rst")
    assert names
    assert names <= METRICS.keys()


def test_the_systemd_unit_stores_settings_in_its_state_directory() -> None:
    unit = ConfigParser(interpolation=None)
    unit.optionxform = str  # type: ignore[assignment,method-assign]
    unit.read_string(read_file("run/deployment.rst", "stt-worker.service"))
    service = unit["Service"]
    assert service["Environment"] == f"TARS_SETTINGS_STATE_DIR=/var/lib/{service['StateDirectory']}"


def test_no_service_of_the_manifest_sets_a_likely_variable() -> None:
    """Kubernetes gives every pod NAME_PORT for each Service, and a class may have a field such as `broker_port`."""
    objects = yaml.safe_load_all((DOCS / "examples/stt-worker.yaml").read_text())
    assert [it["metadata"]["name"] for it in objects if it["kind"] == "Service"] == ["settings-broker"]


def test_each_bridge_uses_mqtt_5_which_keeps_the_expiry_of_pods() -> None:
    page = (DOCS / "run/high-availability.rst").read_text()
    assert page.count("\n   connection ") == page.count("\n   bridge_protocol_version mqttv50") == 2
