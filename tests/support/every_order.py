"""A reference linearizability checker that tries every order of the operations, for histories of up to ten operations.

This module imports nothing from the checker under test. It was written from the manual and from `rashomon list models`,
so a bug in a model, in the history reader or in an algorithm shows up as a different verdict.

Histories are lists of operations in the format that `rashomon.check` accepts: dicts with `f`, `value`, `result`,
`type`, `key`, `call` and `return`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Sequence
from typing import Any, NamedTuple

JsonOperation = dict[str, Any]
State = Any
TRUE, FALSE = ("true",), ("false",)
ANY = ("any",)
"""The response of functions whose result carries no information, such as `write`."""


def hashable(value: Any) -> Hashable:
    """Return a value that is equal for equal JSON only: 1 and 1.0 are equal, 1 and true are not."""
    if isinstance(value, bool):
        return TRUE if value else FALSE
    if isinstance(value, list):
        return ("list", *map(hashable, value))
    if isinstance(value, dict):
        return ("object", frozenset((name, hashable(part)) for name, part in value.items()))
    return value  # type: ignore[no-any-return]


def plain(value: Any) -> Any:
    """Return the JSON value that `hashable` was given."""
    if not isinstance(value, tuple):
        return value
    if value[0] == "list":
        return [plain(part) for part in value[1:]]
    if value[0] == "object":
        return {name: plain(part) for name, part in value[1]}
    return value == TRUE


# Each service is a function that executes one operation: (state, f, value, result) -> (response, next state), all
# hashable. The response depends on the recorded result only where the specification allows several responses (fencing
# tokens, null for true).


def _register(held: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    if f == "read":
        return held, held
    if f == "write":
        return ANY, value
    _, expected, new = value
    return (TRUE, new) if held == expected else (FALSE, held)


def _kv(initial: State) -> Callable[[State, str, Any, Any], tuple[Any, State]]:
    """Return the service for keys that hold `initial` while they are missing."""

    def execute(held: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
        if f == "delete":
            return (TRUE if held != initial else FALSE), initial
        if f != "append":
            return _register(held, {"get": "read", "put": "write"}.get(f, f), value, result)
        if held is None:
            return ANY, value
        if isinstance(held, str) and isinstance(value, str):
            return ANY, held + value
        if isinstance(held, tuple) and isinstance(value, tuple) and held[0] == value[0] == "list":
            return ANY, held + value[1:]
        return IMPOSSIBLE, held

    return execute


IMPOSSIBLE = ("impossible",)
"""The response when the value of a key cannot be appended to. It is not equal to any result."""


def _true_or(result: Any) -> Any:
    """Return the result that indicates success: true or null."""
    return None if result is None else TRUE


def _write_once(held: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    if f == "read":
        return held, held
    return (_true_or(result), value) if held is None else (FALSE, held)


def _counter(total: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    total += value or 0
    return total, total


def _set(elements: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    inside = value in elements
    if f == "read":
        same = isinstance(result, tuple) and frozenset(result[1:]) == elements
        return (result if same else ("list", *sorted(elements, key=repr))), elements
    if f == "contains":
        return (TRUE if inside else FALSE), elements
    after = elements | {value} if f == "add" else elements - {value}
    return (TRUE if after != elements else FALSE), after


def _queue(values: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    if f in ("enqueue", "push"):
        return ANY, (*values, value)
    if not values:
        return None, values
    return (values[0], values[1:]) if f == "dequeue" else (values[-1], values[:-1])


def _lock(state: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    is_held, owner, last_token = state
    if f == "release":
        if is_held and (value is None or owner is None or value == owner):
            return _true_or(result), (False, None, last_token)
        return FALSE, state
    if is_held:
        return FALSE, state
    if isinstance(result, int | float) and result > last_token:
        return result, (True, value, result)
    return _true_or(result), (True, value, last_token)


def _log(values: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    return (("list", *values), values) if f == "read" else (len(values), (*values, value))


def _mailbox(messages: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    is_there = value in messages
    if f == "mark":
        return (TRUE if is_there else FALSE), messages
    if f == "send":
        return ANY, (messages if is_there else (*messages, value))
    if isinstance(result, tuple) and tuple(entry[1] for entry in result[1:]) == messages:
        return result, messages  # marks may be late or lost
    return ("list", *(("list", message, FALSE) for message in messages)), messages


def _auction(house: State, f: str, value: Any, result: Any) -> tuple[Any, State]:
    people, auctions = house
    if f == "register":
        return (FALSE if value in people else TRUE), (people | {value}, auctions)
    lots: dict[str, Any] = dict(auctions)
    response: Any
    if f == "look":
        return (("list", *lots[value][1:]) if value in lots else None), house
    _, person, name, *amount = value
    if person not in people:
        return "not registered", house
    if f == "open" and name in lots:
        return "there is one already", house
    if f == "open":
        response, lots[name] = TRUE, (person, "open", None, 0)
    elif name not in lots:
        return "no such auction", house
    else:
        seller, mode, bidder, highest = lots[name]
        if mode == "closed":
            return "closed", house
        if f == "bid" and amount[0] <= highest:
            return "too low", house
        if f == "close" and person != seller:
            return "not yours", house
        if f == "bid":
            response, lots[name] = TRUE, (seller, mode, person, amount[0])
        else:
            response, lots[name] = ("list", bidder, highest), (seller, "closed", bidder, highest)
    return response, (people, frozenset(lots.items()))


def _revisions(store: State, f: str, key_and_value: Any, result: Any) -> tuple[Any, State]:
    (key, value), (revision, entries) = key_and_value, store
    found = dict(entries)  # by key: ("list", value, the revision of its last change)
    if f == "range":
        inside = {name: entry for name, entry in entries if key <= name and (value is None or name < value)}
        return ("list", ("object", frozenset(inside.items())), revision), store
    _, held, modified = entry = found.get(key, ("list", None, 0))
    if f == "get":
        return (*entry, revision), store
    if f == "txn":
        _, expected, _, *new = value
        if expected != modified:
            return ("list", FALSE, held, modified, revision), store
    else:
        new = [value] if f == "put" else []
    if new:
        found[key] = ("list", new[0], revision + 1)
    elif key in found:
        del found[key]
    else:
        return ("list", TRUE if f == "txn" else FALSE, revision), store
    return (revision + 1 if f == "put" else ("list", TRUE, revision + 1)), (revision + 1, frozenset(found.items()))


def _transactions(store: State, _: str, key_and_value: Any, result: Any) -> tuple[Any, State]:
    held = dict(store)
    response = []
    for _, f, key, value in key_and_value[1][1:]:
        before = held.get(key)
        if f == "r":
            value = before
        elif f == "w":
            held[key] = value
        elif isinstance(before, tuple) and before[0] == "list":
            held[key] = (*before, value)
        else:
            held[key] = ("list", value) if before is None else ("list", before, value)
        response.append(("list", f, key, value))
    return ("list", *response), frozenset((key, value) for key, value in held.items() if value is not None)


class Service(NamedTuple):
    """The specification of one model."""

    initial: State
    execute: Callable[[State, str, Any, Any], tuple[Any, State]]
    may_be_silent: Collection[str] = ()
    """Functions whose result may be null, which says nothing."""
    has_one_state: bool = False
    """Whether all keys share one state, instead of having one each. Then `execute` gets (key, value) as the value."""

    def part(self, key: Any) -> Any:
        """Return the part of the history that operations on `key` belong to. Each part has a separate state."""
        return None if self.has_one_state else key

    def argument(self, operation: JsonOperation) -> Any:
        """Return the value that `execute` gets."""
        value = hashable(operation.get("value"))
        return (operation.get("key"), value) if self.has_one_state else value


def service(model: str, initial: Any = None) -> Service:
    """Return the specification of a model.

    `initial` is the initial value of a register or of every key; for `revisions`, the revision at first.
    """
    held = hashable(initial)
    return {
        "register": Service(held, _register),
        "kv": Service(held, _kv(held), ["delete"]),
        "write-once": Service(None, _write_once),
        "counter": Service(0, _counter, ["add"]),
        "set": Service(frozenset(), _set, ["add", "remove"]),
        "queue": Service((), _queue),
        "stack": Service((), _queue),
        "lock": Service((False, None, float("-inf")), _lock),
        "log": Service((), _log, ["append"]),
        "auction": Service((frozenset(), frozenset()), _auction),
        "mailbox": Service((), _mailbox),
        "transactions": Service(frozenset(), _transactions, has_one_state=True),
        "revisions": Service((1 if initial is None else initial, frozenset()), _revisions, has_one_state=True),
    }[model]


def has_order(model: Service, history: Sequence[JsonOperation]) -> bool:
    """Return whether each part of the history has an order of its operations that explains all results.

    An operation of type `maybe` either happened as recorded or did not happen. An insertion or append that returned
    false is treated as having an unknown outcome.
    """
    parts: dict[Any, list[JsonOperation]] = {}
    for op in history:
        if op["type"] != "fail" and op.get("result") is False and op["f"] in ("append", "enqueue", "push", "put"):
            op = {**op, "type": "info"}
        parts.setdefault(model.part(op.get("key")), []).append(op)
    return all(_has_order(model, part) for part in parts.values())


def _has_order(model: Service, history: Sequence[JsonOperation]) -> bool:
    history = [op for op in history if op["type"] != "fail"]
    needed = 0
    steps = []
    for number, op in enumerate(history):
        is_known = op["type"] != "info"
        before = after = (
            0  # the operations that had returned when this one was called, and those called after its return
        )
        for other, another in enumerate(history):
            if another["type"] != "info" and another["return"] < op["call"]:
                before |= 1 << other
            elif is_known and op["return"] < another["call"]:
                after |= 1 << other
        if op["type"] == "ok":
            needed |= 1 << number
        value, result = model.argument(op), hashable(op.get("result")) if is_known else None
        says_nothing = not is_known or (result is None and op["f"] in model.may_be_silent)
        steps.append((1 << number, before, after, op["f"], value, result, says_nothing))
    execute = model.execute
    start = (0, model.initial)
    seen, left = {start}, [start]
    while left:
        done, state = left.pop()
        missing = needed & ~done
        if not missing:
            return True
        for bit, before, after, f, value, result, says_nothing in steps:
            if done & (bit | after) or before & missing:
                continue
            response, next_state = execute(state, f, value, result)
            if says_nothing or response is ANY or response == result:
                reached = (done | bit, next_state)
                if reached not in seen:
                    seen.add(reached)
                    left.append(reached)
    return False
