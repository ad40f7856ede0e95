"""The history events of a run that injects faults at the steps of a request, and the words that describe a step.

{"process": "harness", "f": "watched request", "exchanges": [["api", "db", "COMMIT", 4, true], ...], "value": "..."}
{"process": "harness", "f": "request step", "stream": 0, "began": 1200, "retried_by": ["api"], "value": "... was lost"}
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby
from typing import Any, NamedTuple

from rashomon.checking.history.events import HARNESS, NEMESIS, Event, harness_event
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.cluster import CLIENT, Link
from rashomon.faults.services import SERVICE_PREFIX

_WATCHED = "watched request"
_STEP = "request step"
_STEP_FIELDS = ("stream", "began", "retried_by", "failed_assertions", "fault", "target", "step")


class Exchange(NamedTuple):
    """A message that one service sends to another during a request, and its response."""

    source: str
    target: str
    text: str
    """The message's statement or request line without its values, such as `COMMIT`. Empty if it is not recognized."""
    number: int
    """The position among the request's messages from `source` to `target`, starting at 1."""
    has_response: bool = True

    def __str__(self) -> str:
        return f"of {name_of(self.source)}'s {self.message} to {name_of(self.target)}"

    @property
    def ends(self) -> Link:
        return Link(self.source, self.target)

    @property
    def message(self) -> str:
        """A phrase such as "4th message (`COMMIT`)"."""
        ending = "th" if self.number % 100 in (11, 12, 13) else {1: "st", 2: "nd", 3: "rd"}.get(self.number % 10, "th")
        noun = "request" if (self.source, self.number) == (CLIENT, 1) else f"{self.number}{ending} message"
        return f"{noun} (`{self.text}`)" if self.text else noun


class TriedStep(NamedTuple):
    """A fault that was injected at a step of a request."""

    stream: int
    """The position of the fault in the campaign, starting at 0."""
    description: str
    began: int
    """The time just before the request was sent."""
    retried_by: Sequence[str]
    """The senders that sent a message again."""
    failed_assertions: Sequence[str] = ()
    """The assertions that did not hold just after the step."""
    fault: str = ""
    """The name of the fault. This field and the next two are empty in the histories of earlier versions."""
    target: str = ""
    """The target of the fault, as `describe_target` words it."""
    step: str | None = None
    """The `step` of the fault's trigger."""
    ended: int = 0
    fault_times: Sequence[int] = ()
    """When the injection began, when the fault was certainly in effect, and when it was healed, as far as recorded."""

    def as_event(self) -> Event:
        fields = {name: getattr(self, name) for name in _STEP_FIELDS}
        return harness_event(_STEP, self.description, **fields)


def watched_request(exchanges: Sequence[Exchange]) -> Event:
    """Return the event that records the exchanges of an undisturbed request."""
    return harness_event(_WATCHED, describe_request(exchanges), exchanges=list(map(list, exchanges)))


def describe_request(exchanges: Sequence[Exchange]) -> str:
    """List the messages of a request, as in `one request: client->api POST /orders; api->db BEGIN, message 2`."""
    groups = [
        f"{source}->{target} " + ", ".join(exchange.text or f"message {exchange.number}" for exchange in group)
        for (source, target), group in groupby(exchanges, lambda exchange: exchange.ends)
    ]
    return f"one request: {'; '.join(groups)}"


def find_steps(history: Iterable[Event]) -> tuple[list[Exchange], list[TriedStep]]:
    """Return the exchanges of the request that a run watched, and the steps that it tried."""
    exchanges = list[Exchange]()
    steps = list[TriedStep]()
    fault_times: list[int] = []
    for event in history:
        process, f = event.get("process"), event.get("f")
        if process == NEMESIS and f == "inject" and event.get("type") == "invoke":
            fault_times = [event["time"]]
        elif process == NEMESIS and "applied" in event:
            fault_times.append(event["applied"])
        elif process == HARNESS and f == _WATCHED:
            exchanges = [Exchange(*fields) for fields in event["exchanges"]]
        elif process == HARNESS and f == _STEP:
            fields = {name: event[name] for name in _STEP_FIELDS if name in event}
            steps.append(
                TriedStep(description=event["value"], ended=event["time"], fault_times=tuple(fault_times), **fields)
            )
    return exchanges, steps


def describe_step(
    fault: str, options: Mapping[str, Any], step: str | None, exchange: Exchange | None, name: str = ""
) -> str:
    """Describe a fault at a step, as in "db's response to api's 4th message (`COMMIT`) was lost".

    `name` replaces the words for the message.
    """
    traits = recorded_fault_traits(fault)
    target = describe_target(options)
    effect = f"{target} {'lost power' if options.get('power') else traits.outage_phrase or f'had the fault {fault}'}"
    if exchange is None:
        return f"{effect} just after the client's acknowledgment"
    caller = name_of(exchange.source)
    callee = name_of(exchange.target)
    owner = "its" if target == caller and traits.loses_step != step else f"{caller}'s"
    message = f"{owner} {name.removesuffix(f' to {callee}') or exchange.message}"
    message = f"{message} to {callee}" if step == "request" else f"{callee}'s response to {message}"
    return f"{message} was lost" if traits.loses_step == step else f"{effect} before {message} arrived"


def describe_target(options: Mapping[str, Any]) -> str:
    return name_of(str(options.get("target", "a replica")))


def name_of(end: str) -> str:
    return "the client" if end == CLIENT else end.removeprefix(SERVICE_PREFIX)
