"""The Markdown summary: users' text stays text, and the job page's size limit is respected."""

from __future__ import annotations

import html
import os
import re

import pytest
from markdown_it import MarkdownIt

from rashomon.harness.report.job_summary import (
    MAX_STEP_SUMMARY_BYTES,
    JobSummary,
    SummaryRow,
    SummarySection,
    append_to_job_page,
)
from rashomon.harness.report.markdown import prose

TEXTS = [
    "a | b",
    "`a` \\| ``b",
    "<img src=x> &amp;",
    "@octocat #1",
    "a\n# b",
    "**a** _b_ [c](d) $e$ :smile:",
    "```\nx\\",
    "www.a.org",
]


@pytest.mark.parametrize("text", TEXTS)
def test_text_is_shown_unchanged_and_as_code(text):
    summary = JobSummary(text, ("a", "b"), [SummaryRow((text, "end"))], sections=[SummarySection("title", [text])])
    page = MarkdownIt("commonmark").enable("table").render(summary.as_markdown("done"))
    shown = [html.unescape(code) for code in re.findall(r"<code[^>]*>([^<]*)</code>", page)]
    assert shown == [" ".join(text.split())] * 2 + [text + "\n"]
    assert page.count("<td>") == 2 and "<td>end</td>" in page


@pytest.mark.parametrize("text", [*TEXTS, "1. a", "- a", "---", "+ a", "> a", "`a`b`", "\\`a` `b", "http://a.org"])
def test_a_sentence_stays_text(text):
    page = MarkdownIt("commonmark").render(prose(text))
    assert set(re.findall(r"</?(\w+)", page)) <= {"p", "code"}
    assert not re.search(r"[@#$*]|www|:\S", re.sub(r"<code>.*?</code>|</?p>", "", page))
    shown = html.unescape(re.sub(r"</?\w+>", "", page))
    assert shown.replace("`", "").split() == text.replace("`", "").split()


def test_only_the_special_words_of_a_sentence_become_code():
    sentence = "not tested: add `consistency: eventual`, as after kill #1."
    assert prose(sentence) == "not tested: add `consistency: eventual`, as after kill `#1`."
    assert prose("files (a_b and c_d), f_g(), e_f,") == "files (`a_b` and `c_d`), `f_g()`, `e_f`,"


def test_the_tests_do_not_write_to_the_real_job_page():
    assert "GITHUB_STEP_SUMMARY" not in os.environ


@pytest.mark.slow
def test_a_long_summary_is_shortened_and_keeps_what_is_unexpected(tmp_path, monkeypatch):
    page = tmp_path / "page.md"
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(page))
    page.write_text("x" * (MAX_STEP_SUMMARY_BYTES - 2000))
    rows = [SummaryRow([f"Käse {number}"], as_expected=number != 499) for number in range(500)]
    summary = JobSummary("title", ["case"], rows, sections=[SummarySection("finding", ["proof"])])
    append_to_job_page(summary, "done")
    added = page.read_text("utf-8").lstrip("x")
    assert added.startswith("\n\n## title: done") and all(part in added for part in ("Käse 499", "proof", "shortened"))
    for _ in range(10):
        append_to_job_page(summary, "done")
    assert page.stat().st_size <= MAX_STEP_SUMMARY_BYTES
