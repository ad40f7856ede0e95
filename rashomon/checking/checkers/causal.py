"""The `causal` and `convergent` checkers: is an effect ever seen without its cause, and do all clients agree on write
order?

**Causal order.** An operation causally precedes the later operations of its process. A write causally precedes the
reads that return its value. The relation is transitive. The *causes* (causal past) of an operation are all operations
that precede it::

    p1   |write x=1|  |write y=2|
    p2                              |read y=2|  |read x: nothing|     a violation: x=1 is in the causal past of this read

**Causal consistency** requires that every read is consistent with its causal past. Processes need not agree on the
order of causally concurrent writes. A history violates causal consistency if and only if it contains one of these
patterns (Bouajjani, Enea, Guerraoui and Hamza, "On verifying causal consistency", 2017):

- **overwritten in its past**: a read returned a value although its causal past contains a causally later write of the
  key. Or the read found nothing although its causal past contains a write of the key.
- **causal cycle**: an operation causally precedes itself.
- A read returned a value that was never written, whose write failed, or whose write was called after the read returned.

**Convergence** also requires that all clients agree on the order of concurrent writes. Suppose that a read returns the
value of write A, and that write B of the same key causally precedes the read. Then B must be ordered before A. If these
constraints and the causal order form a cycle, no single order of the writes explains all reads. This anomaly is called
**replicas disagree**. If the history comes from a Rashomon run, the final reads must also show that no acknowledged
write was lost.

Each process is one session, even if it moves to another replica. Each final read is a separate session, because the
final reads deliberately query all replicas.

To avoid false alarms, the checkers skip keys to which a value was written twice, and indeterminate writes that were
never read.

The causal past of an operation is a bit mask of writes, which is kept only until its last effect has been checked. Vector
clocks would grow with the number of sessions, and each timeout starts a session.

Statistics: `operations`, `sessions`, `reads`, `seen` (reads whose write is known), `broken` (violations), `skipped`
(keys).
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from heapq import heappop, heappush
from itertools import groupby
from operator import attrgetter
from typing import Any, NamedTuple

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.causal_durability import find_missing_writes
from rashomon.checking.checkers.checker import Checker, CheckerTraits, CheckOptions, Limits
from rashomon.checking.checkers.limits import Budget, Stopped
from rashomon.checking.checkers.result import CheckResult, Finding, Omission
from rashomon.checking.checkers.run.final_reads import (
    FOUND_AGAIN,
    LAST_ROUND,
    REPEATING,
    client_bugs_by_key,
    describe_doubt,
    final_reads_begin,
    final_reads_position,
    harness_events,
)
from rashomon.checking.checkers.single_pass import MAX_FINDINGS
from rashomon.checking.checkers.text.describe import called, returned, via, who
from rashomon.checking.checkers.written_values import (
    NO_VALUE,
    ambiguous_keys,
    canonical_seen,
    canonical_written,
    problem_of_origin,
    rejected_writes,
    written_value,
)
from rashomon.checking.history.events import BadHistory, Event
from rashomon.checking.history.functions import READS
from rashomon.checking.history.operations import (
    HistoryOperation,
    PairedOperations,
    in_call_order,
    indexed,
    last_return_ns,
    pair_events,
    precedes,
    proof_as_json,
)
from rashomon.checking.history.values import show, single_line

_MINIMIZED = ("overwritten in its past", "replicas disagree", "causal cycle")
_MAX_MINIMIZED_OPERATIONS = 40
"""Minimizing takes cubic time. A longer proof is already a shortest causal path."""


@dataclass(eq=False, slots=True)
class CausalOperation:
    """An operation in the causality graph."""

    operation: HistoryOperation
    session: int
    read: Any = NO_VALUE
    written: Any = NO_VALUE
    previous: CausalOperation | None = None
    """The previous operation of the same session."""
    source: CausalOperation | None = None
    """The write whose value this operation read."""
    rank: int = 0
    """The position of the operation in a topological order."""
    effects: list[CausalOperation] = field(default_factory=list)
    """The immediate causal successors."""

    @property
    def key(self) -> str:
        return self.operation.key

    @property
    def causes(self) -> list[CausalOperation]:
        """The immediate causal predecessors."""
        return [cause for cause in (self.previous, self.source) if cause is not None]

    @property
    def origin(self) -> _Write | None:
        """The write that this operation has seen. None if it is not a read, or if no write explains it."""
        return self.key if self.read is None else self.source


_Write = CausalOperation | str
"""A write, or a key, which stands for a write of null that precedes all operations."""
_WriteOrder = dict[CausalOperation, dict[CausalOperation, CausalOperation]]
"""For each write, the writes that must precede it, each with the read that shows this order."""


class CausalGraph:
    """The operations of a history and their causal order."""

    def __init__(self, record: PairedOperations, final_from: float = float("inf")) -> None:
        """`final_from` is the position in the history at which the final reads begin."""
        self.skipped = ambiguous_keys(record.operations)
        self.nodes: list[CausalOperation] = []
        self.unexplained: list[tuple[Anomaly, str, CausalOperation, list[HistoryOperation]]] = []
        """The reads that no valid write explains, as tuples of (anomaly, text of the finding, read, operations of the
        proof).
        """
        self.sessions = 0
        self._writes_by_value: dict[tuple[str, Hashable], CausalOperation] = {}
        self._add_nodes(record, final_from)
        self._find_sources(record)
        for node in self.nodes:
            for cause in node.causes:
                cause.effects.append(node)

    def _add_nodes(self, record: PairedOperations, final_from: float) -> None:
        values_read = {
            (read.key, value) for read in record.operations if (value := canonical_seen(read)) not in (NO_VALUE, None)
        }
        latest_by_process: dict[int | str, CausalOperation] = {}
        for operation in record.operations:
            if operation.key in self.skipped:
                continue
            written = canonical_written(operation)
            if operation.type == "info" and (operation.key, written) not in values_read:
                continue
            previous = latest_by_process.get(operation.process) if operation.began < final_from else None
            if previous is None:
                self.sessions += 1
                node = CausalOperation(operation, self.sessions)
            else:
                node = CausalOperation(operation, previous.session, previous=previous)
            if operation.type == "ok":
                latest_by_process[operation.process] = node
            else:
                # An indeterminate write may take effect after its process's next operation, so start a new session.
                latest_by_process.pop(operation.process, None)
            self.nodes.append(node)
            node.read, node.written = canonical_seen(operation), written
            if written is not NO_VALUE:
                self._writes_by_value[operation.key, written] = node

    def _find_sources(self, record: PairedOperations) -> None:
        failed = rejected_writes([*record.failed, *record.operations])
        for node in self.nodes:
            if node.read is NO_VALUE or node.read is None:
                continue
            source = self._writes_by_value.get((node.key, node.read))
            write = failed.get((node.key, node.read))
            if source is not None and not precedes(node.operation, source.operation):
                node.source = None if source is node else source
                continue
            observation = f"{who(node.operation)} {_describe_action(node)} by {returned(node.operation)}"
            problem = problem_of_origin(
                node.operation, None if source is None else source.operation, write, observation
            )
            assert problem is not None
            proof = [node.operation, write if source is None else source.operation]
            self.unexplained.append((*problem, node, list(filter(None, proof))))

    def sort(self, budget: Budget, earlier: _WriteOrder | None = None) -> None:
        """Sort the nodes topologically, and otherwise by their calls. `earlier` has additional predecessors of nodes.

        Reads come as early as possible, so that a lagging reader does not keep the masks of all writes in memory.
        Raises `graphlib.CycleError` if the graph has a cycle.
        """
        sorter: TopologicalSorter[CausalOperation] = TopologicalSorter()
        for node in budget.checking(self.nodes):
            sorter.add(node, *node.causes, *((earlier or {}).get(node, ())))
        sorter.prepare()
        ready: list[tuple[bool, int, int, CausalOperation]] = []
        for rank in budget.checking(range(len(self.nodes))):
            for node in sorter.get_ready():
                heappush(ready, (node.written is not NO_VALUE, node.operation.began, node.operation.index, node))
            node = self.nodes[rank] = heappop(ready)[-1]
            node.rank = rank
            sorter.done(node)

    def overwritten_reads(self, budget: Budget) -> Iterator[CausalOperation]:
        """Yield the reads whose value was overwritten in their causal past. The nodes must be sorted."""
        latest_by_key: dict[str, _Write] = {}
        bit_by_write: dict[_Write, int] = {}
        """The writes that were read after a later write in the sorted order. No other write needs to be tracked."""
        for node in self.nodes:
            if node.origin not in (None, latest_by_key.get(node.key, node.key)):
                bit_by_write.setdefault(node.origin, len(bit_by_write))
            if node.written is not NO_VALUE:
                latest_by_key[node.key] = node
        for node, visible in self._visible_writes(bit_by_write, budget, reads_replace=False):
            if node.origin in bit_by_write and not visible >> bit_by_write[node.origin] & 1:
                yield node

    def write_order(self, budget: Budget) -> _WriteOrder:
        """Return the order of writes that the reads require.

        Pairs that follow from other pairs and the causal order may be omitted. The nodes must be sorted.
        """
        writes = [node for node in self.nodes if node.written is not NO_VALUE]
        bit_by_write: dict[_Write, int] = {write: bit for bit, write in enumerate(writes)}
        earlier: _WriteOrder = {}
        for node, visible in self._visible_writes(bit_by_write, budget, reads_replace=True):
            while visible and node.source is not None:
                bit = visible.bit_length() - 1
                visible ^= 1 << bit
                if writes[bit] is not node.source:
                    earlier.setdefault(node.source, {}).setdefault(writes[bit], node)
        return earlier

    def _visible_writes(
        self, bit_by_write: Mapping[_Write, int], budget: Budget, reads_replace: bool
    ) -> Iterator[tuple[CausalOperation, int]]:
        """Yield each node with a bit mask of the writes to its key that are in its causal past, and not replaced there.

        A write replaces the writes that are visible to it. With `reads_replace`, a read replaces all but its source.
        """
        mask_by_key = {key: 1 << bit for key, bit in bit_by_write.items() if isinstance(key, str)}
        initial = sum(mask_by_key.values())
        masks_by_node: dict[CausalOperation, tuple[int, int]] = {}
        visited_effects: Counter[CausalOperation] = Counter()
        last_by_key = {node.key: node for node in self.nodes}
        for node in self.nodes:
            budget.check()
            past = initial
            replaced = 0
            for cause in node.causes:
                past_of_cause, replaced_in_cause = masks_by_node[cause]
                past |= past_of_cause
                replaced |= replaced_in_cause
                visited_effects[cause] += 1
                if visited_effects[cause] == len(cause.effects):
                    del masks_by_node[cause], visited_effects[cause]
            visible = (past ^ replaced) & mask_by_key.get(node.key, 0)
            yield node, visible
            if node.written is not NO_VALUE:
                replaced |= visible
            elif reads_replace and node.source is not None:
                replaced |= visible & ~(1 << bit_by_write[node.source])
            if node in bit_by_write:
                mask = 1 << bit_by_write[node]
                past |= mask
                mask_by_key[node.key] = mask_by_key.get(node.key, 0) | mask
            if node is last_by_key[node.key]:
                mask_by_key.pop(node.key, None)
            if node.effects:
                masks_by_node[node] = past, replaced


class Causal(Checker):
    """Checks a history of register operations for causal consistency: no client may see an effect without its cause.

    A read must not return a value if a write that overwrote the value causally precedes the read. Clients may disagree
    on the order of concurrent writes. A key is skipped if the same value is written to it twice, if null is written to
    it, or if it has operations other than reads, writes and compare-and-sets.
    """

    name = "causal"
    question = "Was an effect ever seen without its cause?"
    valid_sentence = "every read is consistent with its causal past"
    traits = CheckerTraits(needs_distinct_values=True, needs_one_of=(*READS, "cas"))

    def __init__(self, minimize: bool = True) -> None:
        """If `minimize` is true, operations that a finding does not need are removed from it."""
        self._findings: list[Finding] = []
        self._broken = 0
        """The number of violations found, including violations beyond the limit on findings."""
        self._minimize = minimize

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        try:
            record = pair_events(history)
        except BadHistory as error:
            return self._unknown(f"the history is malformed: {error}")
        return self.check_record(record, options.limits, final_reads_position(history))

    def check_record(self, record: PairedOperations, limits: Limits, final_from: float) -> CheckResult:
        """Check paired operations. `final_from` is the position in the history at which the final reads begin."""
        graph = CausalGraph(record, final_from)
        statistics = {
            "operations": len(graph.nodes),
            "sessions": graph.sessions,
            "reads": sum(node.read is not NO_VALUE for node in graph.nodes),
            "seen": sum(node.source is not None for node in graph.nodes),
            "skipped": len(graph.skipped),
        }
        if not statistics["reads"]:
            sentence = "there is nothing to check: the history has no read of a key whose written values are unique"
            return self._unknown(sentence, {**statistics, "broken": 0})
        try:
            self._check_graph(graph, Budget(limits))
        except Stopped as stopped:
            if not self._findings:
                return self._unknown(stopped.explanation, statistics)
        statistics["broken"] = self._broken
        reads = f"{statistics['reads']} reads by {graph.sessions} processes"
        if not self._findings:
            return CheckResult(self.name, "valid", f"{self.valid_sentence}: {reads}", statistics=statistics)
        sentence = f"{self._broken} of {reads} are inconsistent"
        return CheckResult(self.name, "violation", sentence, self._findings, statistics)

    def _check_graph(self, graph: CausalGraph, budget: Budget) -> None:
        for anomaly, sentence, node, proof in graph.unexplained:
            self._broken += 1
            self._add(anomaly, sentence, node.key, proof)
        try:
            graph.sort(budget)
        except CycleError as error:
            self._add_cycle(error.args[1][:-1])
            return
        self._check_reads(graph, budget)

    def _check_reads(self, graph: CausalGraph, budget: Budget) -> None:
        keys: set[str] = set()
        """The keys that already have a finding. Each key gets at most one."""
        for read in graph.overwritten_reads(budget):
            self._broken += 1
            if read.key not in keys and len(self._findings) < MAX_FINDINGS:
                keys.add(read.key)
                self._add_overwritten(read)

    # ---- findings

    def _add(
        self,
        anomaly: Anomaly,
        sentence: str,
        key: str,
        proof: Iterable[HistoryOperation],
        omission: Omission | None = None,
    ) -> None:
        if len(self._findings) >= MAX_FINDINGS:
            return
        operations = in_call_order(indexed(proof).values())
        is_too_long = anomaly in _MINIMIZED and len(operations) > _MAX_MINIMIZED_OPERATIONS
        may_shrink = self._minimize and anomaly in _MINIMIZED and not is_too_long
        if may_shrink and (smaller := self._minimal_finding(anomaly, operations)):
            self._findings.append(smaller)
            return
        end = last_return_ns(operations)
        self._findings.append(
            Finding(
                self.name, anomaly, sentence, key, proof_as_json(operations), end, not is_too_long, omission=omission
            )
        )

    def _minimal_finding(self, anomaly: Anomaly, operations: Sequence[HistoryOperation]) -> Finding | None:
        """Return a finding of the same anomaly with fewer operations, or None if all of the operations are needed."""
        kept = list(operations)
        smaller = None
        index = 0
        while index < len(kept):
            fewer = kept[:index] + kept[index + 1 :]
            checker = type(self)(minimize=False)
            checker._check_graph(CausalGraph(PairedOperations(fewer)), Budget(Limits()))
            if [finding.anomaly for finding in checker._findings] == [anomaly]:
                kept = fewer
                smaller = checker._findings[0]
                index = 0
            else:
                index += 1
        return smaller

    def _add_cycle(self, cycle: list[CausalOperation]) -> None:
        self._broken += 1
        lines = [
            "Operations depend on each other in a causal cycle.",
            *_describe_path(cycle),
            "Each of these operations causally precedes the next, and the last precedes the first.",
        ]
        self._add("causal cycle", "\n".join(lines), cycle[0].key, [node.operation for node in cycle])

    def _add_overwritten(self, read: CausalOperation) -> None:
        """Add a finding for a stale read, using the overwriting write whose causal path crosses the fewest sessions."""
        back = _causal_past(read, since=0 if read.source is None else read.source.rank)
        onward = {}
        if read.source is not None:
            onward = _shortest_paths(read.source, lambda node: filter(back.__contains__, node.effects))
        overwriting = [
            node
            for node in back
            if node.written is not NO_VALUE
            and node.key == read.key
            and node not in (read, read.source)
            and (read.source is None or node in onward)
        ]
        write = min(overwriting, key=lambda node: back[node].distance + (onward[node].distance if onward else 0))
        path = _without_detours(_path_from(back, write))
        if onward:
            path = [*_without_detours(_path_from(onward, write))[:0:-1], *path]
        found = "found nothing" if read.read is None else f"read {show(read.operation.result)}"
        key = single_line(read.key)
        lines = [
            "A read missed a write that causally precedes it.",
            *_describe_path(path[:-1]),
            f"{who(read.operation)} then {found} in {key} at {called(read.operation)}.",
            f"The write of {show(written_value(write.operation))} to {key} was in the causal past of that read.",
        ]
        omission = Omission.of(write.operation, read.operation)
        self._add("overwritten in its past", "\n".join(lines), read.key, [node.operation for node in path], omission)


class Convergent(Causal):
    """Checks for causal consistency with convergence (causal+): all clients must also agree on the order of concurrent
    writes.

    In a run, this checker also reports an acknowledged write as lost if the repeated final reads do not find it.
    """

    name = "convergent"
    question = "Do all clients agree on the order of concurrent writes?"
    valid_sentence = "a single order of all writes explains every read"
    traits = CheckerTraits(
        needs_distinct_values=True, needs_one_of=(*READS, "cas"), shown_by_final_reads=("lost write",)
    )

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        result = super().check(history, options)
        begin = final_reads_begin(history)
        if begin is None or "broken" not in result.statistics:
            return result
        recorded = harness_events(history, begin)
        if REPEATING not in recorded or FOUND_AGAIN in recorded:
            return result
        missing = list(find_missing_writes(pair_events(history).operations, begin))
        last_round = recorded.get(LAST_ROUND, len(history))
        client_bugs = client_bugs_by_key(history, begin)
        confirmed = (item for item in missing if any(read.began > last_round for read in item.reads))
        lost = [item for item in confirmed if item.write.key not in client_bugs]
        if not lost:
            if missing and result.verdict == "valid":
                key = missing[0].write.key
                return replace(result, verdict="unknown", sentence=describe_doubt(key, client_bugs.get(key)))
            return result
        self._findings = []
        for write in lost:
            proof = [write.write, *write.reads, *write.earlier]
            self._add("lost write", write.describe(), write.write.key, proof, Omission.of(write.write, write.reads[-1]))
        sentence = f"the final reads show that acknowledged writes to {len(lost):,} of the keys were lost"
        return replace(result, verdict="violation", sentence=sentence, findings=[*self._findings, *result.findings])

    def _check_reads(self, graph: CausalGraph, budget: Budget) -> None:
        super()._check_reads(graph, budget)
        if self._findings:
            return
        earlier = graph.write_order(budget)
        try:
            graph.sort(budget, earlier)
        except CycleError as error:
            self._add_disagreement(error.args[1][:-1], earlier, budget)

    def _add_disagreement(self, cycle: list[CausalOperation], earlier: _WriteOrder, budget: Budget) -> None:
        self._broken += 1
        proof = []
        parts = []
        for node, following, path in _shortened_cycle(cycle, earlier, budget):
            if path:
                read = path[-1]
                proof += [*_without_detours(path), following]
                value, before = show(written_value(following.operation)), show(written_value(node.operation))
                parts.append(
                    f"{who(read.operation)} read {value} in {single_line(read.key)}{via(read.operation)} "
                    f"with the write of {before} in its causal past, so {value} must be newer than {before}."
                )
            elif node.session != following.session:
                proof += [node, following]
        conclusion = "No single order of the writes lets every read return the latest value."
        sentence = "\n".join(["Clients observed concurrent writes in contradictory orders.", *parts, conclusion])
        self._add("replicas disagree", sentence, cycle[0].key, [node.operation for node in proof])


# ---- paths


class _Step(NamedTuple):
    """The length of a shortest path to a node, and the previous node on that path."""

    distance: int
    previous: CausalOperation | None


def _shortened_cycle(
    cycle: list[CausalOperation], earlier: _WriteOrder, budget: Budget
) -> list[tuple[CausalOperation, CausalOperation, list[CausalOperation]]]:
    """Return the edges of a cycle. An edge that a read shows also has the causal path from its first write to that read.

    Such an edge starts as far back in the cycle as the read's causal past allows.
    """
    edges = []
    since = min(node.rank for node in cycle)
    end = len(cycle)
    while end:
        following = cycle[end % len(cycle)]
        end -= 1
        path = []
        if read := earlier.get(following, {}).get(cycle[end]):
            budget.check()
            past = _causal_past(read, since)
            end = next(
                index
                for index, node in enumerate(cycle)
                if node in past
                and node not in (read, following)
                and node.key == read.key
                and node.written is not NO_VALUE
            )
            path = _path_from(past, cycle[end])
        edges.append((cycle[end], following, path))
    return edges[::-1]


def _causal_past(end: CausalOperation, since: int) -> dict[CausalOperation, _Step]:
    """Return the shortest paths from `end` back to its causes that have at least the rank `since`."""
    return _shortest_paths(end, lambda node: (cause for cause in node.causes if cause.rank >= since))


def _shortest_paths(
    start: CausalOperation, neighbors: Callable[[CausalOperation], Iterable[CausalOperation]]
) -> dict[CausalOperation, _Step]:
    """Return the shortest paths from `start` to all reachable nodes. Only the edges between sessions have a length."""
    steps = {start: _Step(0, None)}
    queue = deque([start])
    while queue:
        node = queue.popleft()
        for neighbor in neighbors(node):
            distance = node.session != neighbor.session
            length = steps[node].distance + distance
            if neighbor not in steps or length < steps[neighbor].distance:
                steps[neighbor] = _Step(length, node)
                if distance:
                    queue.append(neighbor)
                else:
                    queue.appendleft(neighbor)
    return steps


def _path_from(steps: dict[CausalOperation, _Step], end: CausalOperation) -> list[CausalOperation]:
    """Return the path from `end` back to the start of the shortest paths, both included."""
    path = [end]
    while (previous := steps[path[-1]].previous) is not None:
        path.append(previous)
    return path


def _without_detours(path: Sequence[CausalOperation]) -> list[CausalOperation]:
    """Shorten a causal path by keeping only the first and last node of each consecutive run of nodes in one session."""
    return [node for run in _by_session(path) for node in (run[:1] + run[1:][-1:])]


def _by_session(path: Iterable[CausalOperation]) -> list[list[CausalOperation]]:
    return [list(run) for _, run in groupby(path, attrgetter("session"))]


# ---- sentences


def _describe_action(node: CausalOperation) -> str:
    """Format an operation without its process: `wrote 5 to x (n1)`."""
    operation = node.operation
    if node.read is NO_VALUE or operation.f not in READS:
        verb = f"wrote {show(written_value(operation))} to"
    else:
        verb = "found nothing in" if operation.result is None else f"read {show(operation.result)} in"
    return f"{verb} {single_line(operation.key)}{via(operation)}"


def _describe_path(nodes: Sequence[CausalOperation]) -> list[str]:
    """Describe a causal path with one sentence per session, such as `p1 wrote 1 to x (n1) and then wrote 2 to y (n1).`"""
    return [f"{who(run[0].operation)} {' and then '.join(map(_describe_action, run))}." for run in _by_session(nodes)]
