"""Checks a register in O(n log n) if each value is written only once, regardless of concurrency and indeterminate
operations.

The algorithm is from Gibbons and Korach, "Testing shared memories" (1997), extended to compare-and-set (cas) and to
indeterminate operations. It uses three terms:

- A *cluster* is the write of a value together with the operations that saw that value. The operations of a cluster must
  be contiguous in a linearization.
- A *chain* is a sequence of clusters linked by successful cas operations. A cas from a to b places the cluster of b
  directly after the cluster of a.
- The *zone* of a chain is the interval between its first return and its last invocation. If the first return is
  earlier, the zone is *forward*, and the register certainly holds values of this chain throughout the zone. Otherwise
  the zone is *backward*, and the whole chain can take effect at any single point in the zone.

For example:

    write 1     |==|                          value 1: forward zone from 3 to 13
    write 2          |==|                     value 2: backward zone from 5 to 8, inside the first zone
    read -> 1                |==|             the read is stale: not linearizable
                0  3 5  8    13 16

There are two kinds of contradictions:

- Two chains conflict if each has an operation that returns before an operation of the other is invoked. This happens
  when two forward zones overlap, or when a backward zone lies inside a forward zone. Sorting the zones finds such a
  pair.
- The order within a chain is fixed. It is violated if an operation returns before the invocation of its own cluster's
  write, or of any operation in an earlier cluster of the chain.

Comparing pairs of chains suffices, because any cycle in the relation "must come before" implies a cycle of two chains.
Let M be the chain in the cycle with the earliest return, and P its predecessor. P's own predecessor has a return before
P's last invocation. M's first return is no later than that, so M must also come before P.

Indeterminate writes need no case analysis. If no operation saw the value, the write is left out. Otherwise it took
effect, and is treated as a write that never returned. The module `failed_cas` checks the constraints from failed cas
operations.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.decision import Contradiction, Undecided
from rashomon.checking.history.operations import NEVER, HistoryOperation, end_of, in_call_order
from rashomon.checking.history.values import canonical, show


class ValueCluster:
    """The write of one value, and the times at which operations saw that value. Times are event positions in the history."""

    __slots__ = (
        "began",
        "begins_after",
        "begins_before",
        "chain",
        "first_return",
        "happened",
        "is_cas",
        "last_call",
        "last_call_so_far",
        "place_in_chain",
        "replaced_value",
        "successor",
        "writer",
    )

    def __init__(self, writer: HistoryOperation | None, replaced_value: Hashable, is_cas: bool) -> None:
        """`writer` is None for the initial value. If the writer is a cas, `replaced_value` is the value that it expected."""
        self.writer = writer
        self.replaced_value = replaced_value
        self.is_cas = is_cas
        self.began: int = -1 if writer is None else writer.began
        self.last_call: int = self.began
        self.first_return: float = -1 if writer is None else end_of(writer)
        self.happened: bool = self.first_return < NEVER
        """Whether the write certainly took effect, because it returned or because its value was seen."""
        self.successor: ValueCluster | None = None
        """The next cluster in the chain, whose cas replaced this cluster's value."""
        self.chain: Chain | None = None
        self.place_in_chain: int = 0
        self.begins_after: int = self.began
        """A lower bound for the write's linearization point: the last invocation among the write and all operations in
        earlier clusters of the chain.
        """
        self.begins_before: float = NEVER
        """An upper bound for the write's linearization point: the first return in this cluster and the later clusters
        of the chain.
        """
        self.last_call_so_far: int = self.began
        """The last invocation among the operations of this cluster and of the earlier clusters in the chain."""


class Chain:
    """A sequence of clusters linked by compare-and-sets. In any linearization, it starts before `first_return` and ends
    after `last_call`.
    """

    __slots__ = ("clusters", "first_return", "is_forward", "last_call", "number")

    def __init__(self, clusters: list[ValueCluster], number: int) -> None:
        """`number` uniquely identifies the chain."""
        self.clusters = clusters
        self.number = number
        self.first_return: float = clusters[0].begins_before
        self.last_call: int = clusters[-1].last_call_so_far
        self.is_forward: bool = self.first_return < self.last_call or clusters[0].writer is None

    @property
    def head(self) -> ValueCluster:
        return self.clusters[0]


@dataclass(slots=True, eq=False)
class FailedCas:
    """A cas that returned false. At some point between `call` and `returned`, the register did not hold the value of
    `cluster`.
    """

    operation: HistoryOperation
    cluster: ValueCluster
    call: int
    returned: int


class RegisterHistory:
    """The history of one register, grouped into clusters and chains."""

    def __init__(self, operations: Sequence[HistoryOperation], initial: Hashable, budget: Budget) -> None:
        self.operations = operations
        self.initial = initial
        self.budget = budget
        self.cluster_by_value: dict[Hashable, ValueCluster] = {initial: ValueCluster(None, None, False)}
        self.failed_cas: list[FailedCas] = []
        self.chains: list[Chain] = []
        self.forward: list[Chain] = []
        """The chains with a forward zone, sorted by first return. Their zones do not overlap."""
        self.backward: list[Chain] = []
        """The chains with a backward zone, sorted by last invocation. None of their zones lies inside a forward zone."""

    def build(self) -> None:
        """Group the operations into clusters and chains.

        Raises `Contradiction` if the clusters cannot be ordered, and `Undecided` if a value was written twice.
        """
        self._collect_writers()
        self._collect_observers()
        self._link_successors()
        self._make_chains()
        self.budget.check()
        self._compare_chains()

    def _collect_writers(self) -> None:
        cluster_by_value = self.cluster_by_value
        for operation in self.budget.checking(self.operations):
            if operation.f == "write":
                value = operation.value
                if type(value) is not int:  # skip the function call for the common case
                    value = canonical(value)
                cluster = ValueCluster(operation, None, False)
            elif operation.f == "cas" and operation.result is not False:
                expected, value = map(canonical, operation.value)
                if expected == value:
                    continue
                cluster = ValueCluster(operation, expected, True)
            else:
                continue
            if value in cluster_by_value:
                raise Undecided(f"the value {show(operation.value)} was written more than once")
            cluster_by_value[value] = cluster

    def _collect_observers(self) -> None:
        cluster_by_value = self.cluster_by_value
        for operation in self.budget.checking(self.operations):
            if operation.ended is None or operation.f == "write":
                continue
            if operation.f == "read":
                seen = operation.result
                if type(seen) is not int:
                    seen = canonical(seen)
            elif operation.result is False:
                cluster = cluster_by_value.get(canonical(operation.value[0]))
                if cluster is not None:
                    self.failed_cas.append(FailedCas(operation, cluster, operation.began, operation.ended))
                continue
            else:
                seen, value = map(canonical, operation.value)
                if seen != value:
                    continue
            cluster = cluster_by_value.get(seen)
            if cluster is None:
                raise Contradiction("a value was seen that was never written", [operation])
            cluster.happened = True
            if operation.ended < cluster.first_return:
                cluster.first_return = operation.ended
            if operation.began > cluster.last_call:
                cluster.last_call = operation.began

    def _link_successors(self) -> None:
        """Link the cluster of each successful cas to the cluster of the value that it replaced.

        This also proves that the write of the replaced value took effect.
        """
        pending = [cluster for cluster in self.cluster_by_value.values() if cluster.happened and cluster.is_cas]
        while pending:
            cluster = pending.pop()
            replaced = self.cluster_by_value.get(cluster.replaced_value)
            if replaced is None:
                raise Contradiction("a cas replaced a value that was never written", self._evidence_for(cluster))
            if replaced.successor is not None:
                proof = [*self._evidence_for(cluster), *self._evidence_for(replaced.successor)]
                raise Contradiction("two compare-and-sets replaced the same value", proof)
            replaced.successor = cluster
            if not replaced.happened:
                replaced.happened = True
                if replaced.is_cas:
                    pending.append(replaced)

    def _make_chains(self) -> None:
        in_chains = 0
        for head in self.budget.checking(self.cluster_by_value.values()):
            if not head.happened or head.is_cas:
                continue
            clusters = [head]
            while clusters[-1].successor is not None:
                clusters.append(clusters[-1].successor)
            in_chains += len(clusters)
            self.chains.append(self._chain(clusters))
        happened = [cluster for cluster in self.cluster_by_value.values() if cluster.happened]
        if in_chains < len(happened):
            in_cycle = next(cluster for cluster in happened if cluster.chain is None)
            raise Contradiction("compare-and-sets form a cycle", self._evidence_for(in_cycle))

    def _chain(self, clusters: list[ValueCluster]) -> Chain:
        if len(clusters) == 1 and clusters[0].first_return >= clusters[0].began:
            cluster = clusters[0]  # fast path for the common case of a single cluster
            cluster.begins_before = cluster.first_return
            cluster.last_call_so_far = cluster.last_call
            cluster.chain = Chain(clusters, len(self.chains))
            return cluster.chain
        last_call = -1
        for index, cluster in enumerate(clusters):
            cluster.place_in_chain = index
            if last_call > cluster.began:
                cluster.begins_after = last_call
            if cluster.last_call > last_call:
                last_call = cluster.last_call
            cluster.last_call_so_far = last_call
        first_return = NEVER
        for cluster in reversed(clusters):
            if cluster.first_return < first_return:
                first_return = cluster.first_return
            cluster.begins_before = first_return
            if first_return < cluster.begins_after and cluster.writer is not None:
                proof = self.operations_at(first_return, cluster.begins_after)
                raise Contradiction(
                    "values that replaced each other by compare-and-set were seen in reverse order",
                    [*proof, *self._evidence_for(cluster)],
                )
        chain = Chain(clusters, len(self.chains))
        for cluster in clusters:
            cluster.chain = chain
        return chain

    def _compare_chains(self) -> None:
        self.forward = sorted(
            (chain for chain in self.chains if chain.is_forward), key=lambda chain: chain.first_return
        )
        self.backward = sorted(
            (chain for chain in self.chains if not chain.is_forward), key=lambda chain: chain.last_call
        )
        for earlier, later in pairwise(self.forward):
            if later.first_return < earlier.last_call:
                raise self._conflict(earlier, later)
        begins = [chain.first_return for chain in self.forward]
        for chain in self.backward:
            index = bisect_left(begins, chain.last_call) - 1
            if index >= 0 and chain.first_return < self.forward[index].last_call:
                raise self._conflict(self.forward[index], chain)

    def clear_chains(self) -> None:
        """Drop the chains. This breaks the reference cycles, so the memory is freed without waiting for garbage
        collection.
        """
        for chain in self.chains:
            for cluster in chain.clusters:
                cluster.chain = None
        self.chains, self.forward, self.backward = [], [], []

    def _conflict(self, first: Chain, second: Chain) -> Contradiction:
        proof = self.operations_at(first.first_return, first.last_call, second.first_return, second.last_call)
        return Contradiction("each of two values must have been written before the other", proof)

    def operations_at(self, *positions: float) -> list[HistoryOperation]:
        """Return the operations whose invocation or return is at one of these event positions."""
        wanted = set(positions)
        return [operation for operation in self.operations if operation.began in wanted or operation.ended in wanted]

    def _evidence_for(self, cluster: ValueCluster) -> list[HistoryOperation]:
        """Return operations that prove that the cluster's value was written.

        If the write returned, it is the proof. Otherwise the proof also has the first operation that saw the value or,
        if there is none, the evidence for the next cluster in the chain.
        """
        proof: list[HistoryOperation] = []
        seen: set[int] = set()
        while cluster.writer is not None and id(cluster) not in seen:
            seen.add(id(cluster))
            proof.append(cluster.writer)
            if cluster.writer.ended is not None:
                break
            if cluster.first_return < NEVER:
                proof += self.operations_at(cluster.first_return)
                break
            if cluster.successor is None:
                break
            cluster = cluster.successor
        return proof

    def with_evidence(self, operations: Iterable[HistoryOperation]) -> list[HistoryOperation]:
        """Extend a proof with the writes of all values that its operations saw, and with evidence that indeterminate
        writes took effect.
        """
        pending = list(operations)
        kept = set[HistoryOperation]()
        while pending:
            operation = pending.pop()
            if operation in kept:
                continue
            kept.add(operation)
            for value in observed_values(operation):
                cluster = self.cluster_by_value.get(value)
                if cluster is not None and cluster.writer is not None:
                    pending.append(cluster.writer)
            if operation.ended is None:
                cluster = self.cluster_by_value.get(written_value(operation))
                pending += [] if cluster is None else self._evidence_for(cluster)
        return in_call_order(kept)


def observed_values(operation: HistoryOperation) -> list[Hashable]:
    """Return a list with the value that a read returned or a cas expected. The list is empty for other operations."""
    if operation.f == "read":
        return [canonical(operation.result)] if operation.type == "ok" else []
    if operation.f == "cas":
        return [canonical(operation.value[0])]
    return []


def written_json(operation: HistoryOperation) -> Any:
    """Return the value that a write or a cas wrote, or would have written, in its original JSON form."""
    return operation.value if operation.f == "write" else operation.value[1]


def written_value(operation: HistoryOperation) -> Hashable:
    return canonical(written_json(operation))


def is_failed_cas(operation: HistoryOperation) -> bool:
    return operation.f == "cas" and operation.result is False


def is_writer(operation: HistoryOperation) -> bool:
    """Return whether the operation may change the value of the register."""
    if operation.f != "cas":
        return operation.f == "write"
    return not is_failed_cas(operation) and observed_values(operation)[0] != written_value(operation)
