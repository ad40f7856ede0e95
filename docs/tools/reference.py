"""Generates the reference pages of the manual from the code.

    python -m docs.tools.reference

Each Jinja template in docs/tools/templates/ becomes the page of the same name in docs/reference/. A template holds the
hand-written text of its page. Keys, options, defaults and descriptions come from the code, and a test fails if a page is
out of date.
"""

from __future__ import annotations

import re
from pathlib import Path
from pkgutil import resolve_name

import jinja2

from docs.tools import commands, fault_support, markdown, parts, python_api
from rashomon.common.files import write_atomically

TEMPLATES = Path(__file__).with_name("templates")
REFERENCE = TEMPLATES.parents[1] / "reference"

_BLANK_LINES = re.compile(r"(?P<code>^```.*?^```$)|\n{3,}", re.DOTALL | re.MULTILINE)
_NOTICE = "<!-- Generated from the code and docs/tools/templates/{name}. Run `make reference` after changing them. -->"


def pages() -> dict[Path, str]:
    """Return the text of each generated page, by its path."""
    environment = jinja2.Environment(loader=jinja2.FileSystemLoader(TEMPLATES), undefined=jinja2.StrictUndefined)
    environment.globals.update(
        commands=commands,
        fault_support=fault_support,
        markdown=markdown,
        parts=parts,
        python_api=python_api,
        code=lambda path: resolve_name(f"rashomon.{path}"),
    )
    texts = {}
    for name in environment.list_templates(["md"]):
        text = _BLANK_LINES.sub(lambda match: match["code"] or "\n\n", environment.get_template(name).render()).strip()
        title, _, body = text.partition("\n")  # MkDocs finds the title only in the first line
        texts[REFERENCE / name] = f"{title}\n\n{_NOTICE.format(name=name)}\n{body}\n"
    return texts


if __name__ == "__main__":
    for path, page in pages().items():
        write_atomically(path, page)
