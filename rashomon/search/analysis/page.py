"""Renders an analysis as one HTML file that loads nothing else."""

from __future__ import annotations

import os
import statistics
from collections.abc import Sequence
from contextvars import ContextVar
from functools import cache
from pathlib import Path
from typing import Any
from urllib.parse import quote

from jinja2 import ChoiceLoader, Environment, FileSystemLoader
from markupsafe import Markup

from rashomon.common.text import capitalize, counted, visible
from rashomon.harness.campaign.case_names import split_case
from rashomon.harness.report.render import environment, policy, sentence, style
from rashomon.search.analysis.analysis import Analysis, finding_labels
from rashomon.search.analysis.availability import READS, WRITES, ServiceGap, position_of
from rashomon.search.analysis.secrets import Secrets
from rashomon.search.analysis.sentences import circumstances, opening_paragraphs, title_of
from rashomon.search.real.saved_runs import find_run
from rashomon.search.real.state import SearchState

ANALYSIS_FILE = "report.html"
MAX_BYTES = 5_000_000
_MAX_LISTED_RUNS = 500
_HERE = Path(__file__).parent
_secrets: ContextVar[Secrets] = ContextVar("secrets")
"""The secrets of the page that is being rendered. Imported macros cannot see the values of a template."""


def analysis_script() -> Markup:
    return _static("analysis.js")


def is_analysis_of(page: str, state: SearchState) -> bool:
    """Return whether a stored page is complete, and has all runs of its search."""
    return f'data-runs="{state.run_count}"' in page and page.rstrip().endswith("</html>")


def analysis_page(analysis: Analysis) -> str:
    """Return the HTML. If it would be too large, the proofs of the milder findings are left out."""
    _secrets.set(analysis.secrets)
    template = _environment().get_template("analysis.html")
    anchors = {finding.summary.label: finding.anchor for finding in analysis.findings}

    def link_of(name: str) -> str | None:
        """Return the URL of a finding or of a run directory."""
        if name in anchors:
            return f"#{anchors[name]}"
        run = find_run(analysis.directory, name)
        return f"{quote(os.path.relpath(run, analysis.directory))}/report.html" if run else None

    values = {
        "policy": Markup(policy(analysis_script())),
        "script": analysis_script(),
        "style": style("base.css", "report.css", "proof.css", "diagram.css", "flows.css") + _static("analysis.css"),
        "analysis": analysis,
        "title": title_of(analysis),
        "paragraphs": opening_paragraphs(analysis),
        "anchors": anchors,
        "link_of": link_of,
        "listed_runs": analysis.summary.state.numbered_runs()[:_MAX_LISTED_RUNS],
        "operations": (WRITES, READS),
        "finding_labels": lambda run: finding_labels(run, analysis.summary.state),
    }
    proofs = len(analysis.findings)
    while True:
        page = template.render(values, max_proofs=proofs)
        if len(page.encode(errors="replace")) < MAX_BYTES or not proofs:
            return page
        proofs //= 2


def _hide(value: Any) -> Any:
    return visible(_secrets.get().hide(value)) if isinstance(value, str) and not isinstance(value, Markup) else value


@cache
def _environment() -> Environment:
    """Return an environment with the templates of a run's report, which hides secrets in every value that it prints."""
    base = environment()
    assert base.loader is not None
    overlay = base.overlay(loader=ChoiceLoader([FileSystemLoader(_HERE / "templates"), base.loader]), finalize=_hide)
    overlay.filters = {
        **base.filters,
        "sentence": lambda text: sentence(_hide(text)),
        "capitalized": capitalize,
        "short_time": _short_time,
    }
    overlay.globals = {
        **base.globals,
        "circumstances": circumstances,
        "counted": counted,
        "letter": lambda index: chr(ord("A") + index),
        "median_wait": _median_wait,
        "position_of": position_of,
        "split_case": split_case,
    }
    return overlay


def _median_wait(waits: Sequence[ServiceGap]) -> float:
    """Return a time that occurred. The mean of a short and a long wait would resemble neither."""
    return statistics.median_low(wait.seconds for wait in waits)


def _short_time(seconds: float) -> str:
    if seconds >= 1:
        return f"{seconds:.1f} s"
    return f"{seconds * 1000:.{1 if seconds < 0.01 else 0}f} ms"


def _static(name: str) -> Markup:
    return Markup((_HERE / "static" / name).read_text("utf-8"))
