"""The invariants of two-phase commit over replicated groups (Gray and Lamport, "Consensus on transaction commit",
2006).

- Single decision: a transaction has one decision, which is in its home group's log before any participant learns it.
- Unanimity: a transaction commits only if every participating group has voted yes.
- Locks: a group that has voted yes keeps its locks until the decision is in its own log too.
- Ownership: a key belongs to one group at a time, and moves only while no in-doubt transaction has a lock on it.
- Exactly once: a request takes effect once, and the reply to the client matches the logs.

These invariants are checked against the committed entries of each group's log. Each group must also satisfy the
invariants of its own replication protocol.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence, Set
from dataclasses import replace
from typing import Any

from rashomon.harness.invariants.declaration import invariants_of
from rashomon.harness.invariants.invariants import Invariants, RequestId
from rashomon.harness.invariants.multi_paxos import MultiPaxosInvariants
from rashomon.harness.invariants.named_primary import NamedPrimaryInvariants
from rashomon.harness.invariants.raft import RaftInvariants
from rashomon.harness.invariants.replicated_log import (
    CORRECT_REPLIES,
    LogInvariants,
    describe_wrong_reply,
    group_context,
    records_of,
    with_entry_callback,
)
from rashomon.node.codec import copy
from rashomon.node.observations import Agreed
from rashomon.node.protocol import Message, Outcome, Record, Request

ONE_DECISION = "a transaction has one decision"
DECIDED_FIRST = "a decision is in the log before anybody is told"
ALL_YES = "a transaction is committed only if every group has said yes"
LOCKS_KEPT = "a group that has said yes keeps its locks until the decision"
ONE_GROUP = "a key belongs to one group"
ONCE = "a request is executed once"

MAP, COORDINATOR = "map", "coordinator"
"""The names of the two groups that store no keys."""
SHARES = 60
"""The number of hash slots ("shares") of the key space. A key's checksum selects its share, and each share has one owner."""


class PartitionedInvariants(Invariants):
    messages = RaftInvariants.messages | MultiPaxosInvariants.messages | {"finish"}
    broadcasts = RaftInvariants.broadcasts | MultiPaxosInvariants.broadcasts

    def setup(self) -> None:
        self.groups: dict[str, LogInvariants] = {}
        """The invariants of each group's replication protocol, by group name."""
        self.has_started: set[str] = set()
        """The replicas that have recorded the list of groups since they last started."""
        self.owners: list[str | None] = []
        """The group that currently owns each share (hash slot) of the keys, or None while the share is moving."""
        self.parts: dict[str, set[str]] = {}
        """The participating groups of each transaction."""
        self.decisions: dict[str, bool] = {}
        self.yes_votes: dict[str, set[str]] = defaultdict(set)
        """The groups that have voted yes, for each transaction."""
        self.locks: dict[str, dict[str, tuple[set[str], set[str]]]] = {}
        """The keys that a transaction has locked and the subset of them that it writes, by group and transaction."""
        self.results: dict[RequestId, Any] = {}
        """The result of each executed request, by `(client, sequence)`."""

    # ---- the groups

    def _begin(self, groups: Mapping[str, Sequence[str]]) -> None:
        data = [name for name in groups if name not in (MAP, COORDINATOR)]
        if ranges := self.options.ranges:
            owners = {share: name for name, (first, last) in ranges.items() for share in range(first, last + 1)}
            self.owners = [owners.get(share) for share in range(SHARES)]
        else:
            self.owners = [data[share * len(data) // SHARES] for share in range(SHARES)]
        for name, members in groups.items():
            self.groups[name] = self._invariants_of_group(name, members, groups)
            self.locks[name] = {}

    def _invariants_of_group(
        self, group: str, members: Sequence[str], groups: Mapping[str, Sequence[str]]
    ) -> LogInvariants:
        def violated(invariant: str, sentence: str, *replicas: str) -> None:
            self.violated(invariant, f"{sentence}\nThe affected group is {group}.", *replicas)

        def agreed(replica: str, state: Agreed) -> None:
            self.context.on_expected_state(replica, state._replace(place=f"{state.place} in {group}"))

        def on_entry(f: str, value: dict[str, Any], result: Any, is_new: bool) -> None:
            if group != MAP:
                self.on_entry(group, f, value, result, is_new)
            elif (
                f == "name" and is_new and isinstance(invariants := self.groups[value["group"]], NamedPrimaryInvariants)
            ):
                invariants.add_view(result[1])

        declared = invariants_of(self.options.protocol_class_of(group))
        assert issubclass(declared, LogInvariants)
        invariants = with_entry_callback(declared, on_entry)
        # Use the replicas' own state machine, even if it has a seeded bug. The checks below detect such a bug from what
        # the state machine allows transactions to do.
        machine = self.context.protocol.state_class(group, self.machine, self.owners, groups)  # type: ignore[attr-defined]
        context = group_context(self.context, members, machine, self.options.for_group(group))
        return invariants(replace(context, on_violation=violated, on_expected_state=agreed))

    def unavailable_reason(self, survivors: Set[str]) -> str | None:
        for name, group in self.groups.items():
            if isinstance(group, NamedPrimaryInvariants):
                if survivors.isdisjoint(members := group.latest_members()):
                    return f"the latest view of {name} has only {', '.join(members)}"
            elif len(survivors & set(group.replicas)) < group.majority:
                return f"{name} needs a majority of {', '.join(group.replicas)}"
        return None

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.has_started.discard(replica)
        if records:
            self._start(replica, records[0]["groups"], records)

    def _start(self, replica: str, groups: Mapping[str, Sequence[str]], records: Sequence[Record]) -> None:
        if not self.groups:
            self._begin(groups)
        self.has_started.add(replica)
        for group, members in groups.items():
            if replica in members:
                self.groups[group].on_start(replica, records_of(group, records))

    def on_record(self, replica: str, record: Record) -> None:
        if record["type"] != "started":
            self.groups[record["group"]].on_record(replica, record)
        elif replica not in self.has_started:
            self._start(replica, record["groups"], [])

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        for group, members in records[0]["groups"].items():
            if replica in members:
                self.groups[group].on_compact(replica, records_of(group, records))

    def on_message(self, replica: str, peer: str, kind: str, message: Message) -> None:
        if "group" in message:
            invariants = self.groups[message["group"]]
            if kind in invariants.messages:
                invariants.on_message(replica, peer, kind, message)
        elif kind == "finish":
            transaction, commit = message["value"]["transaction"], message["value"]["commit"]
            if self.decisions.get(transaction) != commit:
                self.violated(
                    DECIDED_FIRST,
                    f"{replica} announced a decision that was not in the log of the transaction's home group.\n"
                    f"It announced that transaction {transaction} was {_decision(commit)}.\n"
                    f"The home group's log had {self._decided(transaction)}.",
                    replica,
                )

    # ---- entries of the groups' logs

    def on_entry(self, group: str, f: str, value: dict[str, Any], result: Any, is_new: bool) -> None:
        status = result[0]
        match f:
            case "read" | "run" if status == "ok" and (is_new or f == "read"):
                self._check_keys(group, "a transaction", value["steps"])
                if f == "run":
                    self._executed(value["client"], value["sequence"], result[1])
            case "begin" if status == "begun" and is_new:
                transaction = f"{value['client']}/{value['sequence']} of {group}"
                self.parts[transaction] = set(value["parts"])
                if group in value["parts"]:
                    self._lock(group, transaction, [value["steps"][index] for index in value["parts"][group]])
            case "lock" if status == "yes" and is_new:
                self._lock(group, value["transaction"], value["steps"])
            case "decide" if status == "decided" and is_new:
                self._decide(group, value["transaction"], *result[1:])
            case "finish":
                transaction, commit = value["transaction"], value["commit"]
                if self.decisions.get(transaction) != commit:
                    self.violated(
                        ONE_DECISION,
                        f"{group} and the home group disagreed about the outcome of a transaction.\n"
                        f"{group} treated transaction {transaction} as {_decision(commit)}.\n"
                        f"The home group's log had {self._decided(transaction)}.",
                    )
                self.locks[group].pop(transaction, None)
            case "give" if status == "given" and is_new:
                self._give(group, value["shares"])
            case "take" if is_new:
                for share in value["shares"]:
                    if self.owners[share] is not None:
                        self.violated(
                            ONE_GROUP,
                            f"{group} took over keys that still belonged to {self.owners[share]}.\n"
                            f"The keys are in hash bucket (share) {share}.",
                        )
                    self.owners[share] = group

    def _lock(self, group: str, transaction: str, steps: Sequence[Any]) -> None:
        self._check_keys(group, f"transaction {transaction}", steps)
        keys, writes = {key for _, key, _ in steps}, {key for f, key, _ in steps if f != "r"}
        self.locks[group][transaction] = (keys, writes)
        self.yes_votes[transaction].add(group)

    def _check_keys(self, group: str, name: str, steps: Sequence[Any]) -> None:
        """Check that the group owns the keys of these steps, and that no other transaction holds a conflicting lock."""
        for f, key, _ in steps:
            if (owner := self.owners[share_of(key)]) != group:
                self.violated(
                    ONE_GROUP,
                    f"{group} served a key that it does not own.\n"
                    f"It let {name} use {key}, which belongs to {owner or 'no group'}.",
                )
            for other, (keys, writes) in self.locks[group].items():
                if key in writes or (f != "r" and key in keys):
                    self.violated(
                        LOCKS_KEPT,
                        f"{group} ignored the lock of a prepared transaction.\n"
                        f"It let {name} use {key} while transaction {other} had a lock on it.",
                    )

    def _decide(self, group: str, transaction: str, commit: bool, outcome: Any) -> None:
        first = self.decisions.setdefault(transaction, commit)
        if first != commit:
            self.violated(
                ONE_DECISION,
                f"{group} changed its decision about a transaction.\n"
                f"Transaction {transaction} was first {_decision(first)} and then {_decision(commit)}.",
            )
        missing = self.parts[transaction] - self.yes_votes[transaction]
        if commit and missing:
            self.violated(
                ALL_YES,
                f"{group} committed a transaction without a yes vote from every participant.\n"
                f"{min(missing)} had not voted yes on transaction {transaction}.",
            )
        self.locks[group].pop(transaction, None)
        if commit:
            client, _, rest = transaction.rpartition("/")
            self._executed(client, int(rest.partition(" ")[0]), outcome[1])

    def _give(self, group: str, shares: Sequence[int]) -> None:
        for transaction, (keys, _) in self.locks[group].items():
            if moving := [key for key in keys if share_of(key) in shares]:
                self.violated(
                    LOCKS_KEPT,
                    f"{group} moved a locked key to another group.\n"
                    f"Transaction {transaction} still had a lock on {min(moving)}.",
                )
        for share in shares:
            self.owners[share] = None

    def _decided(self, transaction: str) -> str:
        commit = self.decisions.get(transaction)
        return "no decision" if commit is None else f"it as {_decision(commit)}"

    # ---- clients

    def _executed(self, client: str, sequence: int, result: Any) -> None:
        if (client, sequence) in self.results and any(f != "r" for f, _, _ in result):
            self.violated(ONCE, f"Request {sequence} of {client} was executed twice.")
        self.results.setdefault((client, sequence), result)

    def executed(self) -> Collection[RequestId]:
        return self.results

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        if outcome.type != "ok" or self.machine.is_query(request.operation):
            return
        known = self.results.get(request.id)
        if known is None or copy(known) != copy(outcome.result):
            self.violated(
                CORRECT_REPLIES, describe_wrong_reply(replica, request, outcome, known is not None, known), replica
            )


def share_of(key: str) -> int:
    return zlib.crc32(key.encode("utf-8", "surrogatepass")) % SHARES


def _decision(commit: bool) -> str:
    return "committed" if commit else "aborted"
