"""The ordered list of rules for the cause of a finding. The first rule that finds a cause decides.

A rule reads one of two kinds of evidence. `WritePath` is the path of the missed value through the recorded traffic, and its
rules are in `explanation/path_rules.py`. `TimedProof` is the finding's operations on the timeline of roles and faults. The
timeline shows less, so it is consulted only if the value could not be followed.

A fault that was merely active is no cause. A rule must show that a replica could not have had the write, or that the
leadership changed between the checker's own write and read. No rule may name a cause that the reads or the replicas' files
contradict.

For maintainers: to add a cause, write its rule, and insert it into `RULES`. Every output then shows it. Do not rename
a rule, because saved findings name their causes by it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from rashomon.checking.checkers.guarantees import DELETES_KEPT, LOSSES, MISSING_WRITE, guarantee_of
from rashomon.checking.checkers.result import Finding
from rashomon.checking.history.formats.jepsen import is_transaction
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import HistoryOperation
from rashomon.harness.diagnosis.explanation import path_rules
from rashomon.harness.diagnosis.explanation.path_cause import ALLOW_LAG, FoundCause, first_cause
from rashomon.harness.diagnosis.explanation.write_path import WritePath
from rashomon.harness.diagnosis.timeline import Takeover, Timeline


def is_lasting(finding: Finding) -> bool:
    """Return whether a finding says that a change is gone, and not only that a read has missed it."""
    return finding.anomaly in (*LOSSES, MISSING_WRITE) or guarantee_of(finding.anomaly) == DELETES_KEPT


@dataclass
class TimedProof:
    """The operations of a finding, on the timeline of its run."""

    finding: Finding
    timeline: Timeline
    reads_of_write: Callable[[], Sequence[HistoryOperation]]
    """Returns the operations of the whole history that showed the missed write."""

    def __post_init__(self) -> None:
        omission = self.finding.omission
        operation_by_index = {operation.get("index"): operation for operation in self.finding.operations}
        self.write: Mapping[str, Any] = {}
        self.read: Mapping[str, Any] = {}
        if omission and omission.update is not None and {omission.update, omission.read} <= operation_by_index.keys():
            self.write = operation_by_index[omission.update]
            self.read = operation_by_index[omission.read]
        self.writer: str = self.write.get("replica") or ""
        self.reader: str = self.read.get("replica") or ""
        self.change, self.pronoun = ("delete", "the delete") if self.write.get("f") == DELETE else ("write", "it")
        self.acknowledged_ns: int | None = self.write.get("return") if self.write.get("type") == "ok" else None

    def takeovers(self, since_ns: int | None) -> list[Takeover]:
        """Return the takeovers by other replicas than the writer, between a time and the end of the read."""
        if since_ns is None:
            return []
        until_ns = self.read.get("return") or 0
        takeovers = self.timeline.takeovers(since_ns, until_ns)
        return [item for item in takeovers if item.replica != self.writer and item.noticed_ns <= until_ns]

    def has_stored_write(self, replica: str) -> bool:
        """Return whether the files of a replica contradict the claim that it lacked the write."""
        last_ns = math.inf if is_lasting(self.finding) else self.read["call"]
        return self.timeline.has_stored(replica, self.write["index"], last_ns)

    def successor(self) -> str | None:
        """Return the replica that took over after the write, led at the read, and never showed the write as the leader."""
        if self.acknowledged_ns is None or not (takeovers := self.takeovers(self.acknowledged_ns)):
            return None
        replica, since_ns = takeovers[-1]
        if not self.timeline.has_replaced_leader(replica, self.acknowledged_ns, self.read["return"]):
            return None
        has_shown = any(read.replica == replica and read.call_ns >= since_ns for read in self.reads_of_write())
        return None if has_shown or self.has_stored_write(replica) else replica

    def promoted_replica(self) -> str | None:
        """Return the replica that was promoted in place of the writer of a lost write, and never showed that write."""
        if not is_lasting(self.finding) or self.acknowledged_ns is None:
            return None
        for old_primary, new_primary, began_ns, completed_ns in self.timeline.promotions:
            if old_primary == self.writer and self.acknowledged_ns <= completed_ns:
                has_shown = any(read.replica == new_primary for read in self.reads_of_write())
                has_restarted = self.timeline.restart(old_primary, self.acknowledged_ns, began_ns)
                return None if has_shown or has_restarted or self.has_stored_write(new_primary) else new_primary
        return None


def _promoted_without(proof: TimedProof) -> FoundCause | None:
    # n1: write 1   (n1 is fenced, and n2 is promoted)   final read -> null
    if (promoted := proof.promoted_replica()) is None:
        return None
    return FoundCause(f"{promoted} was promoted without {proof.pronoun}", replicas=(proof.writer, promoted))


def _took_over(proof: TimedProof) -> FoundCause | None:
    # n1: write 1   (n2 takes over)   final read -> null
    if not is_lasting(proof.finding) or (successor := proof.successor()) is None:
        return None
    return FoundCause(f"{successor} took over without {proof.pronoun}", replicas=(proof.writer, successor))


def _acknowledged_while_cut_off(proof: TimedProof) -> FoundCause | None:
    # (n1 is cut off)   n1: write 1   n2: read -> null   (the partition ends)
    # A read after the partition needs a takeover. Without one, n1 may simply have dropped the write.
    if proof.acknowledged_ns is None or proof.finding.checker in ALLOW_LAG:
        return None
    outage = proof.timeline.outage(proof.writer, proof.write["call"], proof.acknowledged_ns)
    if outage is None or proof.acknowledged_ns > proof.read["call"]:
        return None
    is_out_of_reach = proof.reader in outage.unreachable and proof.read["call"] <= outage.ended_ns
    if not (is_out_of_reach or proof.takeovers(outage.began_ns)):
        return None
    phrase = f"{proof.writer} acknowledged the {proof.change} while it {outage.phrase}"
    return FoundCause(phrase, replicas=(proof.writer, proof.reader))


def _reader_cut_off(proof: TimedProof) -> FoundCause | None:
    # (n2 is cut off)   n1: write 1   n2: read -> null   (the partition ends)
    # That does not explain a loss, because n1 could still have the write.
    if not proof.write or is_lasting(proof.finding):
        return None
    outage = proof.timeline.outage(proof.reader, proof.write["call"], proof.read["call"])
    if outage is None or proof.writer not in outage.unreachable or proof.has_stored_write(proof.reader):
        return None
    return FoundCause(f"{proof.reader} {outage.phrase}", replicas=(proof.writer, proof.reader))


def _rival_leaders(proof: TimedProof) -> FoundCause | None:
    # (n2 takes over, and n1 still leads)   n1: write 1   n2: read -> null
    # (n2 takes over, and n1 still leads)   n1: append 1   n2: append 2       the lists differ
    commits = [proof.write] if proof.write else list(filter(_is_writing_transaction, proof.finding.operations))
    replicas = [*dict.fromkeys(filter(None, (operation.get("replica") for operation in (*commits, proof.read))))]
    last_ns = max((commit.get("return") or 0 for commit in commits), default=0)
    since = ((proof.timeline.leading_since(commit.get("replica") or "", last_ns), commit) for commit in commits)
    have_led = all(since_ns is not None and since_ns <= (commit.get("return") or 0) for since_ns, commit in since)
    # A replica that has stepped down before its stale read is no longer misled by its role.
    still_leads = (
        not proof.read or is_lasting(proof.finding) or proof.timeline.may_lead(proof.reader, proof.read["call"])
    )
    rivals = proof.timeline.describe_rivals(replicas, last_ns) if have_led and still_leads else ""
    return FoundCause(rivals, replicas=replicas) if rivals else None


def _is_writing_transaction(operation: Mapping[str, Any]) -> bool:
    steps = operation.get("value", ())
    return operation.get("type") == "ok" and is_transaction(steps) and any(step[0] != "r" for step in steps)


def _new_leader_answered(proof: TimedProof) -> FoundCause | None:
    # n1: write 1   (n2 takes over)   n2: read -> null
    if proof.successor() != proof.reader:
        return None
    phrase = f"the new leader {proof.reader} answered without the {proof.change}"
    return FoundCause(phrase, replicas=(proof.writer, proof.reader))


RULES: list[tuple[type, Callable[[Any], FoundCause | None]]] = [
    (WritePath, path_rules.older_write_repeated),
    (WritePath, path_rules.never_repaired),
    (WritePath, path_rules.too_few_copies),
    (WritePath, path_rules.elected_without_write),
    (TimedProof, _promoted_without),
    (TimedProof, _took_over),
    (TimedProof, _acknowledged_while_cut_off),
    (WritePath, path_rules.lost_by_all_holders),
    (WritePath, path_rules.older_value_kept_in_backlog),
    (WritePath, path_rules.missing_after_receipt),
    (WritePath, path_rules.missing_after_restarts),
    (WritePath, path_rules.state_without_write_prevailed),
    (WritePath, path_rules.not_received),
    (TimedProof, _reader_cut_off),
    (TimedProof, _rival_leaders),
    (TimedProof, _new_leader_answered),
]
"""Each rule with the evidence that it reads."""


def find_cause(evidence: WritePath | TimedProof) -> FoundCause | None:
    return first_cause((rule for needed, rule in RULES if isinstance(evidence, needed)), evidence)
