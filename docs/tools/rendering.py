"""Finds text in the finished HTML that Sphinx left raw or mangled without a warning.

In `conf.py`: `app.connect("build-finished", check_html_text)`. With `sphinx-build -W`, each finding is an error.
"""

import html
import re
from pathlib import Path

from sphinx.application import Sphinx
from sphinx.util import logging

logger = logging.getLogger(__name__)

FAULTS = {
    "raw label": r"(?m)(?:^|:)(?:(?:param|type|raises) [\w.]+|rtype|Args):",
    "raw markup": r"\S*`\S*|\*\*\w+",
    "mangled option": r"(?<!\w)[\N{EN DASH}\N{EM DASH}][a-z][a-z-]*",
}
"""What must not appear outside code."""


def check_html_text(app: Sphinx, error: Exception | None) -> None:
    """Warn about each raw label, piece of raw markup, and option whose hyphens have become a dash."""
    if error or app.builder.name != "html":
        return
    for page in sorted(app.env.found_docs):
        prose = _read_prose(Path(app.outdir, f"{page}.html"))
        for fault, pattern in FAULTS.items():
            for text in re.findall(pattern, prose):
                logger.warning("%s %r", fault, text, location=page)


def _read_prose(file: Path) -> str:
    """Return a page's text, with a placeholder for each piece of code."""
    markup = re.sub(r"(?s)<(pre|code|script|style)\b.*?</\1>", "CODE", file.read_text("utf-8"))
    return html.unescape(re.sub(r"<[^>]*>", "", markup))
