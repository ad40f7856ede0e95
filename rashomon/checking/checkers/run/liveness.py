"""The `liveness` checker, which verifies that no replica crashed and that the cluster recovered after the faults.

Clients cannot distinguish a crashed replica from a slow one, so the harness monitors the replicas and records events::

    {"type": "info", "process": "harness", "f": "died", "value": "n1 crashed: exit code 5", "replicas": ["n1"]}
    {"type": "info", "process": "harness", "f": "stalled", "value": "no progress for 60 s with n1, n2, n3 connected",
     "replicas": ["n1", "n2", "n3"]}
    {"type": "info", "process": "harness", "f": "progress", "value": "<how soon the replicas responded>",
     "replicas": ["n1", "n2", "n3"]}

A crash or a stall is a violation, unless its event has a `doubt` field that says why the system may not be at fault.
For example, the SIGKILL may have come from outside, or the harness's own pings may have been slower than the clients'
timeout. The verdict is then `unknown`. It is also `unknown` if an earlier fault destroyed a replica's data.

There are five more kinds of events:

- `silent` lists replicas that served no operation after healing. They appear in the statistic `silent_replicas`. The
  condition `SERVES_AGAIN` decides whether that affects the verdict.
- `unread` means that no final read was sent or succeeded. It makes the verdict `unknown`.
- `script failed` means that the system's `recover` or `ready` script did not succeed. Limits are then not checked.
- `stall in logs` is recorded after a stall, and summarizes what the replicas' logs say about it. It can also have a
  `doubt`.
- `real time` says whether a run in real time confirmed the crashes or the stall of servers in virtual time. `about` is
  `died` or `stalled`. If the event has a `doubt`, it applies to all those events.

Simulated runs are stricter than real runs. They also require the cluster to make progress when only a majority of the
replicas is free of faults.

Such a stall is no violation if the protocol, by design, needs one of the missing replicas. The result then gives the
reason, and the cluster still has to recover when they return. This applies to `quorum` with a quorum larger than a
majority, and to `partitioned` if a group has lost its majority or, with `groups: primary-backup`, every member of its
latest view.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Finding, ReplicaExit
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import (
    NEMESIS,
    Event,
    harness_event,
    non_client_events,
    recorded_by_harness,
)
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import capitalize

DIED = "died"
STALLED = "stalled"
STALL_IN_LOGS = "stall in logs"
REAL_TIME = "real time"
PROGRESS = "progress"
SILENT = "silent"
UNREAD = "unread"
SCRIPT_FAILED = "script failed"
CRASHED = "replica crashed"
NO_PROGRESS = "no progress"
_LAST_EVENTS = 1000
_AFTER_WIPE = "a replica had lost its data earlier, which few systems promise to survive"


class Liveness(Checker):
    """Checks that no replica exited unexpectedly, and that the cluster served requests again after the faults were
    healed.

    If a crash or a stall may have an outside cause, such as an overloaded machine or an earlier wipe of a replica's
    data, the verdict is `unknown`.
    """

    name = "liveness"
    question = "Did every replica keep running, and did the cluster respond again after the faults?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        findings = list[Finding]()
        doubts = list[str]()
        progress = list[str]()
        wiped = False
        statistics: dict[str, Any] = {}
        events = _with_logs(history)
        unconfirmed = {str(event.get("about")): event.get("doubt") for event in events if event.get("f") == REAL_TIME}
        for event in events:
            f = event.get("f")
            if event.get("process") == NEMESIS:
                wiped = wiped or destroys_data(event)
            elif f in (DIED, STALLED):
                doubt = event.get("doubt") or unconfirmed.get(f) or (_AFTER_WIPE if wiped else None)
                if doubt is None:
                    findings.append(_finding(event))
                else:
                    doubts.append(f"{event['value']}, but the system may not be at fault: {doubt}")
            elif f == PROGRESS:
                progress.append(str(event["value"]))
            elif f == UNREAD:
                doubts.append(str(event["value"]))
            elif f == SILENT:
                statistics["silent_replicas"] = list(event["replicas"])
        if findings:
            return CheckResult(self.name, "violation", first_line(findings[0].sentence), findings, statistics)
        if doubts:
            return self._unknown("; ".join(doubts), statistics)
        sentence = progress[0] if progress else "no replica crashed, but the run ended before recovery was tested"
        if statistics:
            sentence += f"; {', '.join(statistics['silent_replicas'])} served no operation after healing"
        return CheckResult(self.name, "valid", sentence, statistics=statistics)


def destroys_data(event: Event) -> bool:
    """Return whether an event is the injection of a fault such as `wipe` or `corrupt`."""
    is_injection = (event.get("process"), event.get("f")) == (NEMESIS, "inject")
    return is_injection and recorded_fault_traits(str(event.get("fault"))).loses_data


def silent_replicas(history: Sequence[Event]) -> list[str]:
    """Return the replicas that served no operation after healing. A run records this near the end of its history."""
    return next((list(event["replicas"]) for event in recorded_by_harness(history[-_LAST_EVENTS:], SILENT)), [])


def _with_logs(history: Sequence[Event]) -> list[Event]:
    """Return the nemesis and harness events, with the information from the replicas' logs merged into each stall event."""
    events = list(non_client_events(history))
    for logs in [event for event in events if event.get("f") == STALL_IN_LOGS]:
        events = [
            {**event, "value": f"{event['value']}; {logs['value']}", "doubt": event.get("doubt") or logs.get("doubt")}
            if event.get("f") == STALLED
            else event
            for event in events
        ]
    return events


def observation(f: str, text: str, replicas: Sequence[str] = (), doubt: str | None = None) -> Event:
    """Return a history event that records an observation about replicas, such as a crash or a stall."""
    event = harness_event(f, text, replicas=list(replicas))
    return event if doubt is None else {**event, "doubt": doubt}


def _finding(event: Event) -> Finding:
    text = str(event["value"])
    time = int(event["time"])
    detail = text.removesuffix(".")
    if event["f"] == DIED:
        replicas = " and ".join(event.get("replicas") or ["A replica"])
        sentence = f"{replicas} crashed.\nAt {time / 1e9:.3f} s, {detail}."
        return Finding(
            Liveness.name, CRASHED, sentence, prefix_end=time, replica_exit=ReplicaExit.parse(replicas, text)
        )
    sentence = f"The cluster stopped making progress.\n{capitalize(detail)}."
    return Finding(Liveness.name, NO_PROGRESS, sentence, prefix_end=time)
