"""Small random histories of a Kafka-style log, and a checker that tries every log that could explain them.

The checker shares no code with the model `kafka`. It guesses the contents of the logs, and replays the history against them.
"""

from __future__ import annotations

import itertools
import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

KEYS = ("a", "b")
OFFSETS = range(6)
_LIMIT = 100

Log = dict[int, int]
"""Maps offsets to messages."""


@dataclass
class Call:
    """An operation. `starts` has the offsets that a poll asks for, or the committed offsets that an `assign` returns."""

    process: int
    f: str
    call: int
    returned: int
    type: str = "ok"
    key: str = ""
    message: int = 0
    offset: int = 0
    keys: list[str] = field(default_factory=list)
    starts: dict[str, int] = field(default_factory=dict)
    pairs: dict[str, list[list[int]]] = field(default_factory=dict)
    seeks: bool = False


def random_calls(rng: random.Random, is_jepsen: bool) -> list[Call]:
    """Return the history of a correct log, with up to two of its details changed at random."""
    logs: dict[str, Log] = {key: {} for key in KEYS}
    processes, free_at = [0, 1], [0, 0]
    positions: dict[tuple[int, str], int] = {}
    calls: list[Call] = []
    for number in range(1, rng.randint(3, 9)):
        client, key = rng.randrange(2), rng.choice(KEYS[:1] * 3 + KEYS)
        f = rng.choice(["send", "send", "send", "poll", "poll", "poll", "assign"])
        offset = max(logs[key], default=-1) + rng.choice([1, 1, 2])
        if f == "send" and (offset not in OFFSETS or sum(call.key == key for call in calls) == 3):
            f = "poll"
        began = max(free_at[client] + 1, 20 * number - rng.choice([1, 25]))
        free_at[client] = 20 * number + rng.choice([1, 12])
        call = Call(processes[client], f, began, free_at[client], rng.choice(["ok"] * 8 + ["info", "fail"]))
        if f == "send":
            call.key, call.message, call.offset = key, number, offset
            if call.type == "ok" or (call.type == "info" and rng.random() < 0.7):
                logs[key][offset] = number
        elif f == "assign":
            call.keys = rng.sample(KEYS, rng.randint(1, 2))
            for name in KEYS:
                committed = max((offset for (_, polled), offset in positions.items() if polled == name), default=0)
                if name not in call.keys:
                    positions.pop((call.process, name), None)
                elif not is_jepsen:
                    call.starts[name] = committed
        else:
            for name in rng.sample(KEYS, rng.randint(1, 2)):
                call.starts[name] = start = positions.get((call.process, name), 0)
                call.pairs[name] = pairs = _pairs_from(logs[name], start)[: rng.choice([0, 1, 2, 9])]
                if pairs and call.type == "ok":
                    positions[call.process, name] = pairs[-1][0] + 1
        processes[client] += 2 * (call.type == "info")
        calls.append(call)
    if rng.random() < 0.75:
        calls += _final_calls(logs, is_jepsen)
    for _ in range(rng.choice([0, 1, 1, 2])):
        _change(rng, rng.choice(calls), calls)
    return sorted(calls, key=lambda call: call.call)


def _pairs_from(log: Log, start: int) -> list[list[int]]:
    return [[offset, log[offset]] for offset in sorted(log) if offset >= start]


def _final_calls(logs: dict[str, Log], is_jepsen: bool) -> list[Call]:
    whole = {key: _pairs_from(logs[key], 0) for key in KEYS}
    if not is_jepsen:
        return [
            Call(50 + index, "poll_all", 500, 510, key=key, starts={key: 0}, pairs={key: whole[key]})
            for index, key in enumerate(KEYS)
        ]
    return [
        Call(50, "assign", 500, 510, keys=list(KEYS), seeks=True),
        Call(50, "poll", 520, 530, pairs=whole),
        Call(50, "poll", 540, 550),
    ]


def _change(rng: random.Random, call: Call, calls: list[Call]) -> None:
    pairs = max(call.pairs.values(), key=len, default=[])
    if call.f == "send":
        choice = rng.randrange(4)
        if choice == 0:
            call.offset = rng.choice(OFFSETS)
        elif choice == 1 and call.type == "ok":
            call.type = "fail"
        else:  # some or all polls lose the message
            for poll in calls[rng.choice([0, rng.randrange(len(calls))]) :]:
                for key, seen in poll.pairs.items():
                    poll.pairs[key] = [pair for pair in seen if pair[1] != call.message]
    elif call.starts and call.f != "poll_all" and (not pairs or rng.random() < 0.3):
        key = rng.choice(list(call.starts))
        call.starts[key] = rng.choice(OFFSETS)
    elif pairs and rng.random() < 0.5:
        rng.choice([pairs.reverse, lambda: pairs.pop(rng.randrange(len(pairs))), lambda: pairs.append(pairs[0])])()
    elif call.pairs:
        other = rng.choice(calls)
        pairs.append([rng.choice([other.offset, rng.choice(OFFSETS)]), other.message])
        pairs.sort()


def as_events(calls: list[Call], is_jepsen: bool) -> list[dict[str, Any]]:
    """Return the calls as events, in Jepsen's notation or in Rashomon's."""
    events = []
    for call in calls:
        value, result = _jepsen_values(call) if is_jepsen else _values(call)
        event = {"process": call.process, "f": call.f, "key": "" if is_jepsen else call.key, "value": value}
        events.append({**event, "type": "invoke", "time": call.call, "final?": call.seeks})
        events.append({**event, "type": call.type, "time": call.returned, "result": result})
    return sorted(events, key=lambda event: (event["time"], event["type"] != "invoke"))


def _values(call: Call) -> tuple[Any, Any]:
    return {
        "send": (call.message, call.offset),
        "poll": (call.starts, call.pairs),
        "assign": (call.keys, call.starts),
        "poll_all": (_LIMIT, call.pairs.get(call.key)),
    }[call.f]


def _jepsen_values(call: Call) -> tuple[Any, Any]:
    return {
        "send": ([["send", call.key, call.message]], [["send", call.key, [call.offset, call.message]]]),
        "poll": ([["poll"]], [["poll", call.pairs]]),
        "assign": (call.keys, None),
    }[call.f]


def brute_force_verdict(calls: list[Call], is_jepsen: bool) -> str:
    """Return `violation` if no log explains some key, and `unknown` if an acknowledged message was never polled."""
    for key in KEYS:
        if not any(_explains(log, key, calls, is_jepsen) for log in _possible_logs(key, calls)):
            return "violation"
    polled = [pair[1] for call in calls if call.type == "ok" for pairs in call.pairs.values() for pair in pairs]
    acknowledged = [call.message for call in calls if call.f == "send" and call.type == "ok"]
    return "valid" if set(acknowledged) <= set(polled) else "unknown"


def _sends(key: str, calls: list[Call]) -> list[Call]:
    return [call for call in calls if call.f == "send" and call.key == key]


def _possible_logs(key: str, calls: list[Call]) -> Iterator[Log]:
    """Yield every log in which each send has at most one offset of its own, and each client's offsets increase."""
    sends = _sends(key, calls)
    choices = [{"ok": [send.offset], "fail": [None], "info": [None, *OFFSETS]}[send.type] for send in sends]
    for offsets in itertools.product(*choices):
        placed = [(offset, send) for offset, send in zip(offsets, sends, strict=True) if offset is not None]
        if all(
            first < second if earlier.process == later.process else first != second
            for (first, earlier), (second, later) in itertools.combinations(placed, 2)
        ):
            yield {offset: send.message for offset, send in placed}


def _explains(log: Log, key: str, calls: list[Call], is_jepsen: bool) -> bool:
    sent_at = {send.message: send.call for send in _sends(key, calls)}
    polls = [call for call in calls if call.f.startswith("poll")]
    seen = {pair[1] for poll in polls if poll.type == "ok" for pair in poll.pairs.get(key, [])}
    acknowledged = {send.message for send in _sends(key, calls) if send.type == "ok"}
    positions: dict[int, int] = {}
    for call in calls:
        pairs = call.pairs.get(key, [])
        if call.type != "ok":
            if call.f != "send":
                positions.pop(call.process, None)
        elif call.f == "assign":
            if call.seeks:
                positions[call.process] = 0
            elif key not in call.keys:
                positions.pop(call.process, None)
            if key in call.starts and not _may_resume_at(call.starts[key], log, key, polls, call.returned):
                return False
        elif pairs:
            start = positions.get(call.process, pairs[0][0]) if is_jepsen else call.starts[key]
            if pairs != _pairs_from(log, start)[: len(pairs)] or any(
                sent_at[pair[1]] > call.returned for pair in pairs
            ):
                return False
            positions[call.process] = pairs[-1][0] + 1
            is_all_known = all(poll.type == "ok" for poll in polls if poll.call <= call.returned)
            passed = {message for offset, message in log.items() if offset < pairs[-1][0]}
            if is_jepsen and is_all_known and passed & acknowledged - seen:
                return False
    if is_jepsen:
        return not any(call.seeks for call in calls) or acknowledged <= seen
    finals = [poll for poll in polls if poll.f == "poll_all" and poll.key == key]
    return all(acknowledged | seen <= {pair[1] for pair in final.pairs[key]} for final in finals)


def _may_resume_at(committed: int, log: Log, key: str, polls: list[Call], now: int) -> bool:
    earlier = [poll for poll in polls if poll.call <= now and key in poll.starts]
    if any(poll.type != "ok" for poll in earlier):
        return True
    reached = [pair[0] for poll in earlier for pair in poll.pairs[key]]
    return all(any(other >= offset for other in reached) for offset in log if offset < committed)
