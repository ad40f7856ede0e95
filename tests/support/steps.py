"""Steps for scenarios on the fake network, such as waiting for a reply, isolating a replica, or reacting to a message."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from rashomon.node.protocol import Message, Outcome
from tests.support.fake_clients import Clients
from tests.support.fake_network import Answer, FakeNetwork


def wait_for_reply(net: FakeNetwork, response: Answer, limit: float = 5.0, invariants_hold: bool = True) -> Outcome:
    """Wait for the reply. No invariant may be violated by then, unless the scenario tests a violation."""
    assert net.run_until(lambda: response.outcome is not None, limit), net.log()
    assert response.outcome is not None
    assert not (invariants_hold and net.invariants.violations)
    return response.outcome


def wait_until_equal(net: FakeNetwork) -> None:
    """Wait until all replicas that are up have applied the same number of operations, and check that they are equal."""
    up = [name for name in net.replicas if net.hosts[name].state != "down"]
    assert net.run_until(lambda: len({net[name].applied for name in up}) == 1, 5.0), net.log()
    assert len({net[name].status()["digest"] for name in up}) == 1
    assert not net.invariants.violations


def assert_progress(net: FakeNetwork, clients: Clients) -> None:
    """Wait until some more operations succeed."""
    before = clients.count("ok")
    assert net.run_until(lambda: clients.count("ok") > before + 5, 4.0), net.log()


def value_at(net: FakeNetwork, replica: str, key: str = "x") -> Any:
    """Return the value in a replica's own machine, without asking the protocol."""
    return net[replica].machine.execute({"f": "read", "key": key, "value": None}).result


def read(net: FakeNetwork, replica: str, key: str = "x") -> Any:
    """Return the value that a new client reads from a replica."""
    outcome = net.call(replica, f"reader of {replica} at {net.now}", 1, "read", key)
    assert outcome.type == "ok" and not net.invariants.violations
    return outcome.result


def isolate(net: FakeNetwork, *replicas: str) -> None:
    net.partition(replicas, set(net.replicas) - set(replicas))


def on_first_message(net: FakeNetwork, kind: str, react: Callable[[str, str, Message], object]) -> None:
    """Call `react` with sender, receiver and message when the first message of this type is sent."""
    reacted = False

    def observer(source: str, target: str, message: Message) -> None:
        nonlocal reacted
        if message["type"] == kind and not reacted:
            reacted = True
            react(source, target, message)

    net.message_observers.append(observer)


def collect_messages(net: FakeNetwork, kind: str, source: str | None = None) -> list[Message]:
    """Return a list that collects the messages of this type that are sent from now on."""
    seen: list[Message] = []

    def observer(sender: str, target: str, message: Message) -> None:
        if message["type"] == kind and source in (None, sender):
            seen.append(message)

    net.message_observers.append(observer)
    return seen
