"""The verdicts that may differ from a real start. `test_limits.py` has the smallest service for each."""

from enum import Enum

from tests.model.check.classes import AppClass, Setting
from tests.model.check.services import FILE_HAS_TEXT, IS_LISTED, Service
from tests.model.check.site import Report


class Limit(Enum):
    """Each value is quoted from the limit's line in docs/reference/apply.rst."""

    REMOVED_CHOICE = "A class attribute, or a constant that is imported from another module"
    CHANGED_DEFAULT = "can exit with 0 even if a changed default has caused that failure"
    URL_SCHEME = "also misses a change of the URL schemes that its type allows"
    UNSEEN_VARIABLE = "it assumes that the worker's environment sets none of the release's new settings"
    EXCEPTION_IN_CI = "can exit with 1 for the running release if a field's validator or default factory raises"
    REQUIRED_PUSH = "reports a required setting as missing although you have pushed its value"


def find_limit_for_pass(service: Service, release: AppClass, report: Report) -> Limit | None:
    """Return the limit that lets a harmful release get exit code 0, or None."""
    for setting in release.settings:
        is_unknown = service.is_local(setting.role) and not service.has_writer_key
        if _loses_choice(service, release, setting) and (is_unknown or _lists_failure(report, setting)):
            return Limit.REMOVED_CHOICE
        if _gets_other_default(service, setting) and report.has_note("not_checked", "an unchanged model validator"):
            return Limit.CHANGED_DEFAULT
        if setting.annotation == "RedisDsn" and is_unknown:
            return Limit.URL_SCHEME
        if _is_new_and_set(service, release, setting) and not service.has_writer_key:
            return Limit.UNSEEN_VARIABLE
    return None


def find_limit_for_alarm(service: Service, report: Report) -> Limit | None:
    """Return the limit that lets the running release fail the check, or None."""
    if report.exit_code != 1:
        return None
    has_failing_rule = any(rule.fails_in_ci for rule in service.running.rules)
    for setting in service.running.settings:
        if setting.condition == FILE_HAS_TEXT and report.has_note("problems", "FileNotFoundError"):
            return Limit.EXCEPTION_IN_CI
        is_required_push = not setting.default and setting.key in service.pushed
        if is_required_push and has_failing_rule and report.has_note("problems", "needs a value"):
            return Limit.REQUIRED_PUSH
    return None


def _loses_choice(service: Service, release: AppClass, setting: Setting) -> bool:
    is_in_use = setting.role in service.in_use
    return setting.condition == IS_LISTED and is_in_use and service.in_use[setting.role] not in release.regions


def _lists_failure(report: Report, setting: Setting) -> bool:
    return report.has_note("not_checked", f"{setting.key}, which is unchanged but fails")


def _gets_other_default(service: Service, setting: Setting) -> bool:
    """Return whether the worker uses a setting's default, and the release has another one."""
    if setting.role in service.in_use or not setting.default:
        return False
    return any(old.role == setting.role and old.default != setting.default for old in service.running.settings)


def _is_new_and_set(service: Service, release: AppClass, setting: Setting) -> bool:
    return setting.role not in service.running.roles and release.get_variable(setting) in service.variables
