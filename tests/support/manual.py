"""The examples on the pages of the manual."""

from __future__ import annotations

import re

from tests.support import ROOT

DOCS = ROOT / "docs"


def example(page: str, title: str) -> str:
    """Return the code block with this title, such as `store.py`, from a page below `docs/`."""
    pattern = rf'^```\w+ title="{re.escape(title)}"\n(.*?)^```'
    blocks: list[str] = re.findall(pattern, (DOCS / page).read_text("utf-8"), re.DOTALL | re.MULTILINE)
    assert len(blocks) == 1, f"{page} has {len(blocks)} blocks with the title {title}"
    return blocks[0]
