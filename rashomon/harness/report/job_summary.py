"""The Markdown summary of a command, for the page of a CI job."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.diagnosis.consistency import ConsistencyTable, open_advice
from rashomon.harness.report.markdown import literal, literal_block, markdown_table, prose

SUMMARY_FILE = "summary.md"
MAX_STEP_SUMMARY_BYTES = 1024 * 1024
"""GitHub discards the whole summary of a step if it is larger than this."""


class SummaryRow(NamedTuple):
    """A row of the summary's table."""

    cells: Sequence[str]
    as_expected: bool = True


class SectionPart(NamedTuple):
    """A labeled paragraph, which lines of code can follow."""

    label: str
    text: str
    code: Sequence[str] = ()

    def as_markdown(self) -> str:
        paragraph = f"**{self.label}:** {prose(self.text)}".rstrip()
        return f"{paragraph}\n\n{literal_block(self.code)}" if self.code else paragraph


class SummarySection(NamedTuple):
    """A finding or a failure, with the lines that explain and reproduce it. If it was expected, it is collapsed."""

    title: str
    lines: Sequence[str]
    as_expected: bool = False
    case: str = ""
    """The name of the case that the section is about. Empty if it concerns all cases."""
    parts: Sequence[SectionPart] = ()
    """The paragraphs that precede `lines`."""
    is_finding: bool = False
    """Whether it gets a separate test case in a JUnit file."""


@dataclass
class JobSummary:
    """The content of a summary. All strings are plain text, and are escaped when the summary is rendered."""

    title: str
    columns: Sequence[str] = ()
    rows: list[SummaryRow] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    sections: list[SummarySection] = field(default_factory=list)
    consistency: Sequence[ConsistencyTable] = ()
    lead: Sequence[str] = ()
    """The paragraphs below the consistency reports."""

    def as_markdown(self, outcome: str, max_bytes: int | None = None) -> str:
        """Render the summary, with `outcome` in its heading.

        To fit into `max_bytes`, rows and sections are left out, starting with those that are as expected. The result is
        empty if not even the heading fits.
        """
        limit = self._longest_list
        while True:
            text = self._render(outcome, limit)
            if max_bytes is None or len(text.encode()) <= max_bytes:
                return text
            if not limit:
                return ""
            limit //= 2

    @property
    def _longest_list(self) -> int:
        return max(len(self.rows), len(self.sections), len(self.notes), len(self.lead), len(self.consistency))

    def _render(self, outcome: str, limit: int) -> str:
        rows = self.rows if len(self.rows) <= limit else sorted(self.rows, key=lambda row: row.as_expected)[:limit]
        blocks = [f"## {literal(self.title)}: {outcome}"]
        for table in self.consistency[:limit]:
            blocks += _consistency_blocks(table, [text for own, text in open_advice(self.consistency) if own is table])
        blocks += map(prose, self.lead[:limit])
        if rows:
            blocks.append(markdown_table(self.columns, ([*map(literal, row.cells)] for row in rows)))
        if notes := self.notes[:limit]:
            blocks.append(_bullets(notes))
        for section in sorted(self.sections, key=lambda section: section.as_expected)[:limit]:
            code = [literal_block(section.lines)] if section.lines or not section.parts else []
            block = "\n\n".join([*(part.as_markdown() for part in section.parts), *code])
            if section.as_expected:
                block = _fold("Details", block)
            blocks += [f"### {prose(section.title)}", block]
        if self._longest_list > limit:
            blocks.append(f"This summary was shortened to fit the page. `{SUMMARY_FILE}` in the results is complete.")
        return "\n\n".join(blocks) + "\n"


def _consistency_blocks(table: ConsistencyTable, advice: Sequence[str]) -> list[str]:
    blocks = [f"**{literal(table.system)}:** {prose(table.answer)}"]
    if table.columns:
        rows = ([row.guarantee, *(cell.text for cell in row.cells)] for row in table.shown_rows)
        blocks.append(markdown_table(["Guarantee", *table.columns], ([*map(literal, row)] for row in rows)))
    blocks += filter(None, [prose(table.omitted), _bullets(advice)])
    if folded := [text for text in (*table.advice, *table.notes) if text not in advice]:
        blocks.append(_fold("What was not tested", _bullets(folded)))
    return blocks


def _bullets(sentences: Sequence[str]) -> str:
    return "\n".join(f"- {prose(sentence)}" for sentence in sentences)


def _fold(title: str, block: str) -> str:
    return f"<details><summary>{title}</summary>\n\n{block}\n\n</details>"


def append_to_job_page(summary: JobSummary, outcome: str) -> None:
    """Append the summary to the file that `$GITHUB_STEP_SUMMARY` names, if it is set. Raises `OSError`."""
    if name := os.environ.get("GITHUB_STEP_SUMMARY"):
        with Path(name).open("ab") as file:
            # Earlier commands of the same step count toward the limit, and their text may lack a final newline.
            used = os.fstat(file.fileno()).st_size
            separator = "\n\n" if used else ""
            if text := summary.as_markdown(outcome, MAX_STEP_SUMMARY_BYTES - used - len(separator)):
                file.write((separator + text).encode())
