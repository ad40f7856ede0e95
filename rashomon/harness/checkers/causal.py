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

The causal past of an operation is stored as a vector clock. A check takes time proportional to the number of operations
times the number of sessions that write.

Statistics: `operations`, `sessions`, `reads`, `seen` (reads whose write is known), `broken` (violations), `skipped`
(keys).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from graphlib import CycleError, TopologicalSorter
from typing import Any, NamedTuple

from rashomon.harness.checkers.anomalies import Anomaly
from rashomon.harness.checkers.causal_durability import find_missing_writes
from rashomon.harness.checkers.checker import Checker, CheckerTraits, CheckOptions, Limits
from rashomon.harness.checkers.limits import Budget, Stopped
from rashomon.harness.checkers.result import CheckResult, Finding, Omission, Verdict
from rashomon.harness.checkers.run.final_reads import (
    FOUND_AGAIN,
    LAST_ROUND,
    REPEATING,
    client_bugs_by_key,
    describe_doubt,
    final_reads_begin,
    final_reads_position,
    harness_events,
)
from rashomon.harness.checkers.single_pass.base import MAX_FINDINGS
from rashomon.harness.checkers.text.describe import called, returned, via, who
from rashomon.harness.checkers.written_values import (
    NO_VALUE,
    ambiguous_keys,
    canonical_seen,
    canonical_written,
    problem_of_origin,
    rejected_writes,
    written_value,
)
from rashomon.harness.history.events import BadHistory, Event
from rashomon.harness.history.functions import READS
from rashomon.harness.history.operations import (
    HistoryOperation,
    PairedOperations,
    in_call_order,
    indexed,
    last_return_ns,
    pair_events,
)
from rashomon.harness.history.values import show, single_line

_MINIMIZED = ("overwritten in its past", "replicas disagree", "causal cycle")


@dataclass(eq=False)
class CausalOperation:
    """An operation in the causality graph."""

    operation: HistoryOperation
    session: int
    number: int
    """The position of the operation in its session, starting at 1."""
    read: Any = NO_VALUE
    written: Any = NO_VALUE
    previous: CausalOperation | None = None
    """The previous operation of the same session."""
    source: CausalOperation | None = None
    """The write whose value this operation read."""
    clock: list[int] = field(default_factory=list)
    """The vector clock of this operation.

    For each other session that writes, it holds the number of that session's operations that causally precede this
    operation. Consecutive nodes with equal clocks share one list, so the list must not be modified in place.
    """

    @property
    def key(self) -> str:
        return self.operation.key

    def causes(self) -> list[tuple[CausalOperation, int]]:
        """Return the immediate causal predecessors, each with its distance: 0 within the same session, and 1 otherwise."""
        previous = [] if self.previous is None else [(self.previous, 0)]
        return previous if self.source is None else [*previous, (self.source, 1)]


class _SessionWrites(NamedTuple):
    """The writes of one session to one key, in session order."""

    numbers: list[int]
    nodes: list[CausalOperation]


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
        self._effects: dict[CausalOperation, list[tuple[CausalOperation, int]]] = {}
        self._add_nodes(record, final_from)
        self._find_sources(record)
        self._columns: dict[int, int] = {}
        """Maps each session that writes to its index in the vector clocks."""
        self._writes: dict[str, dict[int, _SessionWrites]] = {}
        """The writes, grouped by key and then by session."""
        for node in self.nodes:
            if node.written is not NO_VALUE:
                self._columns.setdefault(node.session, len(self._columns))
                writes = self._writes.setdefault(node.key, {}).setdefault(node.session, _SessionWrites([], []))
                writes.numbers.append(node.number)
                writes.nodes.append(node)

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
                node = CausalOperation(operation, self.sessions, 1)
            else:
                node = CausalOperation(operation, previous.session, previous.number + 1, previous=previous)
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
            source, write = self._writes_by_value.get((node.key, node.read)), failed.get((node.key, node.read))
            observation = f"{_describe(node)} by {returned(node.operation)}"
            problem = problem_of_origin(
                node.operation, None if source is None else source.operation, write, observation
            )
            if problem is not None:
                proof = [node.operation, write if source is None else source.operation]
                self.unexplained.append((*problem, node, [operation for operation in proof if operation is not None]))
            elif source is not node:
                node.source = source

    def effects(self, node: CausalOperation) -> list[tuple[CausalOperation, int]]:
        """Return the immediate causal successors of a node, each with its distance: 0 within the same session, and 1
        otherwise.
        """
        if not self._effects:
            for effect in self.nodes:
                for cause, distance in effect.causes():
                    self._effects.setdefault(cause, []).append((effect, distance))
        return self._effects.get(node, [])

    def sorted(
        self, earlier: Mapping[CausalOperation, Sequence[CausalOperation]] | None = None
    ) -> list[CausalOperation]:
        """Return the nodes in topological order. `earlier` maps a node to additional nodes that must precede it.

        Raises `graphlib.CycleError` if the graph has a cycle.
        """
        sorter: TopologicalSorter[CausalOperation] = TopologicalSorter()
        for node in self.nodes:
            sorter.add(node, *(cause for cause, _ in node.causes()), *((earlier or {}).get(node, ())))
        return list(sorter.static_order())

    def set_clocks(self, nodes: Iterable[CausalOperation], budget: Budget) -> None:
        """Compute the vector clocks. `nodes` must be in topological order."""
        empty = [0] * len(self._columns)
        for node in nodes:
            budget.check()
            node.clock = empty if node.previous is None else node.previous.clock
            source = node.source
            if source is None or source.session == node.session or self.is_cause(source, node):
                continue  # the clock already covers the source's causal past
            node.clock = list(map(max, node.clock, source.clock))
            node.clock[self._columns[source.session]] = source.number

    def is_cause(self, write: CausalOperation, node: CausalOperation) -> bool:
        """Return whether `write` causally precedes `node`."""
        if write.session == node.session:
            return write.number < node.number
        return node.clock[self._columns[write.session]] >= write.number

    def other_writes(self, node: CausalOperation) -> list[CausalOperation]:
        """Return each session's last write to the node's key within the node's causal past.

        The write whose value the node read is omitted.
        """
        last_writes = []
        for session, writes in self._writes.get(node.key, {}).items():
            known = node.number - 1 if session == node.session else node.clock[self._columns[session]]
            index = bisect_right(writes.numbers, known)
            if index and writes.nodes[index - 1] is not node.source:
                last_writes.append(writes.nodes[index - 1])
        return last_writes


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
            return CheckResult(self.name, "unknown", f"the history is malformed: {error}")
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
            return CheckResult(self.name, "unknown", sentence, statistics={**statistics, "broken": 0})
        try:
            self._check_graph(graph, Budget(limits))
        except Stopped as stopped:
            if not self._findings:
                return CheckResult(self.name, "unknown", stopped.explanation, statistics=statistics)
        verdict: Verdict = "violation" if self._findings else "valid"
        sentence = (
            f"{self._broken} of {statistics['reads']} reads by {statistics['sessions']} processes are inconsistent"
        )
        if verdict == "valid":
            sentence = f"{self.valid_sentence}: {statistics['reads']} reads by {statistics['sessions']} processes"
        return CheckResult(self.name, verdict, sentence, self._findings, {**statistics, "broken": self._broken})

    def _check_graph(self, graph: CausalGraph, budget: Budget) -> None:
        for anomaly, sentence, node, proof in graph.unexplained:
            self._broken += 1
            self._add(anomaly, sentence, node.key, proof)
        try:
            nodes = graph.sorted()
        except CycleError as error:
            self._add_cycle(error.args[1][:-1])
            return
        graph.set_clocks(nodes, budget)
        self._check_reads(graph, budget)

    def _check_reads(self, graph: CausalGraph, budget: Budget) -> None:
        keys: set[str] = set()
        """The keys that already have a finding. Each key gets at most one."""
        for node in graph.nodes:
            budget.check()
            if node.read is NO_VALUE or (node.read is not None and node.source is None):
                continue
            others = graph.other_writes(node)
            if any(node.source is None or graph.is_cause(node.source, other) for other in others):
                self._broken += 1
                if node.key not in keys and len(self._findings) < MAX_FINDINGS:
                    keys.add(node.key)
                    self._add_overwritten(graph, node)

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
        if self._minimize and anomaly in _MINIMIZED:
            smaller = self._minimal_finding(anomaly, operations)
            if smaller is not None:
                self._findings.append(smaller)
                return
        end = last_return_ns(operations)
        as_json = [operation.as_json() for operation in operations]
        self._findings.append(Finding(self.name, anomaly, sentence, key, as_json, prefix_end=end, omission=omission))

    def _minimal_finding(self, anomaly: Anomaly, operations: Sequence[HistoryOperation]) -> Finding | None:
        """Return a finding of the same anomaly with fewer operations, or None if all of the operations are needed."""
        kept, smaller = list(operations), None
        index = 0
        while index < len(kept):
            fewer = kept[:index] + kept[index + 1 :]
            checker = type(self)(minimize=False)
            checker._check_graph(CausalGraph(PairedOperations(fewer)), Budget(Limits()))
            if [finding.anomaly for finding in checker._findings] == [anomaly]:
                kept, smaller, index = fewer, checker._findings[0], 0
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
        sentence = "\n".join(lines)
        self._add("causal cycle", sentence, cycle[0].key, [node.operation for node in cycle])

    def _add_overwritten(self, graph: CausalGraph, read: CausalOperation) -> None:
        """Add a finding for a stale read, using the overwriting write whose causal path crosses the fewest sessions."""
        back = _shortest_paths(read, CausalOperation.causes)
        onward = {} if read.source is None else _shortest_paths(read.source, graph.effects)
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
        sentence = "\n".join(lines)
        omission = Omission.of(write.operation, read.operation)
        self._add("overwritten in its past", sentence, read.key, [node.operation for node in path], omission)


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
        confirmed = (
            missing_write for missing_write in missing if any(read.began > last_round for read in missing_write.reads)
        )
        lost = [missing_write for missing_write in confirmed if missing_write.write.key not in client_bugs]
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
        earlier: dict[CausalOperation, list[CausalOperation]] = {}
        """For each write, the writes that must precede it according to the reads."""
        shown_by: dict[tuple[CausalOperation, CausalOperation], CausalOperation] = {}
        """For each pair of an earlier and a later write, the read that establishes their order."""
        for node in graph.nodes:
            budget.check()
            if node.source is None:
                continue
            for other in graph.other_writes(node):
                if (other, node.source) not in shown_by and other is not node:
                    shown_by[other, node.source] = node
                    earlier.setdefault(node.source, []).append(other)
        super()._check_reads(graph, budget)
        if self._findings:
            return
        pair = next((pair for pair in shown_by if pair[::-1] in shown_by), None)
        if pair is not None:
            self._add_disagreement(list(pair), shown_by)
            return
        try:
            graph.sorted(earlier)
        except CycleError as error:
            self._add_disagreement(error.args[1][:-1], shown_by)

    def _add_disagreement(
        self, cycle: list[CausalOperation], shown_by: dict[tuple[CausalOperation, CausalOperation], CausalOperation]
    ) -> None:
        self._broken += 1
        proof, parts = [], []
        for node, following in zip(cycle, [*cycle[1:], cycle[0]], strict=True):
            read = shown_by.get((node, following))
            if read is not None:
                path = _path_from(_shortest_paths(read, CausalOperation.causes), node)
                proof += [*_without_detours(path), following]
                value, before = show(written_value(following.operation)), show(written_value(node.operation))
                parts.append(
                    f"{who(read.operation)} read {value} in {single_line(read.key)}{via(read.operation)} "
                    f"with the write of {before} in its causal past, so {value} must be newer than {before}."
                )
            elif node.session != following.session or following is cycle[0]:
                proof += [node, following]
        conclusion = "No single order of the writes lets every read return the latest value."
        sentence = "\n".join(["Clients observed concurrent writes in contradictory orders.", *parts, conclusion])
        self._add("replicas disagree", sentence, cycle[0].key, [node.operation for node in proof])


# ---- paths


class _Step(NamedTuple):
    """The length of a shortest path to a node, and the previous node on that path."""

    distance: int
    previous: CausalOperation | None


def _shortest_paths(
    start: CausalOperation, neighbors: Callable[[CausalOperation], list[tuple[CausalOperation, int]]]
) -> dict[CausalOperation, _Step]:
    """Return the shortest paths from `start` to all reachable nodes. Each edge has a length of 0 or 1."""
    steps = {start: _Step(0, None)}
    queue = deque([start])
    while queue:
        node = queue.popleft()
        for neighbor, distance in neighbors(node):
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
    inner = zip(path, path[1:], path[2:], strict=False)
    ends = [node for before, node, after in inner if not before.session == node.session == after.session]
    return [path[0], *ends, *path[-1:]] if len(path) > 1 else list(path)


# ---- sentences


def _describe(node: CausalOperation) -> str:
    """Format an operation as a clause: `p3 wrote 5 to x (n1)`."""
    return f"{who(node.operation)} {_describe_action(node)}"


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
    parts: list[str] = []
    previous: CausalOperation | None = None
    for node in nodes:
        if previous is not None and previous.session == node.session:
            parts[-1] += f" and then {_describe_action(node)}"
        else:
            parts.append(_describe(node))
        previous = node
    return [f"{part}." for part in parts]
