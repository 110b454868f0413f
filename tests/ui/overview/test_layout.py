"""The fullest table that the overview permits stays readable on every screen."""

from playwright.sync_api import Page, expect

from tars_settings.testing import InMemoryFleet
from tars_settings.ui import create_app
from tars_settings.ui.views.overview.rollback_candidates import MAX_CHANGES
from tars_settings.ui.views.overview.tables import MAX_COLUMNS, MAX_MARKS, MAX_VARIANTS
from tests.support.web import serve_app
from tests.ui.actions import assert_accessible, set_screen
from tests.ui.fleets import Crowd, GatewaySettings

WIDTHS = (320, 390, 640, 768, 960, 1024, 1220, 1280, 1366, 1440, 1620, 1920, 2560)
LONG_GROUP = "a-site-with-an-unusually-long-name-in-the-north"
FIND_FAULTS = """() => {
  const texts = [], faults = [];
  const walker = document.createTreeWalker(document.querySelector("main"), NodeFilter.SHOW_TEXT);
  while (walker.nextNode()) {
    const node = walker.currentNode, range = document.createRange();
    if (!node.data.trim() || node.parentElement.closest(".spoken")) continue;
    range.selectNode(node);
    const text = node.data.slice(0, 30);
    for (const box of range.getClientRects()) texts.push({ text, parent: node.parentElement, box });
  }
  for (const mark of document.querySelectorAll(".mark")) {
    texts.push({ text: "mark", parent: mark, box: mark.getBoundingClientRect() });
  }
  for (const [index, { text, parent, box }] of texts.entries()) {
    for (let it = parent; it; it = it.parentElement) {
      if (!it.matches("td, th, body") && getComputedStyle(it).overflowX === "visible") continue;
      const { left, right } = it.getBoundingClientRect();
      if (box.left < left - 1 || box.right > right + 1) faults.push(`${text} is clipped`);
    }
    for (const { text: otherText, box: other } of texts.slice(index + 1)) {
      const width = Math.min(box.right, other.right) - Math.max(box.left, other.left);
      const height = Math.min(box.bottom, other.bottom) - Math.max(box.top, other.top);
      if (width > 2 && height > 4) faults.push(`${text} overlaps ${otherText}`);
    }
  }
  return faults;
}"""


class WordySettings(GatewaySettings, service="gateway"):
    maximum_number_of_concurrent_upload_connections: int = 10_000_000
    rates: dict[str, int] = {"averylongentrynamewithoutanyplacetobreakit": 10_000_000}


def test_no_text_overlaps_or_is_clipped_in_the_fullest_table(tab: Page) -> None:
    with InMemoryFleet() as fleet, serve_app(create_app(fleet, lambda _: "ann")) as url:
        crowd = Crowd(fleet, MAX_MARKS - 10, ("porto", LONG_GROUP))
        for number in range(MAX_VARIANTS + 1):
            live = fleet.join(WordySettings, instance=f"own-{number}", groups=[LONG_GROUP])
            values = {
                "batch_size": 20_000_000 + number,
                "poll_s": 20_000_000 + number,
                "upload_url": f"{number}{'W' * 200}",
                "token": f"sesame-{number}",
                "log_level": "TRACE",
                "maximum_number_of_concurrent_upload_connections": 20_000_000 + number,
                "rates.averylongentrynamewithoutanyplacetobreakit": 20_000_000 + number,
            }
            crowd.push(f"gateway@own-{number}", values, reason="W" * 200)
            live.set_problem("disk", "W" * 200)
        crowd.report()
        crowd.report(f"{LONG_GROUP}-1", state="offline", at=0, problems=("the connection was lost",))
        crowd.report(f"{LONG_GROUP}-2", state="offline")
        tab.goto(url)
        expect(tab.locator("thead .mono")).to_have_count(MAX_COLUMNS)
        expect(tab.get_by_label("Health").locator(".entry")).to_have_count(MAX_CHANGES)
        expect(tab.locator("footer")).to_contain_text("Also different or not applied: ")
        for width in WIDTHS:
            set_screen(tab, width)
            assert tab.evaluate(FIND_FAULTS) == [], f"at {width} px"
        assert_accessible(tab)
