"""Lets pages link to each other as a git host understands it: `push <change/push.rst#undo-a-push>`__.

In `conf.py`: `app.connect("doctree-resolved", resolve_links)`. With `sphinx-build -W`, a wrong link is an error.
"""

import posixpath
import re
from pathlib import Path

from docutils import nodes
from sphinx.application import Sphinx
from sphinx.util import logging

logger = logging.getLogger(__name__)

ROOT_PAGES = {"overview": "../README.rst", "changelog": "../CHANGELOG.rst"}
"""The pages whose text comes from a file outside `docs`."""


def resolve_links(app: Sphinx, page: nodes.document, name: str) -> None:
    """Let links to .rst files lead to the pages that Sphinx makes of them."""
    extra_files = {posixpath.basename(path) for path in app.config.html_extra_path}
    pages_by_file = {file: root_page for root_page, file in ROOT_PAGES.items()}
    directory = posixpath.dirname(ROOT_PAGES.get(name, name))
    for link in page.findall(nodes.reference):
        path, hash_sign, section = link.get("refuri", "").partition("#")
        if "://" in path or not path or path.startswith("mailto:"):
            continue
        target = posixpath.normpath(posixpath.join(directory, path)).removeprefix("../docs/")
        document = pages_by_file.get(target, target.removesuffix(".rst"))
        if posixpath.basename(target) in extra_files:
            link["refuri"] = posixpath.relpath(posixpath.basename(target), posixpath.dirname(name) or ".")
        elif document not in app.env.found_docs:
            logger.warning("the page %s does not exist", path, location=link)
        elif section and not _has_section(app, document, section):
            logger.warning("%s has no section #%s", path, section, location=link)
        else:
            link["refuri"] = app.builder.get_relative_uri(name, document) + hash_sign + section


def check_html_links(app: Sphinx, error: Exception | None) -> None:
    """Warn about each local link in the finished HTML, including the theme's, that opens raw .rst or a missing file."""
    if error or app.builder.name != "html":
        return
    for page in sorted(app.env.found_docs):
        file = Path(app.outdir, f"{page}.html")
        for path in re.findall(r'<a [^>]*href="([^"#:]+)["#]', file.read_text("utf-8")):
            if path.endswith((".rst", ".rst.txt")):
                logger.warning("the link to %s opens raw reStructuredText", path, location=page)
            elif not (file.parent / path).exists():
                logger.warning("the file %s is not part of the HTML manual", path, location=page)


def _has_section(app: Sphinx, page: str, section: str) -> bool:
    return any(section in node["ids"] for node in app.env.get_doctree(page).findall(nodes.section))
