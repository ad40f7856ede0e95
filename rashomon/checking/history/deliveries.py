"""Follows the messages of a trace from their senders to their receivers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

CLIENT = "client"
"""The name that stands for any client in a trace."""


class Delivery(NamedTuple):
    """The fate of a message that was sent to one peer."""

    peer: str
    fate: str = "on time"
    """How the message was delivered: `on time`, `lost`, `late` or `duplicated`, as recorded in the trace. A story also
    distinguishes `receiver down`.
    """
    late_ns: int = 0
    arrival_ns: int | None = None
    """The time at which the message arrived, if that is known."""


@dataclass(slots=True)
class Transit:
    """What the steps so far show about the delivery of a message."""

    delivery: Delivery
    lost_ns: int | None = None
    """The time at which the network lost the message."""


def is_send_between_replicas(step: Mapping[str, Any]) -> bool:
    return step["what"] == "send" and CLIENT not in (step["replica"], step["peer"])


def follow_messages(steps: Iterable[Mapping[str, Any]]) -> Iterator[tuple[Mapping[str, Any], Transit]]:
    """Yield the `send` step and a `Transit` for each message between replicas.

    Later steps update the `Transit`, which is therefore final only when the iterator is exhausted.
    """
    duplicated: set[str] = set()
    in_flight: dict[str, Transit] = {}
    down: set[str] = set()
    for step in steps:
        kind, replica = step["what"], step["replica"]
        if is_send_between_replicas(step):
            late_ns = step["late_ns"] if type(step.get("late_ns")) is int else 0
            delivery = Delivery(step["peer"], str(step.get("fate", "on time")), late_ns)
            transit = in_flight[step["key"]] = Transit(delivery)
            if delivery.fate == "duplicated":
                duplicated.add(step["key"])
            yield step, transit
        elif kind in ("deliver", "lost") and (sent := in_flight.pop(step["key"], None)):
            if sent.delivery.peer in down:
                sent.delivery = sent.delivery._replace(fate="receiver down")
            elif kind == "lost":
                sent.delivery = sent.delivery._replace(fate="lost")
                sent.lost_ns = step["time"]
            else:
                fate = "duplicated" if step["key"] in duplicated else sent.delivery.fate
                sent.delivery = sent.delivery._replace(fate=fate, arrival_ns=step["time"])
            if step["key"] in duplicated and sent.delivery.arrival_ns is None:  # the other copy may still arrive
                in_flight[step["key"]] = sent
        elif kind in ("kill", "die", "wipe"):
            down.add(replica)
        elif kind == "start":
            down.discard(replica)
