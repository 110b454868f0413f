"""The smallest services for the verdicts that are easiest to get wrong, and that generated ones seldom reach."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.model.check.classes import AppClass, Rule, Setting
from tests.model.check.services import FILE_HAS_TEXT, HOST_FILE, IS_LISTED, Service
from tests.model.check.site import FORK_MARKS, open_site

pytestmark = FORK_MARKS


def make_service(setting: Setting, source: str, *rules: Rule) -> Service:
    service = Service(AppClass((setting,), rules))
    service.give_value(setting, source)
    return service


def check_harmful(service: Service, release: AppClass, directory: Path) -> int:
    with open_site(service, directory) as site:
        assert site.start(release).find_harm(service.in_use)
        return site.check(release).exit_code


def check_harmless(service: Service, release: AppClass, directory: Path) -> int:
    with open_site(service, directory) as site:
        assert not site.start(release).find_harm(service.in_use)
        return site.check(release).exit_code


@pytest.mark.parametrize("has_writer_key", [True, False])
def test_a_choice_that_is_removed_from_a_class_attribute_is_unverified(tmp_path, has_writer_key):
    service = make_service(Setting("region", "str", '"eu"', condition=IS_LISTED), "variable")
    service.has_writer_key = has_writer_key
    assert check_harmful(service, replace(service.running, regions=("eu",)), tmp_path) == 5


def test_an_invalid_default_beside_an_unchanged_model_validator_is_unverified(tmp_path):
    certificate = Setting("certificate", "str", '""', condition=FILE_HAS_TEXT)
    rule = Rule("has_some_rate", "after", "self.{rate} > 0", ("rate",))
    service = make_service(Setting("rate", "int", "1"), "variable", rule)
    service.running = service.running.with_setting(certificate)
    release = service.running.with_change(certificate, default='"missing.pem"')
    assert check_harmful(service, release, tmp_path) == 5


def test_another_scheme_for_an_unknown_url_is_unverified(tmp_path):
    endpoint = Setting("endpoint", "AnyUrl")
    service = replace(make_service(endpoint, "variable"), has_writer_key=False)
    assert check_harmful(service, service.running.with_change(endpoint, annotation="RedisDsn"), tmp_path) == 5


@pytest.mark.parametrize(
    ("annotation", "check", "exit_code"), [("int", check_harmful, 5), ("str", check_harmless, 0)], ids=["int", "str"]
)
def test_without_a_writer_key_a_new_setting_must_accept_any_variable(tmp_path, annotation, check, exit_code):
    service = make_service(Setting("rate", "int", "1"), "push")
    service = replace(service, variables={"APP_ZONE": "west"}, has_writer_key=False)
    assert check(service, service.running.with_setting(Setting("zone", annotation, '"3"')), tmp_path) == exit_code


def test_without_a_writer_key_a_new_variable_for_a_pushed_string_is_unverified(tmp_path):
    user = Setting("user", "str", '"guest"')
    service = replace(make_service(user, "push"), variables={"USER": "daemon"}, has_writer_key=False)
    release = service.running.with_change(user, new_name="login", aliases=("login", "user"))
    assert check_harmful(service, release, tmp_path) == 5


def test_a_validator_that_reads_a_file_of_the_host_is_no_problem(tmp_path):
    service = make_service(Setting("certificate", "str", '""', condition=FILE_HAS_TEXT), "variable")
    assert check_harmless(service, service.running, tmp_path) == 5


def test_a_required_push_is_not_missing_if_a_model_validator_fails_in_ci(tmp_path):
    rule = Rule("has_certificate", "after", f'os.path.exists("{HOST_FILE}")', fails_in_ci=True)
    service = make_service(Setting("rate", "int"), "push", rule)
    assert check_harmless(service, service.running, tmp_path) == 5
