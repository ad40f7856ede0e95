"""Adds the links that lead from a report back to its campaign and to the home page."""

from __future__ import annotations

import re
from pathlib import Path

from rashomon.harness.report.render import render

_START_OF_BODY = re.compile(r'<body>\n?(<nav id="way-back".*?</nav>\n?)?', re.DOTALL)


def with_navigation(page: str, navigation: str) -> str:
    """Put a `<nav id="way-back">` element at the top of a page, replacing the element that the page had."""
    return _START_OF_BODY.sub(lambda _: f"<body>\n{navigation}\n", page, count=1)


def with_campaign_link(page: str, directory: Path) -> str:
    """Add a link to the campaign's `index.html` to the report of a run directory, if that page exists.

    The link is hidden at first. `navigation.js` shows it unless the report was copied or moved out of the campaign.
    """
    directory = directory.resolve()
    if not (directory.parent / "index.html").is_file():
        return page
    return with_navigation(page, render("campaign_link.html", campaign=directory.parent.name, run=directory.name))
