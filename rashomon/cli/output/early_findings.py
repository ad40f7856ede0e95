"""Prints the findings of flows while their run continues, and remembers them so that no line is printed twice."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rich.console import Console
from rich.markup import escape

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.text.finding_lines import split_finding
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.flow_trials import FLOWS, FindingKey
from rashomon.cli.output.terminal import print_finding, print_indented
from rashomon.harness.mappings import only_keys


class EarlyFindings:
    """The findings that were printed during one run."""

    def __init__(self, out: Console) -> None:
        self._out = out
        self.sentence_by_key: dict[FindingKey, str] = {}

    def announce(self, key: FindingKey, sentence: str) -> None:
        self.sentence_by_key[key] = sentence
        lines = split_finding(FLOWS, key.anomaly, sentence)
        print_finding(self._out, f"[red]{escape(lines.label)}[/]", lines, "  ")

    def complete(self, checks: Sequence[CheckResult]) -> list[Finding]:
        """Print what has changed by the end of the run, and return the findings that need no further output."""
        if not self.sentence_by_key:
            return []
        from rashomon.flows.checkers.details import keyed_findings  # only flows have early findings

        final = dict(keyed_findings(checks))
        self.print_withdrawn(final)
        printed = only_keys(final, self.sentence_by_key)
        for key, finding in printed.items():
            if lines := self.additions(key, finding.sentence):
                heading = f"  more about `{key.hold or ' with '.join(key.pair)}`:"
                print_indented(self._out, escape("\n".join([heading, *lines])), "    ")
        return list(printed.values())

    def print_withdrawn(self, final: Collection[FindingKey]) -> None:
        """Name the printed findings that the complete run does not have."""
        for key, sentence in self.sentence_by_key.items():
            if key not in final:
                reason = "Later trials explained it, or merged it with another finding."
                print_indented(self._out, f"  [yellow]withdrawn[/]: {escape(first_line(sentence))} {reason}", "    ")

    def additions(self, key: FindingKey, sentence: str) -> list[str]:
        """Return the sentences that a printed finding has gained since. The rows of its table are indented."""
        printed = self.sentence_by_key[key].splitlines()
        return [line for line in sentence.splitlines()[1:] if line not in printed and not line.startswith(" ")]
