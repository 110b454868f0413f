"""Check the page that PyPI would show for a wheel from `.ci/dist`. `.ci/run -e package` runs this, without a network.

The argument is the repository's address. The wheel is in dist/ under the current directory.
"""

import re
import sys
import zipfile
from importlib.metadata import PackageMetadata, PathDistribution
from pathlib import Path

from docutils import nodes
from docutils.core import publish_doctree

ROOT = Path(__file__).parents[2]


def read_metadata(wheel: Path) -> PackageMetadata:
    (folder,) = [path for path in zipfile.Path(wheel).iterdir() if path.name.endswith(".dist-info")]
    return PathDistribution(folder).metadata


def find_link_problem(link: str, prefix: str) -> str | None:
    """Return what is wrong with a link that must name a file of the checkout, after `prefix`."""
    if not link.startswith(prefix):
        return f"{link} does not start with {prefix}"
    name, _, anchor = link.removeprefix(prefix).partition("#")
    if not (ROOT / name).is_file():
        return f"{link} names no file"
    if anchor:
        sections = publish_doctree((ROOT / name).read_text("utf-8")).findall(nodes.section)
        if not any(anchor in section["ids"] for section in sections):
            return f"{link} names no section"
    return None


def find_problems(address: str, metadata: PackageMetadata) -> list[str]:
    tag = f"v{metadata['Version']}"
    pages = f"{address}/blob/{tag}/"
    images = f"{address.replace('github.com', 'raw.githubusercontent.com')}/{tag}/"
    description = publish_doctree(metadata["Description"])
    urls = dict(entry.split(", ") for entry in metadata.get_all("Project-URL"))

    problems = [find_link_problem(urls[name], pages) for name in ("Documentation", "Changelog")]
    for link in description.findall(nodes.reference):
        target = link.get("refuri")
        if target and (target.startswith(address) or "://" not in target):  # Other sites need a network.
            problems.append(find_link_problem(target, pages))
    for image in description.findall(nodes.image):
        problems.append(find_link_problem(image["uri"], images))
    for words in re.findall(r"not\s+on\s+PyPI|checkout|\.ci/|pip install '?\.", description.astext()):
        problems.append(f"the description says {words!r}, which is for readers of the repository")
    return [problem for problem in problems if problem]


if __name__ == "__main__":
    (wheel,) = Path("dist").glob("*.whl")
    sys.exit("\n".join(find_problems(sys.argv[1], read_metadata(wheel))) or 0)
