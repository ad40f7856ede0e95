"""Tells the user if a finding may come from a request that the system could not recognize as a repetition."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.history.events import RESENT_WITHOUT_ID, Event


def with_resent_requests(result: CheckResult, history: Sequence[Event]) -> CheckResult:
    """Add a line to each finding about a key for which a change was sent again without a request ID."""
    resent = [event for event in history if event.get(RESENT_WITHOUT_ID)] if result.findings else []

    def explained(finding: Finding) -> Finding:
        function = next((event["f"] for event in resent if finding.key in (None, event["key"])), None)
        if function is None:
            return finding
        line = (
            f"A `{function}` request was sent again (`resend`), but the description sends no `{{request_id}}` with it, so "
            "the system could not recognize the repetition."
        )
        return replace(finding, sentence=f"{finding.sentence}\n{line}")

    return replace(result, findings=list(map(explained, result.findings))) if resent else result
