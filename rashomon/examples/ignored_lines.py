"""Decides which lines of a command's output say nothing about the outcome. No rule depends on a word.

A line looks like a log if different operations all print it, and each of its numbers varies between successes. Any constant
number may be a status. The absence of a line may also report a failure, which only the later experiments can show.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import NamedTuple

from rashomon.examples.forms import LearnedOperation, StoreForms, is_listed
from rashomon.harness.history.response_forms import without_numbers
from rashomon.harness.history.response_patterns import ID, REPLY, WILDCARD
from rashomon.harness.systems.http.observed import ObservedResponse


class UsualResponses(NamedTuple):
    """The responses of a healthy cluster."""

    acknowledgment: ObservedResponse
    value: ObservedResponse
    missing: ObservedResponse


class _Absence(NamedTuple):
    """A response to the operation `f` that lacks an ignored line."""

    f: str
    response: ObservedResponse
    line: str


class IgnoredLines:
    def __init__(self, forms: StoreForms, outcome_lines: Collection[str]) -> None:
        """The `outcome_lines` are never ignored."""
        self._forms = forms
        self._outcome_lines = outcome_lines
        self._expected_by_function: dict[str, list[str]] = {}
        self._absences: list[_Absence] = []

    @property
    def has_chosen(self) -> bool:
        return any(self._expected_by_function.values())

    def forms_in(self, response: ObservedResponse) -> list[str]:
        """Return the distinct forms of the lines in a response. A line that has only wildcards could also be a value."""
        texts = [text for text in self._forms.of(response).like.values() if isinstance(text, str)]
        lines = (line.strip() for text in texts for line in text.split("\n"))
        return list(dict.fromkeys(line for line in lines if any(map(str.isalpha, WILDCARD.sub("", line)))))

    def choose(self, usual: UsualResponses, lacks_prompt: bool, ports: Collection[int]) -> list[str]:
        """Return the patterns of the lines to ignore. The forms must already know which numbers vary.

        In a session without a prompt, the first other line ends a response. All lines of an acknowledgment but the last are
        therefore ignored there, with their constant numbers, apart from the `ports` of the replicas.
        """
        lines = self.forms_in(usual.acknowledgment)
        common = [line for line in lines if line in self.forms_in(usual.value) and line in self.forms_in(usual.missing)]
        ignored = [line for line in common if line == without_numbers(line) and line not in self._outcome_lines]
        if ignored == lines:
            ignored = ignored[:-1]  # it may be the acknowledgment, which a failure lacks
        if lacks_prompt and usual.acknowledgment.status == REPLY:
            progress = [line for line in lines if line not in ignored][:-1]
            ignored += [line for line in progress if line not in self._outcome_lines]
        any_port = re.compile("|".join(rf"\b{port}\b" for port in ports))
        pattern_by_line = {line: any_port.sub(ID, line) for line in ignored}
        patterns = [pattern for pattern in pattern_by_line.values() if pattern not in self._outcome_lines]
        of_reads = [pattern_by_line[line] for line in common if pattern_by_line.get(line) in patterns]
        self._expected_by_function = {"write": patterns, "read": of_reads, "delete": of_reads, "cas": of_reads}
        return patterns

    def note(self, f: str, response: ObservedResponse, printed: Collection[str]) -> None:
        """Note a later response, and the patterns that have removed a line from it."""
        expected = self._expected_by_function.get(f, ())
        self._absences += [_Absence(f, response, line) for line in expected if line not in printed]

    def with_outcome(self, operations: Mapping[str, LearnedOperation]) -> list[str]:
        """Return the ignored lines that some response has lacked, although its remaining lines are those of a result."""

        lines = (
            line
            for f, response, line in self._absences
            if f in operations and is_listed(response, operations[f].results)
        )
        return list(dict.fromkeys(lines))
