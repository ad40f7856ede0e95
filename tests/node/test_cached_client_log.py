"""The client logs of caches, tested in a minimal protocol: entries, dead replicas, sealed logs and random faults."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Any, ClassVar

import pytest

from rashomon.node.protocol import Message, Outcome, Protocol, Record, Request, Status
from rashomon.node.protocols.cached.client_log import Changes, ClientLog, LogCopy
from tests.support.fake_network import Answer, FakeNetwork
from tests.support.stress import ProtocolViolation, RandomFaults, assert_bug_is_found


class Logs(Protocol):
    """Every replica has a log. A write appends a new version of each key in its value, and returns the number of the version. A
    read seals the log of the replica `key`, and returns it."""

    name = "logs"
    promises = "nothing"
    log_class: ClassVar[type[ClientLog]] = ClientLog
    is_replicated: ClassVar[bool] = True

    def recover(self, records: Sequence[Record]) -> None:
        self.log = self.log_class(self.io, self.is_replicated)
        self.log.recover(records)
        self.log.begin(1)
        self.io.set_timer("tick", 0.1)

    def on_request(self, request: Request) -> None:
        if request.operation["f"] == "write":
            version = self.log.own.position + 1
            changes = {key: [version, request.sequence] for key in request.operation["value"]}
            self.log.append(changes, lambda: self.io.reply(request, Outcome.ok(version)))
        else:
            owner = request.operation["key"]
            self.log.seal(owner, 1, lambda changes: self.io.reply(request, Outcome.ok(changes)))

    def on_message(self, sender: str, message: Message) -> None:
        assert self.log.on_message(sender, message)

    def on_timer(self, name: str) -> None:
        self.io.set_timer("tick", 0.1)
        self.log.tick()

    def status(self) -> Status:
        return {"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, "digest": ""}


class LocalLogs(Logs):
    is_replicated = False


def network(protocol: type[Protocol] = Logs, replicas: int = 5, seed: int = 1) -> FakeNetwork:
    """The log of n2 is stored on at most three replicas."""
    parts = {"server": 1, "cache": 3, "other": replicas - 4} if replicas > 3 else None
    return FakeNetwork(protocol, replicas, seed, parts=parts)


def append(net: FakeNetwork, value: int, *keys: str) -> Answer:
    """Commit a value for these items to the log of n2."""
    return net.ask("n2", "owner", value, "write", value=keys or "x")


def seal(net: FakeNetwork, owner: str = "n2", server: str = "n1") -> Answer:
    return net.ask(server, "server", net.unique(), "read", owner)


def result(net: FakeNetwork, response: Answer, limit: float = 3.0) -> Any:
    assert net.run_until(lambda: response.outcome is not None, limit)
    assert response.outcome is not None and response.outcome.type == "ok"
    return response.outcome.result


def remains_open(net: FakeNetwork, response: Answer, seconds: float = 3.0) -> bool:
    return not net.run_until(lambda: response.outcome is not None, seconds)


def test_a_log_uses_the_replicas_in_the_part_of_its_owner() -> None:
    assert network()["n4"].log.replicas_of("n4") == ("n4", "n2", "n3")
    assert network(LocalLogs)["n4"].log.replicas_of("n4") == ("n4",)


def test_a_local_log_needs_no_message() -> None:
    net = network(LocalLogs)
    result(net, append(net, 1))
    net.kill("n1", "n3", "n4", "n5")
    result(net, append(net, 2))
    assert not net.sent


@pytest.mark.slow
def test_an_entry_is_stored_when_one_other_replica_has_it() -> None:
    net = network()
    net.kill("n3")
    result(net, append(net, 1))
    net.kill("n4")
    second = append(net, 2)
    assert remains_open(net, second)
    net.restart("n3")
    result(net, second)


def test_the_log_of_a_dead_owner_is_read_from_a_majority() -> None:
    net = network()
    result(net, append(net, 1, "x", "y"))
    result(net, append(net, 2, "y"))
    net.kill("n2")
    assert result(net, seal(net)) == {"x": [1, 1], "y": [2, 2]}


def test_a_replica_that_was_down_receives_all_missing_entries() -> None:
    net = network()
    net.kill("n3")
    result(net, append(net, 1, "x"))
    result(net, append(net, 2, "y"))
    net.restart("n3")
    net.run(1.0)
    net.kill("n4")
    net.kill("n2")
    net.restart("n2")  # it no longer knows which replica has which entries
    result(net, append(net, 3, "z"))
    net.kill("n2")
    net.restart("n4")
    assert result(net, seal(net)) == {"x": [1, 1], "y": [2, 2], "z": [3, 3]}


@pytest.mark.slow
def test_a_local_log_waits_for_its_owner() -> None:
    net = network(LocalLogs)
    result(net, append(net, 1))
    net.kill("n2")
    response = seal(net)
    assert remains_open(net, response)
    net.restart("n2")
    assert result(net, response) == {"x": [1, 1]}


@pytest.mark.slow
def test_nothing_is_stored_after_a_log_was_sealed() -> None:
    net = network()
    result(net, append(net, 1))
    net.partition({"n2"}, {"n1", "n3", "n4", "n5"})
    late = append(net, 2)
    assert result(net, seal(net)) == {"x": [1, 1]}
    assert not net["n2"].log.own.is_sealed
    net.heal()
    assert remains_open(net, late)
    assert net["n2"].log.own.is_sealed  # so that the cache can inform the server
    assert remains_open(net, append(net, 3))


def test_a_new_incarnation_begins_with_an_empty_log() -> None:
    net = network()
    result(net, append(net, 1))
    result(net, seal(net))
    net.run(1.0)
    log = net["n2"].log
    log.begin(2)
    result(net, append(net, 2, "y"))
    assert result(net, append(net, 3, "z")) == 2
    net.run(1.0)
    assert net["n3"].log.copies["n2"].changes == {"y": [1, 2], "z": [2, 3]}
    assert remains_open(net, seal(net))  # from the old incarnation, so it is too late
    assert not log.own.is_sealed
    net.kill("n2")
    net.restart("n2")
    assert (net["n2"].log.own.life, net["n2"].log.own.changes) == (2, {"y": [1, 2], "z": [2, 3]})


@pytest.mark.long
def test_journals_stay_short() -> None:
    net = network()
    for version in range(1, 700):
        result(net, append(net, version))
    net.run(1.0)
    result(net, seal(net, "n2"))
    assert all(len(host.disk.durable) < 300 for host in net.hosts.values())
    net.kill("n3", "n4")
    net.restart("n3", "n4")
    assert net["n3"].log.copies["n2"] == net["n4"].log.copies["n2"]
    assert net["n3"].log.copies["n2"].is_sealed


# ---- random faults


def stress(seed: int, protocol: type[Protocol] = Logs) -> int:
    """Let an owner append under random faults, even while its log is being sealed. Return the number of stored entries.

    The recovered log must be a prefix of the owner's log. It must contain every entry that was ever stored, before or
    after the seal.
    """
    rng = random.Random(f"client log/{seed}")
    net = network(protocol, rng.choice([2, 3, 5]), seed)
    entries = [rng.sample("abcd", rng.randint(1, 3)) for _ in range(80)]
    responses: list[Answer] = []

    def write() -> None:
        if len(responses) < len(entries):
            responses.append(append(net, len(responses), *entries[len(responses)]))
            net.after(rng.choice([0.0, 0.01, 0.1]), write)

    write()
    faults = RandomFaults(net)
    for _ in range(rng.randint(3, 12)):
        faults.step()
        net.run(rng.choice([0.01, 0.05, 0.2]))
    if rng.random() < 0.5:
        net.heal_everything()
        net.partition({"n2"}, set(net.replicas) - {"n2"})
    seals = [seal(net, server=server) for server in rng.sample(net.replicas, rng.randint(1, 2))]
    net.run(rng.choice([0.01, 0.1]))
    faults.restart_quickly()
    net.heal_everything()
    net.run(1.0)
    found = [result(net, seal(net), 5.0)]  # a replica that was killed has forgotten the request
    net.run(1.0)
    found += [response.outcome.result for response in seals if is_ok(response)]
    stored = [
        (response.outcome.result, keys) for response, keys in zip(responses, entries, strict=False) if is_ok(response)
    ]
    for changes in found:
        for version, keys in stored:
            if any(changes.get(key, [0])[0] < version for key in keys):
                raise ProtocolViolation(f"entry {version} was stored, and isn't found: {changes}")
        for version, number in changes.values():
            if any(changes.get(key, [0])[0] < version for key in entries[number]):
                raise ProtocolViolation(f"only a part of entry {version} is found: {changes}")
    return len(stored)


def is_ok(response: Answer) -> bool:
    return response.outcome is not None and response.outcome.type == "ok"


@pytest.mark.long
def test_random_faults() -> None:
    assert sum(stress(seed) for seed in range(100)) > 1000
    assert sum(stress(seed, LocalLogs) for seed in range(50)) > 500


class _UsesFirstResponse(ClientLog):
    """An entry counts as stored when its owner has it."""

    def when_stored(self, on_stored: Callable[[], None]) -> None:
        on_stored()


class _TakesEntriesAfterSeal(ClientLog):
    def _on_log(self, owner: str, message: Message) -> None:
        self._copy(owner, message["life"]).is_sealed = False
        super()._on_log(owner, message)


class _ForgetsSeals(ClientLog):
    """A seal isn't written to the disk."""

    def _record(self, record: Record) -> None:
        if record["type"] != "seal":
            super()._record(record)


class _TrustsAnyCopy(ClientLog):
    """Ends the search for the newest copy at the first response."""

    def _on_sealed(self, replica: str, owner: str, life: int, position: int, changes: Changes) -> None:
        if seal := self._seals.pop(owner, None):
            seal.on_changes(changes)


class _LeavesGaps(ClientLog):
    """A copy accepts any later entry, even if it lacks an earlier entry."""

    def _on_log(self, owner: str, message: Message) -> None:
        super()._on_log(owner, {**message, "after": 0})

    def _send(self) -> None:
        own = self.own
        for replica in self._others:
            message = {"type": "log", "life": own.life, "after": own.position - 1, "position": own.position}
            self._io.send(replica, {**message, "changes": own.since(own.position - 1)})


@pytest.mark.slow
@pytest.mark.parametrize(
    "log", [_UsesFirstResponse, _TakesEntriesAfterSeal, _ForgetsSeals, _TrustsAnyCopy, _LeavesGaps]
)
def test_random_faults_find_bugs(log: type[ClientLog]) -> None:
    mistaken = type("Mistaken", (Logs,), {"log_class": log})
    assert_bug_is_found(log.__name__, 300, lambda seed: stress(seed, mistaken))


def test_a_copy_tracks_later_changes() -> None:
    copy = LogCopy()
    copy.add(1, {"x": [1, "a"], "y": [1, "b"]})
    copy.add(2, {"x": [2, "c"]})
    assert copy.since(0) == copy.changes == {"x": [2, "c"], "y": [1, "b"]}
    assert copy.since(1) == {"x": [2, "c"]}
    assert copy.since(2) == {}
