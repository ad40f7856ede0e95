"""A brute-force reference checker of isolation levels for small histories. It uses no dependency graph.

The checker searches for an execution that satisfies the level's definition:

- serializable: Transactions run one after another.
- snapshot-isolation: Each transaction sees the state that was committed at its start. Overlapping transactions do not
  write the same key.
- parallel-snapshot-isolation: Each transaction sees a set of other transactions, including everything that they saw. If
  two transactions write the same key, one of them saw the other.
- read-atomic: All transactions are in one total order. A transaction sees the transactions that it read from. For each
  key, it reads the last write among the transactions that it sees.
- causal: Like read-atomic, but a transaction also sees everything that its visible transactions saw.
- read-committed: Each read sees the state after some earlier transaction. Once a transaction has written a key, it sees
  the state just before itself, plus its own writes so far.
- read-uncommitted: The writes to all keys follow one order of the transactions, and every value that is read was
  written. Once a transaction has written a register, another transaction's value there is a later write.

`order` specifies which transactions a transaction must see: none, the earlier transactions of its process, or all
transactions that returned before it began.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from itertools import combinations, pairwise, permutations
from typing import Any, NamedTuple

Pairs = frozenset[tuple[int, int]]


class Transaction(NamedTuple):
    process: int
    type: str
    call: int
    end: int
    steps: list[list[Any]]

    @property
    def written(self) -> set[Any]:
        return {key for f, key, _ in self.steps if f != "r"}


def events(history: Sequence[Transaction], versions: Mapping[int, int] | None = None) -> list[dict[str, Any]]:
    """Return the history in Elle's format. A register step whose value is in `versions` gets that version as a last
    element.

    If a transaction has no response, the version of its write is reported by the readers of the value. The write itself
    carries the version only if there is no such reader.
    """
    versions = versions or {}
    read = {
        value for txn in history if txn.type == "ok" for f, _, value in txn.steps if f == "r" and type(value) is int
    }
    timed_events = []
    for txn in history:
        numbered = versions.keys() if txn.type == "ok" else versions.keys() - read
        steps = [
            [f, key, value, versions[value]]
            if f != "append" and type(value) is int and value in numbered
            else [f, key, value]
            for f, key, value in txn.steps
        ]
        invoked = [[f, key, None] if f == "r" else [f, key, value, *rest] for f, key, value, *rest in steps]
        completed = steps if txn.type == "ok" else invoked
        timed_events.append((txn.call, {"process": txn.process, "type": "invoke", "f": "txn", "value": invoked}))
        timed_events.append((txn.end, {"process": txn.process, "type": txn.type, "f": "txn", "value": completed}))
    return [event for _, event in sorted(timed_events, key=lambda timed_event: timed_event[0])]


def fits(history: Sequence[Transaction], level: str, order: str, versions: Mapping[int, int] | None = None) -> bool:
    """Whether the history fits the level: `order` is "", "session" or "time".

    `versions` has for some written values the number that the store gave them.
    """
    certain = [txn for txn in history if txn.type == "ok"]
    if level == "read-uncommitted":
        before = _before(certain, order) | _numbered(certain, versions or {}) | _overwritten(certain)
        return _reads_only_written_values(history) and _read_uncommitted(certain, before)
    unknown = [txn for txn in history if txn.type == "info"]
    for count in range(len(unknown) + 1):
        for happened in combinations(unknown, count):
            present = [*certain, *happened]
            before, numbered = _before(present, order), _numbered(present, versions or {})
            if level in ("causal", "read-atomic"):
                found = _atomic(present, before, numbered, level == "causal")
            else:
                found = _TESTS[level](present, before | numbered)
            if found:
                return True
    return False


def excerpt(history: Sequence[Transaction], members: Sequence[Transaction]) -> list[Transaction]:
    """Return some transactions of a history without the reads and list elements that the other transactions wrote."""
    omitted = {
        (key, value)
        for transaction in history
        if transaction not in members
        for f, key, value in transaction.steps
        if f != "r"
    }

    def reduced(steps: list[list[Any]]) -> Iterator[list[Any]]:
        for f, key, value in steps:
            if isinstance(value, list):
                yield [f, key, [element for element in value if (key, element) not in omitted]]
            elif (key, value) not in omitted:
                yield [f, key, value]

    return [member._replace(steps=list(reduced(member.steps))) if member.type == "ok" else member for member in members]


def _before(history: Sequence[Transaction], order: str) -> Pairs:
    """Return which transactions must come before which others."""
    return frozenset(
        (i, j)
        for i, txn in enumerate(history)
        for j, other in enumerate(history)
        if order and txn.type == "ok" and txn.end < other.call and (order == "time" or txn.process == other.process)
    )


def _numbered(history: Sequence[Transaction], versions: Mapping[int, int]) -> Pairs:
    """Return which transactions wrote a key before which others, as the store says."""
    last = [{key: versions.get(value) for f, key, value in txn.steps if f == "w"} for txn in history]
    return frozenset(
        (i, j)
        for i, txn in enumerate(last)
        for j, other in enumerate(last)
        if any(version and version < (other.get(key) or 0) for key, version in txn.items())
    )


def _overwritten(history: Sequence[Transaction]) -> Pairs:
    """Return which transactions wrote a register, and then read the value of which other transaction there."""
    return frozenset(
        (i, j)
        for i, txn in enumerate(history)
        for (f, key, _), (later_f, later_key, value) in combinations(txn.steps, 2)
        for j, other in enumerate(history)
        if i != j and (f, later_f, later_key) == ("w", "r", key) and ["w", key, value] in other.steps
    )


def _orders(count: int, before: Pairs) -> Iterator[tuple[int, ...]]:
    for order in permutations(range(count)):
        place = {txn: at for at, txn in enumerate(order)}
        if all(place[i] < place[j] for i, j in before):
            yield order


def _run(txn: Transaction, state: dict[Any, Any]) -> dict[Any, Any] | None:
    """Return the state after a transaction that begins in `state`; None if it read something else."""
    state = dict(state)
    for f, key, value in txn.steps:
        if f == "append":
            state[key] = (*state.get(key, ()), value)
        elif f == "w":
            state[key] = value
        elif txn.type == "ok" and not _same(value, state.get(key)):
            return None
    return state


def _same(read: Any, held: Any) -> bool:
    return list(read or ()) == list(held or ()) if isinstance(read, list) or isinstance(held, tuple) else read == held


def _serializable(history: Sequence[Transaction], before: Pairs) -> bool:
    for order in _orders(len(history), before):
        state: dict[Any, Any] | None = {}
        for number in order:
            state = _run(history[number], state)
            if state is None:
                break
        else:
            return True
    return False


def _snapshot_isolation(history: Sequence[Transaction], before: Pairs) -> bool:
    """Tries all orders of starts and commits, one event after the other."""

    def go_on(state: dict[Any, Any], started: dict[int, tuple[dict[Any, Any], set[Any]]], done: frozenset[int]) -> bool:
        """`started`: by running transaction its snapshot, and the keys that were committed since."""
        if len(done) == len(history):
            return True
        for number, txn in enumerate(history):
            if number in done:
                continue
            if number in started:
                snapshot, since = started[number]
                if since & txn.written:
                    continue
                after = _run(txn, snapshot)
                assert after is not None
                new = state | {key: after[key] for key in txn.written}
                others = {i: (old, keys | txn.written) for i, (old, keys) in started.items() if i != number}
                if go_on(new, others, done | {number}):
                    return True
            elif (
                all(i in done for i, j in before if j == number)
                and _run(txn, state) is not None
                and go_on(state, {**started, number: (state, set())}, done)
            ):
                return True
        return False

    return go_on({}, {}, frozenset())


@cache
def _partial_orders(count: int) -> list[Pairs]:
    """All transitive relations without a circle, by adding one element after the other."""
    if not count:
        return [frozenset()]
    found, last = set(), count - 1
    for smaller in _partial_orders(last):
        others = range(last)
        for below in _subsets(others):
            if any(j in below and i not in below for i, j in smaller):
                continue
            for above in _subsets([txn for txn in others if txn not in below]):
                if any(i in above and j not in above for i, j in smaller):
                    continue
                if all((i, j) in smaller for i in below for j in above):
                    found.add(smaller | {(i, last) for i in below} | {(last, j) for j in above})
    return list(found)


def _subsets(items: Iterable[int]) -> Iterator[set[int]]:
    items = list(items)
    for count in range(len(items) + 1):
        yield from map(set, combinations(items, count))


def _parallel_snapshot_isolation(history: Sequence[Transaction], before: Pairs) -> bool:
    numbers = range(len(history))
    conflicts = [(i, j) for i in numbers for j in numbers if i < j and history[i].written & history[j].written]
    for seen in _partial_orders(len(history)):
        if (
            before <= seen
            and all((i, j) in seen or (j, i) in seen for i, j in conflicts)
            and _all_explained(history, seen)
        ):
            return True
    return False


def _all_explained(history: Sequence[Transaction], seen: Pairs) -> bool:
    for number, txn in enumerate(history):
        visible = {i for i in range(len(history)) if (i, number) in seen}
        in_order = sorted(visible, key=lambda i: sum((j, i) in seen for j in visible))
        state: dict[Any, Any] = {}
        for other in in_order:
            for f, key, value in history[other].steps:
                if f != "r":
                    state[key] = value if f == "w" else (*state.get(key, ()), value)
        if _run(txn, state) is None:
            return False
    return True


def _atomic(history: Sequence[Transaction], before: Pairs, numbered: Pairs, is_causal: bool) -> bool:
    """Tries all orders of the transactions. The versions of a key are in that order, and each list has all that came before."""
    for order in _orders(len(history), before | numbered):
        versions: dict[Any, list[tuple[int | None, Any]]] = {}
        """The writer and the value of each version, by key."""
        for number in order:
            after: dict[Any, Any] = {}
            for f, key, value in history[number].steps:
                if f != "r":
                    held = after.get(key, versions.setdefault(key, [(None, None)])[-1][1])
                    after[key] = value if f == "w" else (*(held or ()), value)
            for key, value in after.items():
                versions[key].append((number, value))
        seen = [{i for i, j in before if j == number} for number in range(len(history))]
        reads = []
        for number in order:
            found = _versions_read(history[number], number, versions)
            if found is None or any(
                order.index(writer) > order.index(number) for _, writer in found if writer is not None
            ):
                break
            reads += [(number, key, writer) for key, writer in found]
            for _, writer in found:
                if writer is not None:
                    seen[number] |= {writer} | (seen[writer] if is_causal else set())
            if is_causal:
                seen[number] |= {txn for other in seen[number] for txn in seen[other]}
        else:
            places = {(key, writer): place for key, held in versions.items() for place, (writer, _) in enumerate(held)}
            if all(
                places.get((key, other), -1) <= places.get((key, writer), 0)
                for number, key, writer in reads
                for other in seen[number]
            ):
                return True
    return False


def _versions_read(
    txn: Transaction, number: int, versions: dict[Any, list[tuple[int | None, Any]]]
) -> list[tuple[Any, int | None]] | None:
    """Return whose versions a transaction read, by key; None if it read something else."""
    if txn.type != "ok":
        return []
    found, first, own = [], {}, dict.fromkeys(txn.written, 0)
    for f, key, value in txn.steps:
        if f != "r":
            own[key] += 1
            first[key] = [value]
        elif own.get(key):
            mine = next(held for writer, held in versions[key] if writer == number)
            wrote = [written for g, k, written in txn.steps if g != "r" and k == key]
            expected = (
                wrote[own[key] - 1] if not isinstance(mine, tuple) else mine[: mine.index(wrote[own[key] - 1]) + 1]
            )
            if not _same(value, expected):
                return None
        else:
            if first.setdefault(key, [value]) != [value]:
                return None
            held_before = versions.get(key, [(None, None)])
            writers = [writer for writer, held in held_before if writer != number and _same(value, held)]
            if not writers:
                return None
            found.append((key, writers[0]))
    return found


def _read_committed(history: Sequence[Transaction], before: Pairs) -> bool:
    for order in _orders(len(history), before):
        states: list[dict[Any, Any]] = [{}]
        for number in order:
            txn = history[number]
            own: dict[Any, Any] = {}
            for f, key, value in txn.steps:
                if f != "r":
                    own[key] = value if f == "w" else (*own.get(key, states[-1].get(key, ())), value)
                elif txn.type == "ok":
                    visible = [own] if key in own else states
                    if not any(_same(value, state.get(key)) for state in visible):
                        break
            else:
                states.append(states[-1] | own)
                continue
            break
        else:
            return True
    return False


def _reads_only_written_values(history: Sequence[Transaction]) -> bool:
    """Return whether each value that was read was written to that key by some transaction, even if that transaction
    failed.
    """
    steps = [(transaction.type, *step) for transaction in history for step in transaction.steps]
    written = {(key, value) for _, f, key, value in steps if f != "r"}
    return all(
        (key, element) in written
        for outcome, f, key, value in steps
        if outcome == "ok" and f == "r" and value is not None
        for element in (value if isinstance(value, list) else [value])
    )


def _read_uncommitted(history: Sequence[Transaction], before: Pairs) -> bool:
    lists: dict[Any, list[list[Any]]] = {}
    for txn in history:
        for f, key, value in txn.steps:
            if f == "r" and isinstance(value, list):
                lists.setdefault(key, []).append(value)
    writer = {
        (key, value): number for number, txn in enumerate(history) for f, key, value in txn.steps if f == "append"
    }
    orders = []
    for key, read in lists.items():
        longest = max(read, key=len)
        if any(len(set(observed)) < len(observed) for observed in read):
            return False
        if all(longest[: len(observed)] == observed for observed in read):
            orders.append([writer[key, value] for value in longest if (key, value) in writer])
            orders += [
                [orders[-1][-1], number]
                for number, txn in enumerate(history)
                for f, k, value in txn.steps
                if f == "append" and k == key and value not in longest and orders[-1]
            ]
    for order in _orders(len(history), before):
        place = {txn: at for at, txn in enumerate(order)}
        if all(place[i] <= place[j] for candidate in orders for i, j in pairwise(candidate)):
            return True
    return False


_TESTS = {
    "serializable": _serializable,
    "snapshot-isolation": _snapshot_isolation,
    "parallel-snapshot-isolation": _parallel_snapshot_isolation,
    "read-committed": _read_committed,
}


ANOMALIES = (
    ("+x1 +y1 | +x2 +y2 | x=1,2 | y=2,1", "+x1 > +x2 | x=2,1"),
    ("+x1 y=1 | +y1 x=1", "x=1 > +x1"),
    ("+x1 +y1 | x=1 y=", "+x1 > x="),
    ("+x1 | x=1 +y1 | y=1 x=", "+x1 > +y1 | y=1 x="),
    ("x= +x1 | x= +x2", "+x1 +y1 | +y2 > x= | y=1,2"),
    ("+x1 | +y1 | x=1 y= | x= y=1", "+x1 > y= | +y1 | y=1 x="),
    ("x= +y1 | y= +x1", "+x1 > y= | x= +y1"),
)
"""For each level, anomalies that it forbids and that no weaker level forbids, with and without an ordering constraint.

`>` orders two transactions, `+x1` appends 1 to x, and `x=1,2` reads [1, 2].
"""


def random_anomaly(rng: random.Random, registers: str = "") -> list[Transaction]:
    """Return up to five transactions with one of the `ANOMALIES`. Keys are lists, but for the `registers`."""
    keys = rng.sample("xyz", 2)
    chains = [word.split(">") for word in rng.choice(ANOMALIES[rng.randrange(rng.choice([1, 7, 7, 7]))]).split("|")]
    if sum(map(len, chains)) < 5 and rng.random() < 0.3:
        chains.append([rng.choice(["+x7", "+y7 +x7", "x=", "y=1", "x=1 y=1", "x=1 +y7", "x= y= +x7"])])
    rng.shuffle(chains)
    in_one_process, spare = rng.random() < 0.5, rng.choice([0.1, 0.5])
    history: list[Transaction] = []
    for chain in chains:
        for place, text in enumerate(chain):
            process = len(history) - place * in_one_process
            end = place + 1 if place + 1 < len(chain) else 2
            steps = [_parse(word, keys, registers) for word in text.split()]
            kind = "info" if all(f != "r" for f, _, _ in steps) and rng.random() < 0.1 else "ok"
            history.append(
                Transaction(process, kind, place + rng.uniform(0, spare), end - rng.uniform(0, spare), steps)
            )
    return history


def read_before_writing(rng: random.Random, history: Iterable[Transaction]) -> None:
    """Make each transaction read a register before writing it. The read usually returns the value of the previous writer."""
    written: dict[Any, list[Any]] = {}
    for txn in history:
        for step in list(txn.steps):
            f, key, value = step
            if f == "w":
                held = written.setdefault(key, [None])
                if all(other is step or other[1] != key for other in txn.steps[: txn.steps.index(step) + 1]):
                    txn.steps.insert(
                        txn.steps.index(step), ["r", key, held[-1] if rng.random() < 0.8 else rng.choice(held)]
                    )
                held.append(value)


def _parse(word: str, keys: Sequence[str], registers: str) -> list[Any]:
    """Return a step. The values of the two keys differ."""
    number = "xy".index(word.strip("+")[0])
    key = keys[number]
    values = [int(element) + 10 * number for element in word.strip("+")[1:].strip("=").split(",") if element]
    if word[0] == "+":
        return ["w" if key in registers else "append", key, values[0]]
    return ["r", key, (values or [None])[-1] if key in registers else values]


def random_history(rng: random.Random, registers: str = "") -> list[Transaction]:
    """Return up to five transactions, which may or may not be valid. Keys hold lists, except for the keys in
    `registers`.

    The transactions run on two replicas that send each other their commits, sometimes with a delay. A transaction sees
    the current or an earlier state of one replica, and sometimes each of its reads sees a different state. Finally, one
    result may be changed.
    """
    count, keys = rng.choice([2, 3, 3, 4, 4, 4, 5]), rng.choice([1, 2, 2, 3])
    fresh, together, undelivered = rng.choice([0, 0.5, 1, 1]), rng.choice([0, 1, 1, 1, 1]), rng.choice([0.3, 1, 1])
    crashed, failed = rng.choice([0, 0, 0.3]), rng.choice([0, 0, 0.2])
    has_homes = rng.random() < 0.5
    """Whether each key is written on one replica only."""
    forks = rng.random() < 0.2
    """Whether some only write one key, and others read two: so a long fork is likely."""
    if forks:
        count, keys, has_homes, together, fresh, undelivered = (
            rng.choice([4, 4, 5]),
            2,
            True,
            1,
            1,
            rng.choice([0, 0.3]),
        )
    times = sorted(rng.sample(range(4 * count), 2 * count))
    if rng.random() < 0.5:
        rng.shuffle(times)
    spans = sorted(sorted(times[2 * i : 2 * i + 2]) for i in range(count))
    free_from: dict[int, int] = {}
    states: list[list[dict[str, list[int]]]] = [[{}], [{}]]
    """All states that each replica has had."""
    waiting: list[tuple[int, list[list[Any]]]] = []
    """The commits that each replica has not yet received."""
    history, value = [], 0
    for call, end in spans:
        free = [process for process in range(count) if free_from.get(process, -1) < call]
        process = rng.choice(free[:2])
        free_from[process] = end
        kind = "info" if rng.random() < crashed else "fail" if rng.random() < failed else "ok"
        replica = rng.randrange(2)
        snapshot = states[replica][-1] if rng.random() < fresh else rng.choice(states[replica])
        own: dict[str, list[int]] = {}
        steps: list[list[Any]] = []
        reads = forks and rng.random() < 0.5
        for number in range(rng.randint(1, 3) if not forks else 1 + reads):
            key = rng.randrange(keys) if not forks else number if reads else replica
            if (not reads if forks else rng.random() < 0.5) and (not has_homes or key % 2 == replica):
                value += 1
                steps.append(["w" if "xyz"[key] in registers else "append", "xyz"[key], value])
                own.setdefault("xyz"[key], []).append(value)
            else:
                seen = snapshot if rng.random() < together else rng.choice(states[replica])
                held = [*seen.get("xyz"[key], []), *own.get("xyz"[key], [])]
                steps.append(["r", "xyz"[key], (held or [None])[-1] if "xyz"[key] in registers else held])
        if kind == "ok" or rng.random() < (0.5 if kind == "info" else 0.1):
            _apply(states[replica], steps)
            waiting.append((1 - replica, steps))
        for place, (other, written) in reversed(list(enumerate(waiting))):
            if rng.random() < undelivered:
                _apply(states[other], written)
                del waiting[place]
        history.append(Transaction(process, kind, call, end, steps))
    if rng.random() < 0.1:
        _change_result(rng, history, value)
    if registers and rng.random() < 0.4:
        _shuffle_results(rng, history, registers)
    return history


def _shuffle_results(rng: random.Random, history: list[Transaction], registers: str) -> None:
    """Let reads of registers return any value that was written there."""
    written: dict[Any, list[Any]] = {key: [None] for key in registers}
    for txn in history:
        for f, key, value in txn.steps:
            if f == "w" and txn.type != "fail":
                written[key].append(value)
    for txn in history:
        seen: dict[Any, Any] = {}
        for step in txn.steps:
            if step[1] in registers:
                if step[0] == "r" and rng.random() < 0.5:
                    step[2] = seen.get(step[1], rng.choice(written[step[1]]))
                seen[step[1]] = step[2]


def _apply(states: list[dict[str, list[int]]], steps: list[list[Any]]) -> None:
    new = {key: list(held) for key, held in states[-1].items()}
    for f, key, value in steps:
        if f != "r":
            new.setdefault(key, []).append(value)
    states.append(new)


def _change_result(rng: random.Random, history: list[Transaction], last: int) -> None:
    reads = [step for txn in history for step in txn.steps if step[0] == "r" and txn.type == "ok"]
    if reads:
        step = rng.choice(reads)
        read = step[2]
        if not isinstance(read, list):
            step[2] = rng.choice([None, rng.randint(1, last + 1)])
            return
        step[2] = rng.choice([read[:-1], read[1:], [*read, rng.randint(1, last + 1)], read[::-1], read * 2])
