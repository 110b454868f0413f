"""Run the tests of pydantic-settings with `Settings` in place of `BaseSettings`: `tox -e drop-in`.

The tests come from the source distribution of the installed version. Their classes belong to a fleet that has a value
on this host. A test that passes with `BaseSettings` must pass with `Settings`, or `EXCEPTIONS` names it with a reason.
"""

import importlib.metadata
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.long.drop_in.plugin import OUTCOMES_FILE, SERVICE, USE_SETTINGS
from tests.support.stored_fleets import StoredFleet

PROJECT = Path(__file__).parents[3]
OUTPUT_FILE = "output.txt"
MASKED = "errors do not show values of names that the class does not have: they can be secrets of other programs"
EXCEPTIONS = {
    "tests/test_settings.py::test_dotenv_empty_extra_value_forbid": MASKED,
    "tests/test_settings.py::test_dotenv_extra_forbid": MASKED,
    "tests/test_settings.py::test_dotenv_extra_forbid_similar_complex_fields": MASKED,
    "tests/test_settings.py::test_dotenv_extra_forbid_similar_union_complex_fields": MASKED,
    "tests/test_settings.py::test_dotenv_with_alias_and_env_prefix": MASKED,
    "tests/test_settings.py::test_env_file_config_case_sensitive": MASKED,
    "tests/test_settings.py::test_env_file_with_env_prefix_invalid": MASKED,
    "tests/test_settings.py::test_nested_model_field_with_alias_case_sensitive": MASKED,
    "tests/test_settings.py::test_protected_namespace_defaults": "the test expects the name BaseSettings in a warning",
    "tests/test_settings.py::test_settings_cached_releases_class_after_clearing": "caches keep some hundred classes",
}


def download_tests(directory: Path) -> Path:
    """Return the directory of the unpacked source distribution."""
    version = importlib.metadata.version("pydantic-settings")
    command = [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "--no-binary", "pydantic-settings"]
    subprocess.run([*command, "-d", str(directory), f"pydantic-settings=={version}"], check=True)
    (archive,) = directory.glob("*.tar.gz")
    subprocess.run(["tar", "xf", archive, "-C", directory], check=True)
    return directory / archive.name.removesuffix(".tar.gz")


def run_tests(source: Path, use_settings: bool) -> dict[str, str]:
    """Return the outcome of each test. The output of pytest is in a file."""
    outcomes_file = source / f"outcomes-{use_settings}.json"
    variables = {name: value for name, value in os.environ.items() if not name.startswith("TARS_SETTINGS_")}
    variables["PYTHONPATH"] = os.pathsep.join([str(PROJECT), os.environ.get("PYTHONPATH", "")])
    variables["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "yes"
    variables |= {OUTCOMES_FILE: str(outcomes_file), USE_SETTINGS: "yes" if use_settings else ""}
    fleet = StoredFleet(source / "state")
    fleet.push(SERVICE, {"setting_of_another_release": 1})
    variables |= fleet.environment
    options = [
        "-q",
        "--tb=short",
        "-W",
        "ignore",
        "-p",
        "pytest_mock",
        "-p",
        "tests.long.drop_in.plugin",
        "--rootdir",
        ".",
    ]
    # tests/test_docs.py checks the format of their documentation.
    command = [sys.executable, "-m", "pytest", *options, "tests", "--ignore", "tests/test_docs.py"]
    with (source / OUTPUT_FILE).open("w") as output:
        subprocess.run(command, cwd=source, env=variables, check=False, stdout=output, stderr=subprocess.STDOUT)
    outcomes = json.loads(outcomes_file.read_text()) if outcomes_file.exists() else {}
    # If a test has the class as a parameter, its name contains the name of the class.
    return {name.replace("-BaseSettings]", "-Settings]"): outcome for name, outcome in outcomes.items()}


def main() -> int:
    """Compare both runs and return the exit code."""
    with tempfile.TemporaryDirectory() as directory:
        source = download_tests(Path(directory))
        expected, actual = run_tests(source, use_settings=False), run_tests(source, use_settings=True)
        passed = {name for name, outcome in actual.items() if outcome == "passed"}
        broken = {name for name, outcome in expected.items() if outcome == "passed"} - passed
        if broken - EXCEPTIONS.keys() or not passed:
            print((source / OUTPUT_FILE).read_text())
    print(f"{len(passed)} tests pass with Settings, {len(broken)} only with BaseSettings")
    for name in sorted(broken):
        print(f"  {name}: {EXCEPTIONS.get(name, 'BROKEN')}")
    for name in sorted(EXCEPTIONS.keys() - broken):
        print(f"  {name}: passes now, remove it from EXCEPTIONS")
    return int(broken != EXCEPTIONS.keys() or not passed)


if __name__ == "__main__":
    sys.exit(main())
