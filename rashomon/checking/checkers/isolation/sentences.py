"""Writes the text of isolation findings, with a reason for every edge of a dependency cycle."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Any, Final, NamedTuple

from rashomon.checking.checkers.isolation.contradictions import ContradictingSteps
from rashomon.checking.checkers.isolation.cycles import CycleEdge
from rashomon.checking.checkers.isolation.models import RW, SESSION, TIME, WR, WW, Contradiction
from rashomon.checking.checkers.isolation.proofs import ExcludedOrder, IsolationProof
from rashomon.checking.checkers.isolation.transactions import (
    APPEND,
    NOWHERE,
    OK,
    READ_UNKNOWN,
    READ_VALUE,
    WRITE,
    TransactionHistory,
)
from rashomon.checking.checkers.text.describe import seen as show_read
from rashomon.checking.checkers.text.initial_value_hint import initial_value_hint
from rashomon.checking.history.values import first_difference, show
from rashomon.common.text import join_names

_CONTRADICTIONS: Final[dict[Contradiction, tuple[str, ...]]] = {
    "element twice": (
        "A list contained the same element twice.",
        "{reader} read {value} twice in {key}, but {writer} appended it once.",
    ),
    "value from nowhere": (
        "A transaction read a value that was never written.",
        "{reader} read {seen} in {key}.",
    ),
    "aborted read": (
        "A transaction read a write of an aborted transaction.",
        "{reader} read the {value} that {writer} wrote to {key}, but {writer} had failed.",
    ),
    "intermediate read": (
        "A transaction read an intermediate value of another transaction.",
        "{reader} read the {value} that {writer} wrote to {key}, which was not its last write to that key.",
    ),
    "future read": (
        "A transaction read its own write before it made that write.",
        "{reader} read {value} in {key}, and wrote that value only afterwards.",
    ),
    "lists differ": (
        "Two reads of a list returned incompatible orders.",
        "{reader} read {seen} in {key}.",
        "{writer} read {value}.",
        "Neither list is a prefix of the other.",
    ),
    "appends out of order": (
        "The appends of one transaction were read in the wrong order.",
        "{writer} appended {seen} to {key} and then {value}.",
    ),
    "own write missed": (
        "A transaction did not see its own write.",
        "{reader} wrote {value} to {key}, and then read {seen}.",
    ),
    "read changed": (
        "A transaction read a key twice and got different results.",
        "{reader} read {seen} in {key} and then {value}, without writing that key in between.",
    ),
}
"""The templates for the lines of a finding, for each anomaly that is not a cycle.

`{seen}` is the value of the first contradicting step, and `{value}` is the value of the last.
"""
_CYCLE_HEADLINES: Final = {
    "lost write": "An acknowledged append was missing from every read.",
    "stale read": "A transaction missed a write that precedes it.",
    "read from the future": "A transaction read a write of a transaction that must come after it.",
    "writes out of order": "Writes took effect in a different order than their transactions ran.",
    "circular information flow": "Transactions depend on each other's writes in a cycle.",
    "dirty write": "Transactions wrote to the same keys in contradictory orders.",
    "lost update": "A transaction updated a key without seeing an earlier update of that key.",
    "read skew": "A transaction read an inconsistent snapshot.",
    "write skew": "Transactions missed each other's writes, so no serial order explains them.",
    "long fork": "Transactions observed writes in incompatible orders.",
}
_ACTIONS: Final = {"r": "read {value} in {key}", "w": "wrote {value} to {key}", "append": "appended {value} to {key}"}
_MAX_DESCRIBED = 3
"""The maximum number of witness transactions that a finding describes. It also limits the steps described for each
witness.
"""


class MissedEdge(NamedTuple):
    edge: CycleEdge
    """The rw edge from the transaction that has missed a write to the writer."""
    is_stale: bool
    """Whether the reader had to see the write because it began later, and not because of anything that it read or wrote."""


def missed_write(proof: IsolationProof) -> MissedEdge | None:
    """Return the write that a read has missed, or None if the proof's cycle has several such writes, or none.

    T1 writes x, then T2 writes y, then T3 reads x without that write      a stale read
    T1 writes x, then T2 writes y; T3 reads the old x and the new y        a read skew: T3 may have begun before T1
    """
    rw_count = sum(edge.kind == RW for edge in proof.cycle)
    cycles = [proof.cycle] if rw_count else [excluded.cycle for excluded in proof.excluded_orders]
    missed = (
        MissedEdge(edge, cycle[position - 1].kind in (SESSION, TIME))
        for cycle in cycles
        for position, edge in enumerate(cycle)
        if edge.kind == RW
    )
    return max(missed, key=lambda missed: missed.is_stale, default=None) if rw_count <= 1 else None


def proof_name(history: TransactionHistory, proof: IsolationProof, losing_edges: Collection[int]) -> str:
    """Return the name of the anomaly for a proof's dependency cycle, such as `write skew`.

    `losing_edges` are the kinds of edges that prove a loss if they lead to an append that was never read.
    """
    kinds = [edge.kind for edge in proof.cycle]
    rw_count = kinds.count(RW)
    if SESSION in kinds or TIME in kinds:
        if rw_count <= 1 and any(edge.kind in losing_edges and _is_lost(history, edge) for edge in proof.cycle):
            return "lost write"
        if missed := missed_write(proof):
            return "stale read" if missed.is_stale else "read skew"
        if not rw_count:
            return "read from the future" if WR in kinds else "writes out of order"
    if not rw_count and not proof.excluded_orders:
        return "circular information flow" if WR in kinds else "dirty write"
    if rw_count <= 1:
        is_of_one_key = set(kinds) == {RW, WW} and len({history.step_key[edge.step] for edge in proof.cycle}) == 1
        return "lost update" if is_of_one_key else "read skew"
    has_adjacent_rw = any(kind == next_kind == RW for kind, next_kind in zip(kinds, kinds[1:] + kinds[:1], strict=True))
    return "write skew" if has_adjacent_rw else "long fork"


class TransactionNames:
    """Names transactions T1, T2 and so on. The first mention of a transaction also gives its location and replica."""

    def __init__(self, history: TransactionHistory) -> None:
        self._history = history
        self.numbers: dict[int, int] = {}

    def __call__(self, transaction: int) -> str:
        if transaction in self.numbers:
            return f"T{self.numbers[transaction]}"
        self.numbers[transaction] = len(self.numbers) + 1
        location = self._history.location(transaction)
        replica = self._history.replica(transaction)
        return f"T{self.numbers[transaction]} ({location}{f', on {replica}' if replica else ''})"


def explain_proof(history: TransactionHistory, proof: IsolationProof, name: str, names: TransactionNames) -> list[str]:
    """Return the lines of a finding for a cycle: a headline, each inferred order of writes, and each edge with its reason."""
    if proof.is_example:
        return [
            "Every possible order of the writes leads to a dependency cycle.",
            "The following cycle results from one of these orders.",
            *_explain_cycle(history, names, proof.cycle),
        ]
    orders = [f"{_explain_order(history, names, excluded)}." for excluded in proof.excluded_orders]
    return [_CYCLE_HEADLINES[name], *orders, *_explain_cycle(history, names, proof.cycle)]


def explain_witnesses(history: TransactionHistory, proof: IsolationProof, names: TransactionNames) -> list[str]:
    """Return the lines of a finding that describe the other transactions that its proof depends on, if there are any."""
    if not proof.witnesses:
        return []
    steps = proof.contradiction.steps if proof.contradiction else [edge.step for edge in proof.cycle]
    keys = {int(history.step_key[step]) for step in steps if step != NOWHERE}
    described, others = proof.witnesses[:_MAX_DESCRIBED], proof.witnesses[_MAX_DESCRIBED:]
    parts = [f"{names(witness)}, which {_describe_steps(history, witness, keys)}" for witness in described]
    if others:
        replicas = sorted(set(filter(None, map(history.replica, others))))
        parts.append(f"{len(others):,} more{f' (on {join_names(replicas)})' if replicas else ''}")
    return [f"This also depends on {part}." for part in parts]


def _describe_steps(history: TransactionHistory, transaction: int, keys: set[int]) -> str:
    """Describe a transaction's steps on the given keys, or its steps on any key if it used none of these keys."""
    steps = [step for step in history.steps_of(transaction) if history.step_kind[step] != READ_UNKNOWN]
    steps = [step for step in steps if history.step_key[step] in keys] or steps
    parts = [
        _ACTIONS[f].format(value=show_read(value), key=show_key(key))
        for f, key, value in map(history.as_written, steps[:_MAX_DESCRIBED])
    ]
    return join_names(parts) or "has no steps"


def _explain_order(history: TransactionHistory, names: TransactionNames, excluded: ExcludedOrder) -> str:
    """Say which of two writes came first, and why. The opposite order would create a cycle."""
    index = next(index for index, edge in enumerate(excluded.cycle) if edge.choice == excluded.order.choice)
    wrong, rest = excluded.cycle[index], [*excluded.cycle[index + 1 :], *excluded.cycle[:index]]
    key = show_key(history.as_written(excluded.order.step)[1])
    order = f"{names(excluded.order.target)} wrote {key} before {names(excluded.order.source)} did"
    reasons = [
        f"{_process(history, edge.source)} ran {names(edge.source)} before {names(edge.target)}"
        if edge.kind == SESSION
        else _reason(history, edge, names(edge.source), names(edge.target))
        for edge in rest
    ]
    if wrong.kind == RW:
        reasons.append(f"{names(wrong.source)} still read {_read(history, wrong)} in {key}")
    return f"{order}, because {' and '.join(reasons)}"


def _explain_cycle(history: TransactionHistory, names: TransactionNames, cycle: Sequence[CycleEdge]) -> list[str]:
    """Return one sentence for each edge of a cycle."""
    lines = []
    for edge in cycle:
        order = f"{names(edge.source)} must come before {names(edge.target)}"
        lines.append(f"{order}, because {_reason(history, edge, names(edge.source), names(edge.target))}.")
    return [*lines[:-1], f"But {lines[-1]}"]


def _reason(history: TransactionHistory, edge: CycleEdge, source: str, target: str) -> str:
    if edge.kind == SESSION:
        return f"{_process(history, edge.source)} ran them in this order"
    if edge.kind == TIME:
        return f"{source} returned before {target} was called"
    f, name, value = history.as_written(edge.step)
    key, written = show_key(name), show(value)
    if edge.kind == WR:
        return f"{target} read the {written} that {source} wrote to {key}"
    if edge.kind == RW and f == "append":
        never_read = ", which was never read" if _is_lost(history, edge) else ""
        return f"{source} read {key} without the {written} that {target} appended{never_read}"
    if edge.kind == RW:
        return f"{source} read {_read(history, edge)} in {key}, which {target} overwrote with {written}"
    if _is_lost(history, edge):
        return f"reads of {key} contained the {_last_write(history, edge)} of {source}, but never the {written} of {target}"
    if (own := _write_seen_overwritten(history, edge)) is not None:
        return f"{source} wrote {own} to {key}, and then read the {written} that {target} wrote"
    return f"{target} wrote {written} to {key} after {source} wrote {_last_write(history, edge)}"


def _source_steps(history: TransactionHistory, edge: CycleEdge) -> list[int]:
    """Return the steps in which the source of an edge accessed the edge's key."""
    return [step for step in history.steps_of(edge.source) if history.step_key[step] == history.step_key[edge.step]]


def _write_seen_overwritten(history: TransactionHistory, edge: CycleEdge) -> str | None:
    """Format the value that the source of a ww edge wrote before it read the target's value, or return None if it did not."""
    own = None
    for step in _source_steps(history, edge):
        if history.step_kind[step] == WRITE:
            own = show(history.as_written(step)[2])
        elif (
            own and history.step_kind[step] == READ_VALUE and history.step_value[step] == history.step_value[edge.step]
        ):
            return own
    return None


def _is_lost(history: TransactionHistory, edge: CycleEdge) -> bool:
    """Return whether an edge leads to an append that was acknowledged but never read."""
    is_acknowledged = history.step_kind[edge.step] == APPEND and history.outcome[edge.target] == OK
    return bool(is_acknowledged) and not history.is_in_longest_list(edge.step)


def _read(history: TransactionHistory, edge: CycleEdge) -> str:
    """Format the value that the source transaction of an edge read from the edge's key."""
    return show(history.as_written(_source_steps(history, edge)[0])[2])


def _last_write(history: TransactionHistory, edge: CycleEdge) -> str:
    steps = [step for step in _source_steps(history, edge) if history.step_kind[step] in (APPEND, WRITE)]
    return show(history.as_written(steps[-1])[2])


def show_key(name: Any) -> str:
    """Format a key for a finding: `x`, or `key 7` if it is not an identifier."""
    return name if isinstance(name, str) and name.isidentifier() else f"key {show(name)}"


def _process(history: TransactionHistory, transaction: int) -> str:
    name = history.process_names[int(history.process[transaction])]
    return f"process {name}" if isinstance(name, int) else name


def explain_contradiction(
    history: TransactionHistory, anomaly: ContradictingSteps, names: TransactionNames
) -> list[str]:
    """Return the lines of a finding for an anomaly that is not a cycle."""
    reader, writer = map(history.transaction_of, (anomaly.steps[0], anomaly.steps[-1]))
    _, key, seen = history.as_written(anomaly.steps[0])
    _, _, value = history.as_written(anomaly.steps[-1])
    words = {"seen": show_read(seen), "value": show_read(value), "key": show_key(key)}
    if anomaly.kind == "lists differ":
        words |= dict(zip(("seen", "value"), _where_they_differ(seen, value), strict=True))
    if anomaly.kind != "appends out of order":
        words["reader"] = names(reader)
    words["writer"] = names(writer)
    lines = [line.format(**words) for line in _CONTRADICTIONS[anomaly.kind]]
    is_register = history.step_kind[anomaly.steps[0]] == READ_VALUE
    if anomaly.kind == "value from nowhere" and is_register and history.initial is None:
        lines.append(initial_value_hint(show_read(seen)))
    return lines


def _where_they_differ(first_list: Sequence[Any], second_list: Sequence[Any]) -> tuple[str, str]:
    """Format two lists, showing only the first element at which they differ and its neighbors."""
    index = first_difference(first_list, second_list) or 0
    first, end = max(0, index - 1), index + 2

    def show_part(values: Sequence[Any]) -> str:
        shown = ", ".join(map(show_read, values[first:end]))
        return f"[{'..., ' if first else ''}{shown}{', ...' if end < len(values) else ''}]"

    return show_part(first_list), show_part(second_list)
