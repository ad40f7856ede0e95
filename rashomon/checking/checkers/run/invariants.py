"""The `invariants` checker, which reports the invariant violations that were recorded during a run.

The simulator checks the protocol's invariants after every step of a replica, and records the results in the history::

    {"type": "info", "process": "harness", "f": "broken", "value": "<what went wrong, followed by detail lines>",
     "invariant": "a slot holds one decree", "replicas": ["n1", "n3"]}
    {"type": "info", "process": "harness", "f": "invariants", "value": "<a summary, if all invariants held>"}

In a cluster of local processes, each replica logs its actions if the campaign enables this checker, and the logs are
checked after the run.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import Event, recorded_by_harness

BROKEN_INVARIANT = "broken"
INVARIANTS_KEPT = "invariants"
SIMULATION_CHECKERS = ("invariants", "liveness")
"""The checkers that every simulated run uses in addition to the checkers of its workload."""


class ReportedViolations(Checker):
    """Reports violations of the protocol's internal invariants, such as two leaders in one term.

    Invariants often reveal a bug long before a client sees a wrong result. They are checked in simulated runs and on
    local processes. In containers, the verdict is `unknown`.
    """

    name = "invariants"
    question = "Did the protocol's internal invariants hold at every step (simulated runs and local processes only)?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        findings = [
            Finding(self.name, str(event["invariant"]), _describe(event), prefix_end=_time_ns(event))
            for event in recorded_by_harness(history, BROKEN_INVARIANT)
        ]
        if findings:
            count = "one invariant was violated" if len(findings) == 1 else f"{len(findings)} invariants were violated"
            return CheckResult(self.name, "violation", f"{count}: {first_line(findings[0].sentence)}", findings)
        if kept := list(recorded_by_harness(history, INVARIANTS_KEPT)):
            return CheckResult(self.name, "valid", str(kept[-1]["value"]))
        return self._unknown(
            "invariants are checked only in runs that are simulated or use local processes, and that run to the end"
        )


def _describe(event: Event) -> str:
    """Return the text of an invariant violation, with its time on an additional line.

    The clock of the history does not advance while the cluster is being set up, so a violation in that phase has no time.
    """
    when = "before the run began" if event.get("early") else f"at {_time_ns(event) / 1e9:.3f} s"
    return f"{str(event['value']).removesuffix('.')}.\nThe violation was detected {when}."


def _time_ns(event: Event) -> int:
    """Return when a violation occurred. In a real cluster, its event is recorded later, at the end of the history."""
    return int(event["at"] if "at" in event else event["time"])
