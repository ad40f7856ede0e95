"""The checker `invariants` for simulated runs. It reports what the simulation itself has found out.

After every step of a replica the simulation checks the invariants of the protocol (see
`rashomon.harness.invariants.observations`), and often finds a violation long before a client sees its consequences. It
writes the results into the history::

    {"type": "info", "process": "harness", "f": "broken", "value": "slot 7: n1 holds ... and n3 holds ...",
     "invariant": "a slot holds one decree", "replicas": ["n1", "n3"]}
    {"type": "info", "process": "harness", "f": "invariants", "value": "no invariant of multi-paxos was broken"}

On local processes each replica writes what it does, if the campaign names the checker `invariants`, and that is judged after
the run. In containers the verdict is `unknown`.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.harness.checkers.checker import Checker, CheckOptions
from rashomon.harness.checkers.result import CheckResult, Finding
from rashomon.harness.history.events import HARNESS, Event

BROKEN_INVARIANT = "broken"
INVARIANTS_KEPT = "invariants"
SIMULATION_CHECKERS = ("invariants", "liveness")
"""The checkers of every simulated run, besides those of its workload."""


class ReportedViolations(Checker):
    name = "invariants"
    question = (
        "Did every replica keep the invariants of its protocol at every step (simulated runs and local processes)?"
    )

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        findings = [
            Finding(self.name, str(event["invariant"]), f"{_time(event)}: {event['value']}.", prefix_end=_when(event))
            for event in _reports(history, BROKEN_INVARIANT)
        ]
        if findings:
            invariants = "one invariant was broken" if len(findings) == 1 else f"{len(findings)} invariants were broken"
            return CheckResult(self.name, "violation", f"{invariants}: {findings[0].anomaly}", findings)
        if kept := _reports(history, INVARIANTS_KEPT):
            return CheckResult(self.name, "valid", str(kept[-1]["value"]))
        sentence = "only a simulated run or one on local processes decides this, at its end: let it finish"
        return CheckResult(self.name, "unknown", sentence)


Invariants = ReportedViolations
"""The name under which campaigns and stored runs may refer to this checker by path."""


def _time(event: Event) -> str:
    """The time as the beginning of a sentence. While the cluster is being set up the clock of the history stands still."""
    return "Before the run began" if event.get("early") else f"At {_when(event) / 1e9:.3f} s"


def _when(event: Event) -> int:
    """When it happened: on real replicas that is found out later, and written at the end of the history."""
    return int(event["at"] if "at" in event else event["time"])


def _reports(history: Sequence[Event], f: str) -> list[Event]:
    return [event for event in history if event.get("process") == HARNESS and event.get("f") == f]
