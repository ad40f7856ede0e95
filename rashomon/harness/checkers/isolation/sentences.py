"""Writes the text of isolation findings, with a reason for every edge of a dependency cycle."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from rashomon.harness.checkers.describe import seen as shorten
from rashomon.harness.checkers.isolation.contradictions import Found
from rashomon.harness.checkers.isolation.cycles import CycleEdge
from rashomon.harness.checkers.isolation.models import RW, SESSION, TIME, WR, WW, Contradiction
from rashomon.harness.checkers.isolation.proofs import IsolationProof, Lemma
from rashomon.harness.checkers.isolation.transactions import (
    APPEND,
    NOWHERE,
    OK,
    READ_UNKNOWN,
    READ_VALUE,
    WRITE,
    TransactionHistory,
)
from rashomon.harness.history.values import canonical, show

_CONTRADICTIONS: Final[dict[Contradiction, str]] = {
    "element twice": "{reader} read {value} twice in {key}, but {writer} appended it once",
    "value from nowhere": "{reader} read {seen} in {key}, with a value that nobody wrote",
    "aborted read": "{reader} read the {value} that {writer} wrote to {key}, but {writer} had failed",
    "intermediate read": "{reader} read {key} when {writer} had written {value} there, and not yet its last value",
    "future read": "{reader} read its own {value} in {key} before it wrote it",
    "lists differ": "{reader} read {seen} in {key}, and {writer} read {value}: neither is the beginning of the other",
    "appends out of order": "{writer} appended {seen} to {key} and then {value}, but they were read in another order",
    "own write missed": "{reader} read {seen} in {key}, without the {value} that it had written before",
    "read changed": "{reader} read {seen} in {key}, and then {value}, though it wrote nothing there in between",
}
"""By kind, with the steps of the reader and of the writer."""
_ACTIONS: Final = {"r": "read {value} in {key}", "w": "wrote {value} to {key}", "append": "appended {value} to {key}"}
_MAX_DESCRIBED = 3
"""The maximum number of witness transactions that a finding describes, and of steps for each witness."""


def proof_name(history: TransactionHistory, proof: IsolationProof) -> str:
    """Return the name of the anomaly for a proof's dependency cycle, such as `write skew`."""
    kinds = [link.kind for link in proof.cycle]
    misses = kinds.count(RW)
    if SESSION in kinds or TIME in kinds:
        if misses <= 1 and any(link.kind in (WW, RW) and _is_lost(history, link) for link in proof.cycle):
            return "lost write"
        is_order_forced_by_read = any(link.kind == RW for lemma in proof.lemmas for link in lemma.cycle)
        if misses == 1 or (not misses and is_order_forced_by_read):
            return "stale read"
        if not misses:
            return "read from the future" if WR in kinds else "writes out of order"
    if not misses and not proof.lemmas:
        return "circular information flow" if WR in kinds else "dirty write"
    if misses <= 1:
        is_of_one_key = set(kinds) == {RW, WW} and len({history.step_key[link.step] for link in proof.cycle}) == 1
        return "lost update" if is_of_one_key else "read skew"
    has_neighbours = any(one == other == RW for one, other in zip(kinds, kinds[1:] + kinds[:1], strict=True))
    return "write skew" if has_neighbours else "long fork"


class TransactionNames:
    """Names transactions T1, T2 and so on. The first mention of a transaction also gives its location and replica."""

    def __init__(self, history: TransactionHistory) -> None:
        self._history = history
        self.numbers: dict[int, int] = {}

    def __call__(self, transaction: int) -> str:
        if transaction in self.numbers:
            return f"T{self.numbers[transaction]}"
        self.numbers[transaction] = len(self.numbers) + 1
        place, replica = self._history.place(transaction), self._history.replica(transaction)
        return f"T{self.numbers[transaction]} ({place}{f', on {replica}' if replica else ''})"


def explain_proof(history: TransactionHistory, proof: IsolationProof, names: TransactionNames) -> str:
    """Return a sentence with a reason for each arrow of a cycle, and for each order of writes that nobody saw."""
    if proof.is_example:
        return (
            f"Every order of the writes leads to a cycle. In one order, {_explain_cycle(history, names, proof.cycle)}"
        )
    orders = [f"{_explain_order(history, names, lemma)}. " for lemma in proof.lemmas]
    return "".join([*orders, "So " if orders else "", _explain_cycle(history, names, proof.cycle)])


def explain_witnesses(history: TransactionHistory, proof: IsolationProof, names: TransactionNames) -> str:
    """Return the text that follows the explanation of a proof and introduces its witnesses. It is empty if there are none."""
    if not proof.witnesses:
        return ""
    steps = proof.contradiction.steps if proof.contradiction else [link.step for link in proof.cycle]
    keys = {int(history.step_key[step]) for step in steps if step != NOWHERE}
    described, others = proof.witnesses[:_MAX_DESCRIBED], proof.witnesses[_MAX_DESCRIBED:]
    parts = [f"{names(witness)}, which {_describe_steps(history, witness, keys)}" for witness in described]
    if others:
        replicas = sorted(set(filter(None, map(history.replica, others))))
        parts.append(f"{len(others):,} more{f' (on {_enumerate(replicas)})' if replicas else ''}")
    return f". This also depends on {', and on '.join(parts)}"


def _describe_steps(history: TransactionHistory, transaction: int, keys: set[int]) -> str:
    """Describe a transaction's steps on the given keys, or its steps on any key if it used none of these keys."""
    steps = [step for step in history.steps_of(transaction) if history.step_kind[step] != READ_UNKNOWN]
    steps = [step for step in steps if history.step_key[step] in keys] or steps
    parts = [
        _ACTIONS[f].format(value=shorten(value), key=show_key(key))
        for f, key, value in map(history.as_written, steps[:_MAX_DESCRIBED])
    ]
    return _enumerate(parts) or "has no steps"


def _enumerate(parts: Sequence[str]) -> str:
    return " and ".join(filter(None, [", ".join(parts[:-1]), *parts[-1:]]))


def _explain_order(history: TransactionHistory, names: TransactionNames, lemma: Lemma) -> str:
    """Say which of two writes came first, and why. The opposite order would create a cycle."""
    place = next(place for place, link in enumerate(lemma.cycle) if link.choice == lemma.order.choice)
    wrong, rest = lemma.cycle[place], [*lemma.cycle[place + 1 :], *lemma.cycle[:place]]
    key = show_key(history.as_written(lemma.order.step)[1])
    order = f"{names(lemma.order.target)} wrote {key} before {names(lemma.order.source)} did"
    reasons = [
        f"{_process(history, link.source)} ran {names(link.source)} before {names(link.target)}"
        if link.kind == SESSION
        else _reason(history, link, names(link.source), names(link.target))
        for link in rest
    ]
    if wrong.kind == RW:
        reasons.append(f"{names(wrong.source)} still read {_read(history, wrong)} in {key}")
    return f"{order}, because {' and '.join(reasons)}"


def _explain_cycle(history: TransactionHistory, names: TransactionNames, links: Sequence[CycleEdge]) -> str:
    parts = []
    for link in links:
        first = f"{names(link.source)} must come before {names(link.target)}"
        parts.append(f"{first}, because {_reason(history, link, names(link.source), names(link.target))}")
    return f"{'; '.join(parts[:-1])}; but {parts[-1]}"


def _reason(history: TransactionHistory, link: CycleEdge, one: str, other: str) -> str:
    if link.kind == SESSION:
        return f"{_process(history, link.source)} ran them in this order"
    if link.kind == TIME:
        return f"{one} had returned when {other} was called"
    f, name, value = history.as_written(link.step)
    key, written = show_key(name), show(value)
    if link.kind == WR:
        return f"{other} read the {written} that {one} wrote to {key}"
    if link.kind == RW and f == "append":
        ever = ", and nobody ever read that" if _is_lost(history, link) else ""
        return f"{one} read {key} without the {written} that {other} wrote there{ever}"
    if link.kind == RW:
        return f"{one} read {_read(history, link)} in {key}, which {other} replaced by {written}"
    if _is_lost(history, link):
        return f"{key} was read with the {_last_write(history, link)} of {one}, and never with the {written} of {other}"
    return f"{other} wrote {written} to {key} after the {_last_write(history, link)} of {one}"


def _is_lost(history: TransactionHistory, link: CycleEdge) -> bool:
    """Return whether an edge leads to an append that was acknowledged but never read."""
    if history.step_kind[link.step] != APPEND or history.outcome[link.target] != OK:
        return False
    key = history.step_key[link.step]
    read = history.element_value[history.first_element[key] : history.first_element[key + 1]]
    return history.step_value[link.step] not in read


def _read(history: TransactionHistory, link: CycleEdge) -> str:
    """Format the value that the source transaction of an edge read from the edge's key."""
    key = history.step_key[link.step]
    return show(
        next(history.as_written(step)[2] for step in history.steps_of(link.source) if history.step_key[step] == key)
    )


def _last_write(history: TransactionHistory, link: CycleEdge) -> str:
    key = history.step_key[link.step]
    steps = [
        step
        for step in history.steps_of(link.source)
        if history.step_kind[step] in (APPEND, WRITE) and history.step_key[step] == key
    ]
    return show(history.as_written(steps[-1])[2])


def show_key(name: Any) -> str:
    """Format a key for a finding: `x`, or `key 7` if it is not an identifier."""
    return name if isinstance(name, str) and name.isidentifier() else f"key {show(name)}"


def _process(history: TransactionHistory, transaction: int) -> str:
    name = history.process_names[int(history.process[transaction])]
    return f"process {name}" if isinstance(name, int) else name


def explain_contradiction(history: TransactionHistory, found: Found, names: TransactionNames) -> str:
    """Return a sentence about steps that contradict each other."""
    reader, writer = (int(history.step_transaction[step]) for step in (found.steps[0], found.steps[-1]))
    _, key, seen = history.as_written(found.steps[0])
    _, _, value = history.as_written(found.steps[-1])
    words = {"seen": shorten(seen), "value": shorten(value), "key": show_key(key)}
    if found.kind == "lists differ":
        words |= dict(zip(("seen", "value"), _where_they_differ(seen, value), strict=True))
    if found.kind == "appends out of order":
        return _CONTRADICTIONS[found.kind].format(writer=names(writer), **words)
    sentence = _CONTRADICTIONS[found.kind].format(reader=names(reader), writer=names(writer), **words)
    is_register = history.step_kind[found.steps[0]] == READ_VALUE
    if found.kind == "value from nowhere" and is_register and history.initial is None:
        sentence += f" (if all registers hold it at first: `rashomon check --initial {shorten(seen)}`)"
    return sentence


def _where_they_differ(one: Sequence[Any], other: Sequence[Any]) -> tuple[str, str]:
    """Format two lists, showing only the first element at which they differ and its neighbors."""
    pairs = zip(map(canonical, one), map(canonical, other), strict=False)
    place = next((place for place, (mine, its) in enumerate(pairs) if mine != its), 0)
    first, end = max(0, place - 1), place + 2

    def show_part(values: Sequence[Any]) -> str:
        shown = ", ".join(map(shorten, values[first:end]))
        return f"[{'..., ' if first else ''}{shown}{', ...' if end < len(values) else ''}]"

    return show_part(one), show_part(other)
