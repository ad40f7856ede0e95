"""Renders the HTML templates. Each page is a single file that contains its styles and scripts, and loads nothing else.

Histories can contain untrusted strings, so templates escape every value and make invisible characters visible. As a
second defense, each page's content security policy allows only its own script, and forbids loading any resource.
"""

from __future__ import annotations

import base64
import hashlib
import re
from functools import cache
from pathlib import Path
from typing import Any

from jinja2 import Environment, FileSystemLoader, StrictUndefined
from markupsafe import Markup, escape

from rashomon.checking.checkers.text.finding_lines import is_same_sentence
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.common.text import visible
from rashomon.harness.diagnosis.consistency import open_advice
from rashomon.harness.report import text
from rashomon.harness.report.operations import OUTCOME_NAMES

_HERE = Path(__file__).parent
_SCRIPTS = ("view.js", "canvas.js", "model.js", "plots.js", "timeline.js", "page.js", "navigation.js")
_CODE_SPAN = re.compile(r"`([^`]+)`")
_START_OF_BODY = re.compile(r'<body>\n?(<nav id="way-back".*?</nav>\n?)?', re.DOTALL)


def render(template: str, **values: Any) -> str:
    """Render a template with these values."""
    return environment().get_template(template).render(**values)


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


def style(*names: str) -> Markup:
    """Return the given style sheets, concatenated for a page's `<style>` element."""
    return Markup("\n".join(map(_static, names)))


def scripts(*names: str) -> Markup:
    """Return the given scripts, by default those of a report, in one function scope for a page's `<script>` element."""
    body = "\n".join(map(_static, names or _SCRIPTS))
    return Markup(f'\n(() => {{\n"use strict";\n{body}\n}})();\n')


def policy(script: str = "") -> str:
    """Return a content security policy that allows the given inline script and no other script."""
    allowed = "'none'"
    if script:
        allowed = f"'sha256-{base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()}'"
    return f"default-src 'none'; script-src {allowed}; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'"


@cache
def _static(name: str) -> str:
    return (_HERE / "static" / name).read_text("utf-8").strip()


@cache
def environment() -> Environment:
    """Return the environment of the templates."""
    environment = Environment(
        loader=FileSystemLoader(_HERE / "templates"),
        autoescape=True,
        undefined=StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        finalize=_finalize,
    )
    formats = [
        text.format_count,
        text.format_date,
        text.format_percent,
        text.format_seconds,
        text.format_time,
        text.format_value,
        text.plain_text,
        first_line,
        sentence,
    ]
    environment.filters.update({function.__name__: function for function in formats})
    environment.globals.update(
        outcome_names=OUTCOME_NAMES,
        format_duration=text.format_duration,
        is_same_sentence=is_same_sentence,
        open_advice=open_advice,
    )
    return environment


def sentence(text: str) -> Markup:
    """Return the HTML of a sentence, whose backticks enclose code."""
    return Markup(_CODE_SPAN.sub(r"<code>\1</code>", str(escape(visible(text)))))


def _finalize(value: Any) -> Any:
    return visible(value) if isinstance(value, str) and not isinstance(value, Markup) else value
