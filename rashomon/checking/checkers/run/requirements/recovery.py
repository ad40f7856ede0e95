"""Checks the limit `all_replicas_recover`.

After healing, `engine.replica_recovery` waits for every replica and records the replicas that did not recover::

    {"type": "info", "process": "harness", "f": "replicas awaited", "value": "n3 did not respond normally within 60 s",
     "replicas": ["n3"], "since": 20412000000, "awaited": ["n1", "n2", "n3"], "disk_errors": ["n2"]}

A normal response is a success, a redirect to the leader, or the error that standbys returned before the first fault. A standby
can respond although its replication has ended, so the verdict is `unknown` if it has had disk errors and has not restarted.

`disk_errors` lists the replicas that have received disk errors since their last start. Only local clusters record it,
and only real clusters record `awaited`.
"""

from __future__ import annotations

from collections.abc import Sequence

from rashomon.checking.checkers.run.calls import ClientCall, read_calls
from rashomon.checking.checkers.run.conditions import NOT_RECOVERED
from rashomon.checking.checkers.run.downtime import describe_fault
from rashomon.checking.checkers.run.requirements.assessment import (
    CLIENT_BUG,
    Assessment,
    ObservedRun,
    most_common_error,
)
from rashomon.checking.checkers.text.describe import seconds
from rashomon.checking.history.events import Event

REPLICAS_AWAITED = "replicas awaited"


def assess_recovery(run: ObservedRun) -> Assessment:
    """Check that every replica responded normally after all faults were healed."""
    event = next((event for event in run.harness_events if event.get("f") == REPLICAS_AWAITED), None)
    if not run.faults:
        return Assessment("unknown", run.no_fault)
    if event is None:
        return Assessment("unknown", "the run has no final reads, because it is a scenario, ended early, or stalled")
    replicas = list(event["replicas"])
    since = int(event["since"])
    time = int(event["time"])
    calls = list(read_calls(run.history, run.options, with_final_reads=True))
    if not replicas:
        return _assess_responding(run, calls, event)
    failures = [call for call in calls if call.replica in replicas and since <= call.ended <= time and call.error]
    if any(call.hit_client_bug for call in failures):
        return Assessment("unknown", f"{event['value']}, but {CLIENT_BUG}")
    if doubt := event.get("doubt") or _doubt(run, since, time):
        return Assessment("unknown", f"{event['value']}, but {doubt}")
    hits = [fault for fault in run.faults if not fault.replicas.isdisjoint(replicas)]
    lines = [
        f"{' and '.join(replicas)} did not recover after the faults were healed.",
        f"The last fault there was {describe_fault(hits[-1])} at {seconds(hits[-1].began)}." if hits else "",
        f"From {seconds(since)} on, {event['value']}.",
        most_common_error(failures),
    ]
    return run.violation(NOT_RECOVERED, lines, failures[-1:], time, None)


def _assess_responding(run: ObservedRun, calls: Sequence[ClientCall], event: Event) -> Assessment:
    """Assess a run in which every replica responded. A standby may respond although its replication has ended."""
    last_served = {call.replica: call.called for call in calls if call.succeeded}

    def has_served(replica: str) -> bool:
        healed_at = max((fault.ended or 0 for fault in run.faults if replica in fault.replicas), default=0)
        return last_served.get(replica, -1) >= healed_at

    if doubtful := [replica for replica in event.get("disk_errors", ()) if not has_served(replica)]:
        return Assessment(
            "unknown",
            f"{_only_responding(doubtful)}. A standby can stop replicating at a disk error and still respond: after the "
            f"disk fault, kill the leader so that a standby has to take over, or kill {' and '.join(doubtful)} to test "
            "a restart",
        )
    if "awaited" not in event:
        return Assessment("valid", "all replicas respond again")
    standbys = [replica for replica in event["awaited"] if not has_served(replica)]
    return Assessment("valid", _only_responding(standbys) if standbys else "all replicas recovered")


def _only_responding(replicas: Sequence[str]) -> str:
    verb = "responds" if len(replicas) == 1 else "respond"
    return f"{' and '.join(replicas)} {verb}, but served no operation after the faults"


def _doubt(run: ObservedRun, since: int, time: int) -> str | None:
    """Return why the replicas may be healthy although they did not respond normally, or None."""
    if run.delays.follows_freeze(since, time) or 2 * run.delays.within(since, time) > time - since:
        return run.delays.doubt(since, time)
    early = [call for call in run.calls if call.ended < run.injections[0].begun_at]
    if run.leader_role is None and {call.replica for call in early} > {
        call.replica for call in early if call.succeeded
    }:
        return "some replicas served nothing before the faults either: if they are standbys, add a `leader_role`"
    return None
