"""The findings about data that is unreadable or missing, and about replicas that are silent, when `recovery_seconds` end."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from rashomon.checking.checkers.anomalies import RESURRECTED_KEY
from rashomon.checking.checkers.result import Finding, sort_findings
from rashomon.checking.checkers.run.conditions import (
    LOST_WRITE,
    NOT_RECOVERED,
    REPLICA_BEHIND,
    UNREADABLE_KEY,
    Conditions,
)
from rashomon.checking.checkers.run.replica_gap import ReplicaGap, diverged_replicas
from rashomon.checking.checkers.text.describe import DELETED_KEY_RETURNED, returned, seen, via, what, who
from rashomon.checking.history.events import RESPONSE, Event
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import TRANSACTION, HistoryOperation, grouped
from rashomon.checking.history.values import single_line
from rashomon.common.text import counted, join_names, list_names


def describe_keys(keys: Sequence[str]) -> str:
    return f"{'key' if len(keys) == 1 else 'keys'} {list_names([single_line(key) or '(none)' for key in keys])}"


def unreadable_key_finding(
    keys: Sequence[str],
    write: HistoryOperation,
    failures: Sequence[HistoryOperation],
    working: HistoryOperation,
    recovery_seconds: float,
) -> Finding:
    """Return the finding for `keys`, of which one has the acknowledged `write` and the last attempts `failures`.

    `working` is a later read of another key that succeeded.
    """
    error = next((failure.error for failure in failures if failure.type == "info"), failures[0].error)
    lines = [
        "Acknowledged data can no longer be read.",
        f"{_describe_write(write, write.key)} was acknowledged at {returned(write)}.",
        f"For {recovery_seconds:g} s after healing, no replica could read {describe_keys(keys)}: "
        f"{single_line(error or 'no reason given')}.",
        f"Other keys work: {who(working)}'s {working.f}{via(working)} succeeded at {returned(working)}.",
    ]
    return _finding(UNREADABLE_KEY, lines, write.key, [write, *failures, working])


def silent_replica_finding(
    replica: str, served: HistoryOperation | None, failure: HistoryOperation | None, waited_seconds: float
) -> Finding:
    """Return the finding for a replica that has not worked since the healing.

    `served` is its last success. `failure` is the last attempt, or None if the replica was only asked for its role.
    """
    symptom = "did not report its role" if failure is None else "served no operation"
    lines = [
        f"{replica} never served again.",
        f"Its last success was {who(served)}'s {served.f} at {returned(served)}."
        if served
        else "It had responded normally before.",
        f"For {waited_seconds:g} s after healing, it was running but {symptom}, while the cluster worked.",
    ]
    if failure is not None:
        lines.append(f"Its last {failure.f} ended with {single_line(failure.error or 'no reason given')}.")
    return _finding(NOT_RECOVERED, lines, "", list(filter(None, (served, failure))))


def missing_update_findings(
    updates: Sequence[ReplicaGap], recovery_seconds: float, history: Sequence[Event], leaders: Collection[str] = ()
) -> list[Finding]:
    """Return a finding for the missing writes and one for the resurrected keys, as far as there are any. Losses come first.

    `leaders` are the replicas that lead at the end of the run.
    """
    resurrections = [update for update in updates if update.is_resurrection]
    others = [update for update in updates if not update.is_resurrection]
    findings = [missing_update_finding(others, recovery_seconds, leaders)] if others else []
    if resurrections:
        findings.append(_resurrection_finding(resurrections, recovery_seconds, history))
    return sort_findings(findings)


def earliest_findings(
    updates: Sequence[ReplicaGap], recovery_seconds: float, history: Sequence[Event], leaders: Collection[str]
) -> list[Finding]:
    """Return the findings of each replica, with the earliest writes that it lacks. Any later fault may have caused a gap, so
    these proofs depend on all faults that the other gaps depend on.
    """
    ordered = sorted(updates, key=lambda gap: gap.write.call_ns)
    groups = grouped(ordered, lambda gap: (gap.read.replica, gap.holder is None)).values()
    return sort_findings(
        [finding for gaps in groups for finding in missing_update_findings(gaps, recovery_seconds, history, leaders)]
    )


def _resurrection_finding(updates: Sequence[ReplicaGap], recovery_seconds: float, history: Sequence[Event]) -> Finding:
    key, delete, read, _, (write, served), *_ = updates[0]
    keys = sorted({update.key for update in updates})
    responses = (event for event in history if RESPONSE in event and event["process"] == delete.process)
    quoted = [
        f", with the response {single_line(event[RESPONSE])}"
        for event in responses
        if event["time"] == delete.return_ns
    ]
    lines = [
        DELETED_KEY_RETURNED,
        f"{_describe_write(write, key)} was acknowledged at {returned(write)}.",
        f"{served.replica} returned {seen(served.result)} at {returned(served)}.",
        f"{what(delete)} was acknowledged at {returned(delete)}{''.join(quoted[:1])}.",
        f"{read.replica} returned {seen(read.result)} at {returned(read)}.",
        f"After {recovery_seconds:g} s without faults, the deleted {describe_keys(keys)} still existed.",
    ]
    return _finding(RESURRECTED_KEY, lines, key, [write, served, delete, read])


def missing_update_finding(
    updates: Sequence[ReplicaGap], recovery_seconds: float, leaders: Collection[str] = ()
) -> Finding:
    """Return the finding for writes that were still missing in the last round of final reads."""
    gap = next((update for update in updates if update.holder is None), updates[0])
    key, write, read, holder, earlier, served, is_reversal = gap
    keys = sorted({update.key for update in updates if update.read.replica == read.replica})
    noun = "changes" if write.f == DELETE else "writes"
    if holder is None:
        headline = "An acknowledged write was lost."
    elif len(rivals := [replica for replica in diverged_replicas(updates) if replica in leaders]) > 1:
        key_count = counted(len({update.key for update in updates}), "key")
        headline = f"{join_names(rivals)} still take writes as leaders, and disagree on {key_count}."
    else:
        headline = f"{read.replica} never caught up with the other replicas."
    lines = [
        headline,
        f"{_describe_write(write, key)} was acknowledged at {returned(write)}.",
        *(
            f"{shown.replica} returned {seen(_result(shown, key))} at {returned(shown)}."
            for shown in (holder, served, read)
            if shown is not None
        ),
        f"After {recovery_seconds:g} s without faults, {read.replica} still lacked {noun} to {describe_keys(keys)}.",
    ]
    proof = [write, read, holder or read]
    if is_reversal:
        lines.insert(
            -1, f"No conflict explains that, because {write.replica} had seen an earlier value before the write."
        )
        proof += [*earlier, served or read]
    return _finding(LOST_WRITE if holder is None else REPLICA_BEHIND, lines, key, proof)


def _describe_write(write: HistoryOperation, key: str) -> str:
    subject = f"{who(write)}'s transaction{via(write)}" if write.f == TRANSACTION else what(write)
    return f"{subject} on {single_line(key)}" if key else subject


def _result(read: HistoryOperation, key: str) -> object:
    return next(step[2] for step in read.result if step[1] == key) if read.f == TRANSACTION else read.result


def _finding(anomaly: str, lines: Sequence[str], key: str, proof: Sequence[HistoryOperation]) -> Finding:
    operations = [operation.as_json() for operation in sorted(set(proof), key=lambda operation: operation.index)]
    return Finding(Conditions.name, anomaly, "\n".join(lines), key or None, operations)
