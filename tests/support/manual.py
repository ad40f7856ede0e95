"""The examples on the pages of the manual."""

from __future__ import annotations

import re

from docs.tools.examples import CODE_BLOCK
from tests.support import ROOT

DOCS = ROOT / "docs"
STORE_PROGRAM = (ROOT / "tests/support/memory_store.py").read_text("utf-8")
"""A service for the examples that test the reader's own `store.py`."""
STORE_DESCRIPTION = """\
run: exec python3 $HERE/store.py $ME $REPLICAS
http:
  port: 8000
  operations:
    read: {request: "GET /kv/{key}", result: ""}
    write: {request: "PUT /kv/{key}", body: "{value}"}
"""
"""A description of `STORE_PROGRAM`, saved as `store.py`."""


def example(page: str, title: str) -> str:
    """Return the code block with this title, such as `store.py`, from a page below `docs/`."""
    text = (DOCS / page).read_text("utf-8")
    blocks = [block["text"] for block in CODE_BLOCK.finditer(text) if block["title"] == title]
    assert len(blocks) == 1, f"{page} has {len(blocks)} blocks with the title {title}"
    return blocks[0]


def without_docker(commands: str) -> str:
    """Replace each command with the alternative that its comment gives for a machine without Docker."""
    return re.sub(r"(?m)^.*# without Docker: ", "", commands)
