"""The invariants of causal broadcast (Ahamad and others, "Causal memory", 1995; Birman, Schiper and Stephenson, 1991).

- Complete dependencies: a new update depends on every update that its replica has, because the client may have seen any
  of them.
- Causal delivery: a replica installs each writer's updates in order, and only after all of their dependencies.
- Convergence: a read returns the highest version of the key that the replica has, and a new write gets a higher
  version.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from rashomon.harness.invariants.ballots import NO_BALLOT, Ballot, as_ballot
from rashomon.harness.invariants.invariants import Invariants
from rashomon.harness.invariants.quorum import describe_version
from rashomon.harness.invariants.replicated_log import describe
from rashomon.node.protocol import Outcome, Record, Request
from rashomon.node.protocols.causal import ALL_CAUSES, CAUSES_FIRST, NEVER_LESS, ONE_UPDATE

HIGHEST = "a read returns the highest version that its replica has"
NEWER = "a write has a higher version than all that its replica has"


class CausalInvariants(Invariants):
    def setup(self) -> None:
        self.vectors: dict[str, dict[str, int]] = defaultdict(lambda: dict.fromkeys(self.replicas, 0))
        """The version vector on each replica's disk: the number of updates that it has from each writer."""
        self.held: dict[str, dict[str, tuple[Ballot, Any]]] = defaultdict(dict)
        """The highest version of each key on each replica's disk, with the effect of that version."""
        self.updates: dict[tuple[str, int], tuple[Any, str]] = {}
        """Each update and the first replica that stored it, by writer and update number."""

    def on_start(self, replica: str, records: Sequence[Record]) -> None:
        self.vectors[replica] = dict.fromkeys(self.replicas, 0)
        self.held[replica] = {}
        self._replay(replica, records)

    def on_compact(self, replica: str, records: Sequence[Record]) -> None:
        vector = self.vectors[replica]
        held = self.held[replica]
        self.on_start(replica, records)
        for writer, number in vector.items():
            if (now := self.vectors[replica][writer]) < number:
                self.violated(
                    NEVER_LESS,
                    f"{replica} lost updates when it compacted its journal.\n"
                    f"It had {number} updates from {writer} before the compaction, and {now} afterward.",
                    replica,
                )
                return
        for key, (version, effect) in held.items():
            if self.held[replica].get(key, (NO_BALLOT,))[0] < version:
                self.violated(
                    NEVER_LESS,
                    f"{replica} lost a write when it compacted its journal.\n"
                    f"The new journal lacks {describe_version(version)} of {key}: {describe(effect, 'effect')}.",
                    replica,
                )
                return

    def on_record(self, replica: str, record: Record) -> None:
        vector = self.vectors[replica]
        held = self.held[replica]
        if record["type"] == "state":
            for key, (version, effect) in record["copies"].items():
                held[key] = max(
                    (as_ballot(version), effect), held.get(key, (NO_BALLOT, None)), key=lambda copy: copy[0]
                )
            for writer, number in record["vector"].items():
                vector[writer] = max(vector[writer], number)
            return
        writer, number, causes, key, version, effect = record["update"]
        version = as_ballot(version)
        newest = held.get(key, (NO_BALLOT,))[0]
        known, first = self.updates.setdefault((writer, number), (record["update"], replica))
        if known != record["update"]:
            sentence = f"{first} and {replica} stored different updates as update {number} of {writer}."
            self.violated(ONE_UPDATE, sentence, *dict.fromkeys((first, replica)))
        missing = [other for other in self.replicas if other != writer and causes[other] > vector[other]]
        if missing or number != vector[writer] + 1:
            self.violated(
                CAUSES_FIRST,
                f"{replica} installed an update out of causal order.\n"
                f"Update {number} of {writer} depends on {causes}.\n{replica} had the version vector {vector}.",
                replica,
            )
        elif record["request"] is not None:
            if any(causes[other] < vector[other] for other in self.replicas):
                self.violated(
                    ALL_CAUSES,
                    f"{replica} created an update with incomplete dependencies.\n"
                    f"Update {number} depends on {causes}.\n{replica} had the version vector {vector}.",
                    replica,
                )
            if version <= newest:
                self.violated(
                    NEWER,
                    f"{replica} wrote {key} without increasing its version.\n"
                    f"It already had {describe_version(newest)}, "
                    f"and gave the new write {describe_version(version)}.",
                    replica,
                )
        vector[writer] = max(number, vector[writer])
        if version > newest:
            held[key] = (version, effect)

    def on_reply(self, replica: str, request: Request, outcome: Outcome, position: int | None) -> None:
        if outcome.type != "ok" or not self.machine.is_query(request.operation):
            return
        version, effect = self.held[replica].get(request.operation["key"], (NO_BALLOT, None))
        value = None if effect is None else effect[1]
        if outcome.result != value:
            self.violated(
                HIGHEST,
                f"{replica} did not return its newest version of {request.operation['key']} to a read.\n"
                f"Its newest version was {describe_version(version)}, with the value {describe(value)}.\n"
                f"It returned {describe(outcome.result)}.",
                replica,
            )
