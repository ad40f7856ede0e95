"""Runs any protocol on the fake network under load and random faults, and checks the clients' history."""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from typing import Any

from rashomon.node.machine import Operation
from rashomon.node.machines.kv import KeyValue
from rashomon.node.protocol import Protocol
from tests.support.fake_clients import Clients
from tests.support.fake_network import FakeNetwork, PacketFaults, SyncInstant
from tests.support.tiny_checker import unexplained_keys


class ProtocolViolation(AssertionError):
    """The protocol has broken its promise."""


class ExecutesOnce(KeyValue):
    """Raises if a request is executed twice: it would write the same value twice, which clients never do."""

    def __init__(self) -> None:
        super().__init__()
        self.written: set[Any] = set()

    def apply(self, operation: Operation) -> Any:
        if operation["f"] != "read":
            value = operation["value"][1] if operation["f"] == "cas" else operation["value"]
            if value in self.written:
                raise ProtocolViolation(f"{operation} is executed twice")
            self.written.add(value)
        return super().apply(operation)


class RandomFaults:
    """Injects or heals one random fault at each step."""

    def __init__(self, net: FakeNetwork) -> None:
        self.net = net
        self.random = random.Random(f"mishaps/{net.seed}")

    def step(self) -> None:
        faults = [
            self.kill,
            self.restart_quickly,
            self.partition,
            self.isolate_with_one,
            self.isolate_with_one,
            self.cut,
            self.pause,
            self.disturb_messages,
        ]
        repairs = [self.restart, self.restart, self.heal, self.resume, self.stop_disturbing]
        self.random.choice([*faults, *repairs])()

    def some_replicas(self) -> list[str]:
        return self.random.sample(self.net.replicas, self.random.randint(1, len(self.net.replicas)))

    def kill(self) -> None:
        instant: SyncInstant | None = self.random.choice([None, "before sync", "after sync"])
        targets = self.some_replicas()[: self.random.choice([1, 1, 1, 2, 5])]
        leaders = self.net.leaders()
        if leaders and self.random.random() < 0.5:
            targets[0] = leaders[-1]
        for target in targets:
            if instant is None:
                self.net.kill(target)
            else:
                self.net.kill_in_sync(target, instant)

    def restart_quickly(self) -> None:
        """Kill and restart replicas so fast that no failure detector notices."""
        for target in self.some_replicas():
            self.net.kill(target)
            self.net.restart(target)

    def isolate_with_one(self) -> None:
        """Isolate the leader together with one other replica. If there are five, the two can't decide anything."""
        leaders = self.net.leaders() or self.some_replicas()
        other = self.random.choice(self.net.replicas)
        self.net.heal()
        self.net.partition({leaders[-1], other}, set(self.net.replicas) - {leaders[-1], other})

    def restart(self) -> None:
        self.net.restart(*self.some_replicas())

    def partition(self) -> None:
        shuffled = self.random.sample(self.net.replicas, len(self.net.replicas))
        place = self.random.randrange(1, len(shuffled))
        self.net.partition(shuffled[:place], shuffled[place:])

    def cut(self) -> None:
        for _ in range(self.random.randint(1, 4)):
            source, target = self.random.sample(self.net.replicas, 2)
            self.net.cut(source, target)

    def heal(self) -> None:
        self.net.heal()

    def pause(self) -> None:
        self.net.pause(self.random.choice(self.net.replicas))

    def resume(self) -> None:
        self.net.resume(*self.some_replicas())

    def disturb_messages(self) -> None:
        loss, late = self.random.choice([0.0, 0.05, 0.2]), self.random.choice([0.0, 0.05, 0.3])
        self.net.packet_faults = PacketFaults(0.001, self.random.choice([0.005, 0.05]), loss, 0.1, late)

    def stop_disturbing(self) -> None:
        self.net.packet_faults = PacketFaults()


def members_of(net: FakeNetwork) -> list[str]:
    """Return the current members, according to the replica that has applied the most entries."""
    latest = max((net[name].status() for name in net.replicas), key=lambda status: status["commit_index"])
    return list(latest.get("members", net.replicas))


def all_caught_up(net: FakeNetwork) -> bool:
    """Whether all members have the same commit index."""
    return len({net[name].status()["commit_index"] for name in members_of(net)}) == 1


def stress(
    protocol: type[Protocol],
    seed: int,
    replicas: int,
    options: Mapping[str, Any],
    invariants: Callable[[FakeNetwork], object] | None = None,
    steps: int = 25,
    *,
    make_clients: Callable[[FakeNetwork], Clients] | None = None,
    random_faults: type[RandomFaults] = RandomFaults,
    converges: bool = True,
    patience_seconds: float = 4.0,
    parts: Mapping[str, int] | None = None,
) -> tuple[FakeNetwork, Clients]:
    """Run random faults under load, then heal everything. Raises `ProtocolViolation` if the clients saw anything wrong, or if
    the protocol doesn't recover.

    With `converges` all members must be equal in the end.
    """
    net = FakeNetwork(protocol, replicas, seed, options, machine=ExecutesOnce, parts=parts)
    if invariants is not None:
        invariants(net)
    faults = random_faults(net)
    if make_clients is None:
        clients = Clients(net, 4, keys=("x", "y"), pause_seconds=0.05, patience_seconds=0.4, duplicated=0.1)
    else:
        clients = make_clients(net)
    net.run(0.4)
    for _ in range(steps):
        if net.invariants.violations:
            raise ProtocolViolation(net.invariants.violations[0].sentence)
        faults.step()
        net.run(faults.random.choice([0.01, 0.05, 0.2, 0.4]))
    net.heal_everything()
    succeeded = clients.count("ok")
    if not net.run_until(lambda: clients.count("ok") >= succeeded + 10, patience_seconds):
        raise ProtocolViolation(f"no progress within {patience_seconds} seconds after healing")
    clients.stop()
    if not net.run_until(lambda: clients.open == 0, patience_seconds):
        raise ProtocolViolation("an operation is still open")
    if converges:
        if not net.run_until(lambda: all_caught_up(net), patience_seconds):
            raise ProtocolViolation("a replica does not catch up")
        if len({net[name].status()["digest"] for name in members_of(net)}) != 1:
            raise ProtocolViolation("replicas differ")
    if net.invariants.violations:
        raise ProtocolViolation(net.invariants.violations[0].sentence)
    if unexplained_keys(clients.operations):
        raise ProtocolViolation(f"no order explains the operations on {unexplained_keys(clients.operations)}")
    return net, clients


def runs_until_found(run: Callable[[int], object], limit: int) -> int | None:
    """Return how many runs, with the seeds 0, 1, ..., it takes until one fails; None if `limit` runs pass."""
    for seed in range(limit):
        try:
            run(seed)
        except (ProtocolViolation, KeyError):
            return seed + 1
    return None


def assert_bug_is_found(bug: str, limit: int, run: Callable[[int], object]) -> None:
    """Fail unless one of `limit` runs of a protocol with this seeded bug fails."""
    runs = runs_until_found(run, limit)
    print(f"{bug}: caught after {runs} runs")
    assert runs is not None, f"{bug} went unnoticed in {limit} runs"
