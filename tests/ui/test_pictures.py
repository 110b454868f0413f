"""The screenshots in the documentation, taken of the demo fleet. `tox -e pictures` regenerates them."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.ui.actions import (
    expire_in,
)
from tests.ui.conftest import OpenPage


@pytest.fixture
def address(tmp_path: Path) -> Iterator[str]:
    """The URL of `tars-settings demo --ui`, run by the user kim."""
    command = [sys.executable, "-m", "tars_settings", "demo", "--ui", "--no-browser"]
    environment = os.environ | {"LOGNAME": "kim", "TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        try:
            yield process.stdout.readline().strip()
        finally:
            process.kill()


@pytest.mark.release
def test_the_pictures_fit_into_the_documentation(address: str, open_page: OpenPage, tmp_path: Path) -> None:
    page = open_page(address, viewport={"width": 1280, "height": 800})
    page.get_by_label("vad_threshold", exact=True).fill("0.65")
    page.get_by_label("Reason").fill("The builders are at lunch")
    expire_in(page, "1 hour")
    expect(page.get_by_role("form")).to_contain_text("would get the full change")
    pictures = Path(os.environ.get("PICTURES", tmp_path))
    page.screenshot(path=pictures / "page.png")

    phone = open_page(address, viewport={"width": 390, "height": 844}, color_scheme="dark", device_scale_factor=2)
    phone.get_by_label("vad_threshold", exact=True).fill("0.65")
    expect(phone.get_by_role("form")).to_contain_text("would get the full change")
    phone.evaluate("scrollTo(0, 0)")
    phone.screenshot(path=pictures / "page-dark.png")

    home = open_page(address, viewport={"width": 1280, "height": 720})
    home.get_by_label("vad_threshold", exact=True).fill("0.75")
    home.get_by_label("Reason").fill("Suits the attic")
    home.get_by_role("radio", name="Canary").check()
    home.get_by_label("Bake time").select_option("120")
    home.get_by_role("button", name="Start rollout").click()
    home.get_by_role("link", name="Overview").click()
    expect(home.get_by_label("Recent changes")).to_contain_text("Building work next door")
    expect(home.get_by_role("main")).to_contain_text(re.compile(r"1:[1-4]\d left"))  # The bar shows some progress.
    home.mouse.move(0, 0)
    # Unlike a full-page screenshot, a taller window also extends the sidebar.
    home.set_viewport_size({"width": 1280, "height": home.evaluate("document.scrollingElement.scrollHeight")})
    home.screenshot(path=pictures / "overview.png")
    assert all((pictures / name).stat().st_size < 200_000 for name in ("overview.png", "page.png", "page-dark.png"))
