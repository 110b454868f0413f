"""The page shows which workers have another value, and where it comes from."""

from playwright.sync_api import Page, expect

from tars_settings import Fleet
from tests.ui.actions import control, row


def test_a_chip_follows_changes(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@studio", {"vad_threshold": 0.3})
    expect(row(page, "vad_threshold")).to_contain_text("studio keeps 0.3")
    ben.push("stt-worker@studio", unset=["vad_threshold"])
    expect(row(page, "vad_threshold")).not_to_contain_text("studio")


def test_a_value_of_its_own_is_no_problem(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"language": "de"})
    expect(row(page, "language")).to_contain_text("studio sets it")
    page.get_by_label("Show", exact=True).select_option("With problems")
    expect(control(page, "language")).to_have_count(0)


def test_a_worker_shows_its_own_value_and_the_source(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"language": "fr"})
    expect(control(page, "language")).to_have_value("fr")
    row(page, "language").get_by_role("link", name="studio").click()
    expect(control(page, "language")).to_have_value("en")
    expect(row(page, "language")).to_contain_text("from environment: STT_LANGUAGE")


def test_a_value_that_a_worker_overrides_is_marked(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {"language": "fr"})
    expect(row(page, "language")).to_contain_text("studio sets it in its environment: en")


def test_a_default_that_a_worker_replaces_is_marked(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker", {}, unset=["language"])
    expect(row(page, "language")).to_contain_text("studio sets it in its environment: en")
    expect(row(page, "language")).to_contain_text("Set locally on 1 of 3 workers")


def test_a_worker_with_a_value_of_its_own_is_marked(page: Page, ben: Fleet) -> None:
    ben.push("stt-worker@kitchen", {"model": "tiny"})
    expect(row(page, "model")).to_contain_text("kitchen keeps tiny")
    row(page, "model").get_by_role("link", name="kitchen").click()
    expect(control(page, "model")).to_have_value("tiny")
    expect(control(page, "model")).to_be_focused()


def test_a_setting_is_reset_to_the_value_for_all_services(page: Page, ben: Fleet) -> None:
    ben.push("_all", {"language": "de"})
    ben.push("stt-worker", {"language": "fr"})
    expect(control(page, "language")).to_have_value("fr")
    row(page, "language").get_by_text("Reset to de").click()
    expect(control(page, "language")).to_have_value("de")
