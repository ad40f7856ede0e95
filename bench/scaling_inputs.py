"""Generates the histories of bench/scaling.py: concurrent clients use a service that is correct until it fails."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator
from copy import deepcopy
from dataclasses import dataclass
from itertools import count
from random import Random
from typing import Any

Event = dict[str, Any]
Request = tuple[str, Any]
"""A function and its value."""

WHOLE_READS_PER_KEY = 20
"""How often a growing collection is read. A fixed share of such reads would make the history itself quadratic."""


@dataclass(frozen=True)
class Shape:
    clients: int = 5
    operations_per_key: int | None = None
    """If set, the number of keys grows with the history. Otherwise it is `keys`."""
    keys: int = 1
    timeouts: float = 0.0
    """The share of operations that time out. A quarter of those that had no effect are reported as failed instead."""
    failure: float | None = None
    """When the service first returns to an earlier state, as a fraction of the history."""
    failure_interval: int | None = None
    """The number of operations after which it fails again."""
    lost: float = 0.0
    """The fraction of the history that a failure loses, in addition to one change."""
    is_only_stale: bool = False
    """Whether a failure is a single stale read by a new client, which is causally consistent."""


class Service:
    """The state of one key. `number` is different in each request."""

    has_keys = True
    is_collection = False
    has_final_read = False

    def change(self, random: Random, number: int) -> Request:
        raise NotImplementedError

    def observe(self, random: Random, number: int) -> Request:
        return "read", None

    def execute(self, f: str, value: Any) -> Any:
        return getattr(self, f)(*([] if value is None else [value]))

    def after_failure(self, earlier: Service) -> Service:
        return earlier


class Register(Service):
    value: Any = None

    def change(self, random: Random, number: int) -> Request:
        return "write", number

    def write(self, value: Any) -> None:
        self.value = value

    def read(self) -> Any:
        return self.value


class CasRegister(Register):
    def change(self, random: Random, number: int) -> Request:
        return ("cas", [self.value, number]) if self.value and random.random() < 0.4 else ("write", number)

    def cas(self, pair: list[int]) -> bool:
        if self.value != pair[0]:
            return False
        self.value = pair[1]
        return True


class FewValues(Register):
    def change(self, random: Random, number: int) -> Request:
        return "write", number % 5

    def after_failure(self, earlier: Service) -> Service:
        self.value = 7
        return self


class DeletedRegister(Register):
    def change(self, random: Random, number: int) -> Request:
        return ("delete", None) if number % 10 == 0 else ("write", number)

    def delete(self) -> None:
        self.value = None


class KeyValue(Service):
    value = ""

    def change(self, random: Random, number: int) -> Request:
        return "append" if self.value and random.random() < 0.8 else "put", f"<{number}>"

    def observe(self, random: Random, number: int) -> Request:
        return "get", None

    def put(self, value: str) -> None:
        self.value = value

    def append(self, value: str) -> None:
        self.value += value

    def get(self) -> str | None:
        return self.value or None


class WriteOnce(Register):
    def execute(self, f: str, value: Any) -> Any:
        if f == "read":
            return self.value
        self.value = self.value or value
        return bool(self.value == value)

    def after_failure(self, earlier: Service) -> Service:
        return WriteOnce()


class Counter(Service):
    total = 0

    def change(self, random: Random, number: int) -> Request:
        return "add", 1

    def add(self, amount: int) -> None:
        self.total += amount

    def read(self) -> int:
        return self.total


class MixedCounter(Counter):
    def change(self, random: Random, number: int) -> Request:
        return "add", random.randint(1, 5)


class EventualCounter(MixedCounter):
    has_final_read = True

    def after_failure(self, earlier: Service) -> Service:
        self.total = -self.total
        return self


class Log(Service):
    is_collection = True

    def __init__(self) -> None:
        self.elements: list[Any] = []

    def change(self, random: Random, number: int) -> Request:
        return "append", number

    def append(self, value: int) -> Any:
        self.elements.append(value)

    def read(self) -> list[Any]:
        return list(self.elements)


class Set(Log):
    def change(self, random: Random, number: int) -> Request:
        return "add", number

    add = Log.append


class Membership(Service):
    """A set from which elements are removed, and which is never read as a whole."""

    def __init__(self) -> None:
        self.elements: set[int] = set()
        self.latest = 0

    def change(self, random: Random, number: int) -> Request:
        self.latest = number // 100 + random.randrange(5)
        return "remove" if self.latest in self.elements else "add", self.latest

    def observe(self, random: Random, number: int) -> Request:
        return "contains", self.latest

    def execute(self, f: str, value: Any) -> bool:
        was_present = value in self.elements
        if f != "contains":
            (self.elements.add if f == "add" else self.elements.discard)(value)
        return not was_present if f == "add" else was_present

    def after_failure(self, earlier: Service) -> Service:
        self.elements ^= {self.latest}
        return self


class EventualSet(Set):
    has_final_read = True


class Records(Log):
    has_final_read = True

    def change(self, random: Random, number: int) -> Request:
        return "create", number

    def observe(self, random: Random, number: int) -> Request:
        return "list", None

    def execute(self, f: str, value: Any) -> Any:
        return self.read() if f == "list" else self.append(value)


class Mailbox(Records):
    has_final_read = False

    def change(self, random: Random, number: int) -> Request:
        return ("mark", f"m{number - 1}") if number % 5 == 0 else ("send", f"m{number}")

    def execute(self, f: str, value: Any) -> Any:
        return value in self.elements[-100:] if f == "mark" else super().execute(f, value)

    def read(self) -> list[Any]:
        return [[message, False] for message in self.elements]


class Kafka(Log):
    has_final_read = True

    def change(self, random: Random, number: int) -> Request:
        return "send", number

    def observe(self, random: Random, number: int) -> Request:
        return "poll_all", 10**9

    def send(self, value: int) -> int:
        self.elements.append(value)
        return len(self.elements) - 1

    def poll_all(self, limit: int) -> list[list[int]]:
        return [[offset, value] for offset, value in enumerate(self.elements)]


class Queue(Service):
    def __init__(self) -> None:
        self.elements: deque[int] = deque()

    def change(self, random: Random, number: int) -> Request:
        return "enqueue", number

    def observe(self, random: Random, number: int) -> Request:
        return "dequeue", None

    def enqueue(self, value: int) -> None:
        self.elements.append(value)

    def dequeue(self) -> int | None:
        return self.elements.popleft() if self.elements else None


class Stack(Queue):
    def change(self, random: Random, number: int) -> Request:
        return "push", number

    def observe(self, random: Random, number: int) -> Request:
        return "pop", None

    push = Queue.enqueue

    def pop(self) -> int | None:
        return self.elements.pop() if self.elements else None


class Lock(Service):
    """Each acquire has a new owner. An owner sends no release while its acquire or another release is pending."""

    holder: str | None = None
    token = 0

    def __init__(self) -> None:
        self.releasable: list[str] = []

    def change(self, random: Random, number: int) -> Request:
        return ("release", self.releasable.pop()) if self.releasable else ("acquire", f"c{number}")

    observe = change

    def acquire(self, owner: str) -> int | bool:
        if self.holder is not None:
            return False
        self.holder = owner
        self.token += 1
        return self.token

    def release(self, owner: str) -> bool:
        self.holder = None
        return True

    def after_failure(self, earlier: Service) -> Service:
        return Lock()


class Auction(Service):
    """One person bids on one auction."""

    def __init__(self) -> None:
        self.amount = 0
        self.setup: list[Request] = [("register", "ann"), ("open", ["ann", "vase"])]

    def change(self, random: Random, number: int) -> Request:
        return "bid", ["ann", "vase", number]

    def observe(self, random: Random, number: int) -> Request:
        return "look", "vase"

    def execute(self, f: str, value: Any) -> Any:
        if f == "look":
            return ["open", "ann" if self.amount else None, self.amount]
        if f == "bid":
            if value[2] <= self.amount:
                return "too low"
            self.amount = value[2]
        return True


class Revisions(Service):
    value: int | None = None
    modified = 0
    revision = 1
    has_keys = False

    def change(self, random: Random, number: int) -> Request:
        return "put", number

    def observe(self, random: Random, number: int) -> Request:
        return "get", None

    def put(self, value: int) -> int:
        self.revision += 1
        self.value = value
        self.modified = self.revision
        return self.revision

    def get(self) -> list[int | None]:
        return [self.value, self.modified, self.revision]


class Bank(Service):
    has_keys = False

    def __init__(self) -> None:
        self.balances = [100] * 8

    def change(self, random: Random, number: int) -> Request:
        return "transfer", {"from": random.randrange(8), "to": random.randrange(8), "amount": random.randint(1, 5)}

    def transfer(self, order: dict[str, int]) -> None:
        self.balances[order["from"]] -= order["amount"]
        self.balances[order["to"]] += order["amount"]

    def read(self) -> list[int]:
        return list(self.balances)

    def after_failure(self, earlier: Service) -> Service:
        self.balances[0] -= 1
        return self


class Echo(Service):
    is_garbled = False

    def change(self, random: Random, number: int) -> Request:
        return "echo", f"text {number}"

    observe = change

    def echo(self, text: str) -> str:
        result = text.upper() if self.is_garbled else text
        self.is_garbled = False
        return result

    def after_failure(self, earlier: Service) -> Service:
        self.is_garbled = True
        return self


class UniqueIds(Service):
    last = 0

    def change(self, random: Random, number: int) -> Request:
        return "generate", None

    observe = change

    def generate(self) -> int:
        self.last += 1
        return self.last


class ListAppend(Service):
    """Transactions on the eight newest keys. A new key is added for every ten requests."""

    has_keys = False

    def __init__(self) -> None:
        self.values: dict[str, Any] = {}

    def change(self, random: Random, number: int) -> Request:
        read, *written = random.sample(self._keys(number), 3)
        return "transaction", [["r", read, None], *(step for key in written for step in self._write(key, number))]

    def observe(self, random: Random, number: int) -> Request:
        return "transaction", [["r", key, None] for key in self._keys(number)]

    def _keys(self, number: int) -> list[str]:
        return [f"k{number // 10 + offset}" for offset in range(8)]

    def _write(self, key: str, number: int) -> list[list[Any]]:
        return [["append", key, number]]

    def transaction(self, steps: list[list[Any]]) -> list[list[Any]]:
        results = []
        for f, key, value in steps:
            if f != "r":
                self.values[key] = value if f == "w" else [*self.values.get(key, ()), value]
            results.append([f, key, self.values.get(key) if f == "r" else value])
        return results


class ReadThenWrite(ListAppend):
    def _write(self, key: str, number: int) -> list[list[Any]]:
        return [["r", key, None], ["w", key, number]]


class BlindWrites(ListAppend):
    def _write(self, key: str, number: int) -> list[list[Any]]:
        return [["w", key, number]]


class _Clients:
    """Each operation is invoked, executed and completed in three steps, which interleave with those of other clients."""

    def __init__(self, service: type[Service], shape: Shape, size: int, seed: int) -> None:
        self.events: list[Event] = []
        self.random = Random(seed)
        self.shape = shape
        self.numbers = count(1)
        self.processes = list(range(shape.clients))
        self.new_processes = count(shape.clients)
        self.pending: dict[int, Iterator[None]] = {}
        self.services: dict[str, Service] = defaultdict(service)
        keys = max(1, size // shape.operations_per_key) if shape.operations_per_key else shape.keys
        self.keys = [f"k{number}" for number in range(keys)] if service.has_keys and keys > 1 else [""]
        self.read_share = min(0.2, WHOLE_READS_PER_KEY * len(self.keys) / size) if service.is_collection else 0.5

    def operation(self, client: int, key: str, request: Request, times_out: bool, **marks: bool) -> Iterator[None]:
        f, value = request
        event = {"process": self.processes[client], "f": f, **({"key": key} if key else {}), "value": value}
        if self.services[key].has_final_read:
            event["replica"] = "n1"
        self.record(event, type="invoke", **marks)
        yield
        # An owner that timed out must not hold its lock forever.
        has_effect = not times_out or f == "release" or (f != "acquire" and self.random.random() < 0.5)
        service = self.services[key]
        result = service.execute(f, value) if has_effect else None
        yield
        if not has_effect and self.random.random() < 0.25:
            self.record(event, type="fail", error="connection refused")
        elif times_out:
            self.record(event, type="info", error="timeout")
            self.processes[client] = next(self.new_processes)
        else:
            self.record(event, type="ok", result=result)
            if isinstance(service, Lock) and f == "acquire" and result:
                service.releasable.append(value)

    def record(self, event: Event, **fields: Any) -> None:
        self.events.append({"index": len(self.events), "time": 100_000 * len(self.events), **event, **fields})

    def start_next(self) -> None:
        """Advance random clients until one of them is idle, and start its next operation."""
        while (client := self.random.randrange(self.shape.clients)) in self.pending:
            if next(self.pending[client], "ended"):
                del self.pending[client]
        key = self.random.choice(self.keys)
        service = self.services[key]
        choose = service.observe if self.random.random() < self.read_share else service.change
        request = choose(self.random, next(self.numbers))
        self.pending[client] = self.operation(client, key, request, self.random.random() < self.shape.timeouts)
        next(self.pending[client])

    def finish_pending(self) -> None:
        while self.pending:
            list(self.pending.popitem()[1])

    def run_alone(self, key: str, request: Request, **marks: bool) -> None:
        list(self.operation(0, key, request, times_out=False, **marks))

    def fail(self, key: str, earlier: Service | None) -> None:
        """Return a key to an earlier state, between operations of one client that show the loss."""
        self.finish_pending()
        service = self.services[key]
        self.run_alone(key, service.change(self.random, next(self.numbers)))
        earlier = earlier or deepcopy(service)
        for choose in (service.observe, service.change, service.change):
            self.run_alone(key, choose(self.random, next(self.numbers)))
        self.services[key] = failed = service.after_failure(earlier)
        if self.shape.is_only_stale:
            self.processes[0] = next(self.new_processes)
        self.run_alone(key, failed.observe(self.random, next(self.numbers)))
        if self.shape.is_only_stale:
            self.services[key] = service


def history(service: type[Service], shape: Shape, size: int, seed: int = 1) -> list[Event]:
    """Return the events of about `size` operations."""
    clients = _Clients(service, shape, size, seed)
    for key in clients.keys:
        for request in getattr(clients.services[key], "setup", ()):
            clients.run_alone(key, request)
    failures = () if shape.failure is None else range(int(shape.failure * size), size, shape.failure_interval or size)
    key_by_failure = {position: clients.random.choice(clients.keys) for position in failures}
    lost = int(shape.lost * size)
    earlier = None
    for position in range(size):
        if lost and position + lost in key_by_failure:
            earlier = deepcopy(clients.services[key_by_failure[position + lost]])
        if position in key_by_failure:
            clients.fail(key_by_failure[position], earlier)
        clients.start_next()
    clients.finish_pending()
    for key in clients.keys if service.has_final_read else ():
        request = clients.services[key].observe(clients.random, next(clients.numbers))
        clients.run_alone(key, request, **{"final?": True})
    return clients.events


def rows(events: list[Event]) -> Iterator[Event]:
    """Yield a record for each operation, with the times of its call and its return."""
    call_by_process = {}
    for event in events:
        if event["type"] == "invoke":
            call_by_process[event["process"]] = event["time"]
        else:
            row = {name: value for name, value in event.items() if name not in ("index", "time")}
            yield {**row, "call_ns": call_by_process[event["process"]], "return_ns": event["time"]}
