"""Each limit is needed. Once `check` is right in such a case, delete the limit, here and in the reference."""

from dataclasses import replace
from pathlib import Path

from tests.model.check.classes import AppClass, Rule, Setting
from tests.model.check.limits import Limit, find_limit_for_alarm, find_limit_for_pass
from tests.model.check.services import FILE_HAS_TEXT, HOST_FILE, IS_LISTED, Service
from tests.model.check.site import FORK_MARKS, open_site

pytestmark = FORK_MARKS


def make_service(setting: Setting, source: str, *rules: Rule) -> Service:
    service = Service(AppClass((setting,), rules))
    service.give_value(setting, source)
    return service


def explain_pass(service: Service, release: AppClass, directory: Path) -> Limit | None:
    with open_site(service, directory) as site:
        report = site.check(release)
        assert site.start(release).find_harm(service.in_use)
    assert report.exit_code == 0
    return find_limit_for_pass(service, release, report)


def explain_alarm(service: Service, directory: Path) -> Limit | None:
    with open_site(service, directory) as site:
        return find_limit_for_alarm(service, site.check(service.running))


def test_a_choice_that_is_removed_from_a_class_attribute_passes(tmp_path):
    service = make_service(Setting("region", "str", '"eu"', condition=IS_LISTED), "variable")
    release = replace(service.running, regions=("eu",))
    assert explain_pass(service, release, tmp_path) is Limit.REMOVED_CHOICE


def test_an_invalid_default_passes_if_its_exception_is_blamed_on_a_model_validator(tmp_path):
    certificate = Setting("certificate", "str", '""', condition=FILE_HAS_TEXT)
    rule = Rule("has_some_rate", "after", "self.{rate} > 0", ("rate",))
    service = make_service(Setting("rate", "int", "1"), "variable", rule)
    service.running = service.running.with_setting(certificate)
    release = service.running.with_change(certificate, default='"missing.pem"')
    assert explain_pass(service, release, tmp_path) is Limit.CHANGED_DEFAULT


def test_another_scheme_for_an_unknown_url_passes(tmp_path):
    endpoint = Setting("endpoint", "AnyUrl")
    service = replace(make_service(endpoint, "variable"), has_writer_key=False)
    release = service.running.with_change(endpoint, annotation="RedisDsn")
    assert explain_pass(service, release, tmp_path) is Limit.URL_SCHEME


def test_a_new_setting_with_an_invalid_variable_passes_without_a_writer_key(tmp_path):
    service = make_service(Setting("rate", "int", "1"), "push")
    service = replace(service, variables={"APP_ZONE": "west"}, has_writer_key=False)
    release = service.running.with_setting(Setting("zone", "int", "3"))
    assert explain_pass(service, release, tmp_path) is Limit.UNSEEN_VARIABLE


def test_the_running_release_fails_if_a_validator_reads_a_file_of_the_host(tmp_path):
    service = make_service(Setting("certificate", "str", '""', condition=FILE_HAS_TEXT), "variable")
    assert explain_alarm(service, tmp_path) is Limit.EXCEPTION_IN_CI


def test_a_required_push_counts_as_missing_if_a_model_validator_fails_in_ci(tmp_path):
    rule = Rule("has_certificate", "after", f'os.path.exists("{HOST_FILE}")', fails_in_ci=True)
    service = make_service(Setting("rate", "int"), "push", rule)
    assert explain_alarm(service, tmp_path) is Limit.REQUIRED_PUSH


def test_each_limit_is_in_the_reference():
    page = (Path(__file__).parents[3] / "docs/reference/apply.rst").read_text("utf-8")
    assert [limit for limit in Limit if limit.value not in " ".join(page.split())] == []
