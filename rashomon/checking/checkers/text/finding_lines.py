"""Splits a finding into the parts that the terminal, the HTML report and the JUnit file display.

The first line of `Finding.sentence` is the headline, and each further line is a detail. Findings that an earlier version
stored have a single line, and therefore no details.

The anomaly name of an invariant's finding is the invariant itself, such as "a replica votes once in a term". Shown as a label,
it would say the opposite of what happened. These findings are labeled `broken invariant`, and the last detail names the rule.
"""

from __future__ import annotations

from typing import NamedTuple

from rashomon.checking.checkers.run.invariants import ReportedViolations

_INVARIANT_LABEL = "broken invariant"  # the name that campaigns use for these findings in `expect`


class FindingLines(NamedTuple):
    """The text of a finding, split into a label, a headline and details."""

    checker: str
    label: str
    """The name of the anomaly, such as `stale read`. For every violated invariant, it is `broken invariant`."""
    headline: str
    """One sentence that says what went wrong."""
    details: tuple[str, ...]
    """The supporting facts with their times and values, one for each line of output."""

    @property
    def qualified_label(self) -> str:
        """The label with the name of the checker, such as `linearizable: stale read`. Invariants need no such prefix."""
        return self.label if is_invariant(self.checker) else f"{self.checker}: {self.label}"

    def has_headline(self, sentence: str) -> bool:
        """Return whether the finding's headline equals `sentence`, or equals the text after the first colon in `sentence`."""
        return any(is_same_sentence(self.headline, part) for part in (sentence, sentence.partition(": ")[2]))


def split_finding(checker: str, anomaly: str, sentence: str) -> FindingLines:
    """Split the text of a finding into its headline and its details."""
    headline, *details = sentence.split("\n")
    if is_invariant(checker) and anomaly not in "\n".join(details):
        details.append(f'This violates the invariant "{anomaly}".')
    label = _INVARIANT_LABEL if is_invariant(checker) else anomaly
    return FindingLines(checker, label, headline, tuple(filter(None, details)))


def describe_kind(checker: str, anomaly: str) -> str:
    """Name a kind of finding where there is no room for its text: `linearizable: stale read`, `violated invariant "..."`."""
    return f'violated invariant "{anomaly}"' if is_invariant(checker) else f"{checker}: {anomaly}"


def is_invariant(checker: str) -> bool:
    """Return whether the findings of this checker are violations of a protocol's internal invariants."""
    return checker == ReportedViolations.name


def is_same_sentence(first: str, second: str) -> bool:
    """Return whether two sentences are equal, apart from capitalization and a final period."""
    return first.rstrip(".").casefold() == second.rstrip(".").casefold()
