"""The `assertions` checker, which reports the outcomes of the assertions in a system description.

A run records the last attempt of each assertion in its history::

    {"type": "info", "process": "harness", "f": "assertion", "assertion": "<name>", "verdict": "violation", "value": "<why>"}
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding, Verdict
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import HARNESS, Event, recorded_by_harness
from rashomon.common.text import counted

FAILED_ASSERTION = "failed assertion"
_ASSERTION = "assertion"


class Assertions(Checker):
    """Checks that each assertion of the system description held after the recovery.

    If a command could not run, or the run ended before its assertions, the verdict is `unknown`.
    """

    name = "assertions"
    question = "Did the commands under `assertions` in the system description confirm the system's state?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        if not options.assertions:
            return self._unknown("the system has no `assertions`: add some, or remove this checker")
        recorded = {event.get(_ASSERTION): event for event in recorded_by_harness(history, _ASSERTION)}
        findings = list[Finding]()
        doubts = list[str]()
        for name in options.assertions:
            if (event := recorded.get(name)) is None:
                doubts.append(f'the run ended before the assertion "{name}" was checked')
            elif event.get("verdict") == "violation":
                text = str(event.get("value"))
                time = event["time"]
                findings.append(Finding(self.name, FAILED_ASSERTION, text, prefix_end=time, assertion=name))
            elif event.get("verdict") != "valid":
                doubts.append(str(event.get("value")))
        if findings:
            return CheckResult(self.name, "violation", first_line(findings[0].sentence), findings)
        if doubts:
            return self._unknown(doubts[0])
        return CheckResult(
            self.name, "valid", f"{counted(len(options.assertions), 'assertion')} held after the recovery"
        )


def failed_assertions(history: Sequence[Event]) -> list[str]:
    """Return the names of the assertions that failed in a run."""
    events = recorded_by_harness(history, _ASSERTION)
    return [event[_ASSERTION] for event in events if event.get("verdict") == "violation"]


def assertion_event(name: str, verdict: Verdict, text: str) -> Event:
    """Return the history event that records the outcome of an assertion."""
    return {"type": "info", "process": HARNESS, "f": _ASSERTION, _ASSERTION: name, "verdict": verdict, "value": text}
