"""The history events of the workload `flows`. Each trial is one operation, whose key is the name of its flow.

    {"process": "harness", "f": "flow begins", "plan": FlowPlan, ...}
    {"type": "invoke", "process": 0, "f": "trial", "key": "coupons", "value": Schedule}
    {"type": "ok", "process": 0, "f": "trial", "key": "coupons", "value": Schedule, "result": TrialResult}
    {"process": "harness", "f": "flow ends", "end": FlowEnd, ...}

A recording has one flow for each pair, and a flow without pairs whose end accounts for all its requests.
A trial whose setup or observers fail has the type `info`. All times except `unix_time` are nanoseconds on the history's clock.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Any, Literal, NamedTuple

import msgspec
from msgspec import Struct

from rashomon.checking.history.events import HARNESS, Event, harness_event
from rashomon.checking.history.request_steps import Exchange, describe_step, name_of

FLOWS = "flows"
"""The name of the workload, and of its checker."""
STEP_FAULTS = ("reset", "lose-response", "kill")
"""The faults that a case can inject at the steps of its actions."""
TRIAL = "trial"
READING_METHODS = ("GET", "HEAD", "OPTIONS")
PAGE_BODY = "(a page)"
"""Replaces a long response to a recorded request, because a page is large and has tokens."""
_BEGINS = "flow begins"
_ENDS = "flow ends"

Overlap = Literal["ran", "blocked", "never started", "missed", "abandoned", "lease expired", "interrupted", "no effect"]
"""What happened during a hold. The other request `ran` to its end, was `blocked` on its way, or `never started`. Or the
hold does not count: the message was not sent (`missed`), its sender did not wait for it (`abandoned`), or a lease expired.
A fault has `interrupted` the request, or its measurement showed `no effect`.
"""


class FindingKey(NamedTuple):
    """Identifies a finding of a flow, although its text may still grow."""

    flow: str
    pair: tuple[str, ...]
    hold: str
    anomaly: str
    checkpoint: str = ""


class PlannedRequest(Struct, frozen=True, order=True):
    """An action of a flow, and the replica that receives it."""

    action: str
    replica: str


class HoldPoint(Struct, frozen=True):
    """A message that is sent during a request."""

    source: str
    target: str
    text: str
    occurrence: int
    """The position among the request's messages with the same ends and text, starting at 1."""

    def __str__(self) -> str:
        if not self.text:
            return f"message {self.occurrence} to {name_of(self.target)}"
        return f"{self.text} #{self.occurrence}" if self.occurrence > 1 else self.text

    @property
    def quoted(self) -> str:
        """The message in a sentence, where `#2` would read like the name of a recorded request."""
        if not self.text:
            return str(self)
        return f"`{self.text}` (occurrence {self.occurrence})" if self.occurrence > 1 else f"`{self.text}`"


class StepFault(Struct, frozen=True):
    """A fault at a step of a request."""

    name: str
    step: Literal["request", "response", "acknowledgment"]
    """The part of the held message before whose arrival the fault strikes. No message is held after the acknowledgment."""
    service: str
    """The sender of the message, or the service that the fault hits after the acknowledgment."""
    is_background: bool = False
    """Whether a worker sends the message."""
    power: bool = False


class Schedule(Struct, frozen=True, omit_defaults=True):
    """The way in which a trial sends its requests."""

    kind: Literal["warm-up", "serial", "hold", "at once", "fault"]
    requests: tuple[PlannedRequest, ...]
    hold: HoldPoint | None = None
    """The message before which the first request is held, or at which `fault` strikes."""
    fault: StepFault | None = None

    @property
    def actions(self) -> tuple[str, ...]:
        return tuple(request.action for request in self.requests)

    @property
    def hold_name(self) -> str:
        """The hold or the fault, as the workload's option `hold` names it."""
        if self.fault:
            return f"{self.actions[0]}: {self.fault_name}"
        return f"{self.actions[0]} before {self.hold}" if self.hold else ""

    @property
    def fault_name(self) -> str:
        """The fault and its step, as in "kill api after COMMIT". Empty without a fault."""
        if self.fault is None:
            return ""
        relation = "before" if self.fault.step == "request" else "after"
        return f"{self.fault.name} {name_of(self.fault.service)} {relation} {self.hold or 'the acknowledgment'}"

    @property
    def fault_description(self) -> str:
        """What the fault does, as in "db's response to api's `COMMIT` was lost". Empty without a fault."""
        if (fault := self.fault) is None:
            return ""
        point = self.hold
        options = {"target": fault.service, "power": fault.power}
        exchange = Exchange(point.source, point.target, point.text, point.occurrence) if point else None
        return describe_step(fault.name, options, fault.step, exchange, point.quoted if point else "")


class TrialMessage(Struct, frozen=True, omit_defaults=True):
    """A message that one service sent to another after the setup of a trial."""

    request: int | None
    """The index of the request that probably caused the message, or None if it followed the responses."""
    point: HoldPoint
    time: int
    tables: tuple[str, ...]
    """The data that the message touches. An empty name stands for all data of the target. `COMMIT` has no tables."""
    writes: bool
    is_held: bool = False
    statement: str = ""
    """The whole statement, with placeholders instead of its values. `flows/flow_statements.py` abbreviates repetitions."""
    is_one_way: bool = False
    """Whether the message gets no response, like a publish without confirms."""

    def conflicts_with(self, others: Iterable[TrialMessage]) -> bool:
        """Return whether one of the messages touches the same data as this message, and either of them writes."""
        return any(
            (self.writes or other.writes) and other.point.target == self.point.target and self._shares_data(other)
            for other in others
        )

    def _shares_data(self, other: TrialMessage) -> bool:
        tables = {*self.tables, *other.tables}
        return bool(self.tables and other.tables) and ("" in tables or not set(self.tables).isdisjoint(other.tables))


class ActionResponse(Struct, frozen=True, omit_defaults=True):
    """The response to an action. Without a response, `status` is None, and `body` says why."""

    status: int | None
    body: Any
    began: int
    ended: int
    location: str = ""
    """The header `Location`."""
    request: str = ""
    """The method and the path that were sent."""
    refusal_signs: tuple[str, ...] = ()
    """The parts of the body that suggest a refusal. Only recorded requests have them."""
    is_refusal: bool = False
    """Whether these signs count like a pattern of `refused`."""


class ObservedValue(Struct, frozen=True, omit_defaults=True):
    """What an observer saw. A command has no `status`."""

    status: int | None
    body: Any
    location: str = ""
    unix_time: float = 0.0
    saved_by: tuple[str, ...] = ()
    """The actions whose saved values the observer uses. It then saw `lookups`, and `body` lists the errors of `save`."""
    lookups: tuple[Lookup, ...] = ()

    @property
    def responses(self) -> list[ObservedValue]:
        """The result of each time that the observer ran."""
        return [lookup.seen for lookup in self.lookups] if self.saved_by else [self]


class Lookup(Struct, frozen=True):
    """What an observer saw for one value that an action has saved."""

    seen: ObservedValue
    sources: tuple[int, ...]
    """`ActionResponse.began` of each request that saved the value."""


class TrialResult(Struct, omit_defaults=True):
    unique: str
    """The value of `{unique}`. It begins with `FlowPlan.prefix`."""
    responses: list[ActionResponse]
    """The responses, in the order of `Schedule.requests`."""
    messages: list[TrialMessage]
    state: dict[str, ObservedValue]
    overlap: Overlap | None = None
    released: int | None = None
    """When the held message was delivered or lost."""
    earlier_attempts: list[ActionResponse] = []
    """The responses after which the request was sent again."""
    settled: int = 0
    """When the observers first saw the final `state`, if a fault made them wait."""
    unix_time: float = 0.0
    """When `setup` began."""


class FlowTrial(NamedTuple):
    """A complete trial. `index` is that of its invocation in the history."""

    index: int  # type: ignore[assignment]
    schedule: Schedule
    result: TrialResult

    @property
    def is_concurrent(self) -> bool:
        """Whether the trial tested something that no serial order tests."""
        return self.schedule.kind == "at once" or self.result.overlap in ("ran", "blocked", "interrupted")

    def messages_of(self, request: int) -> list[TrialMessage]:
        return [message for message in self.result.messages if message.request == request]


class RefusalPattern(Struct, frozen=True, omit_defaults=True):
    """An entry of `refused`."""

    status: int | None = None
    body: dict[str, Any] = {}
    text: str = ""
    location: str = ""


class AcceptedFinding(Struct, frozen=True, omit_defaults=True):
    """An entry of `accept`."""

    damage: tuple[str, ...]
    reason: str
    pairs: tuple[tuple[str, ...], ...] = ()
    interrupted: str = ""
    by: tuple[str, ...] = ()


class FlowPlan(Struct, frozen=True):
    """What a run is going to test in one flow."""

    flow: str
    prefix: str
    """The beginning of every `{unique}` of the run."""
    pairs: tuple[tuple[str, ...], ...]
    """The pairs of actions. A single action stands for that action and the application's workers."""
    methods: dict[str, str]
    """The HTTP method of each action."""
    ignore: tuple[str, ...] = ()
    not_done: tuple[int, ...] = ()
    """The statuses which guarantee that a request had no effect."""
    until: dict[str, dict[str, list[Any]]] = {}
    """The final states of background work, by observer and path."""
    databases: tuple[str, ...] = ()
    """The observers that show the changed rows of a database, as `{table: {inserted|updated|deleted: [row, ...]}}`."""
    refused: tuple[RefusalPattern, ...] = ()
    accept: tuple[AcceptedFinding, ...] = ()
    fail_on_errors: bool = False
    max_chance: float = 1.0
    """The highest probability with which a random choice may explain a finding. Older runs had no such limit."""
    recording: str = ""
    """The name of the recording from which the flow's requests come, if any."""
    checkpoint: str = ""
    origins: dict[str, str] = {}
    """The place of each action in the recording, such as `request 7, by user2 to /orders/3`."""
    unread_tables: tuple[str, ...] = ()
    """The tables that the flow's requests change, and that no request of the recording reads."""

    @property
    def source(self) -> str:
        """The name under which the description has the flow."""
        return self.recording or self.flow

    def routes_of(self, actions: Iterable[str]) -> tuple[str, ...]:
        """Remove the numbers that tell the recorded requests of one route apart."""
        return tuple(re.sub(r" #\d+$", "", action) if self.recording else action for action in actions)

    @property
    def describes_refusals(self) -> bool:
        """Whether `refused` says which responses below status 400 are refusals, so that none has to be inferred."""
        return any((pattern.status or 0) < 400 for pattern in self.refused)

    @property
    def actions(self) -> list[str]:
        return list(dict.fromkeys(action for pair in self.pairs for action in pair))


PairProgress = Literal["begun", "finished"]
"""Whether a pair of a recording has had its best schedule, or all that the verdict `valid` needs."""


class UnfinishedRecording(Struct, frozen=True):
    """How far the search of a recording had come when its time was up."""

    progress_by_pair: dict[str, PairProgress]
    minutes_left: int
    """An estimate, or 0 if the replay has not ended."""


class RecordingCoverage(Struct, frozen=True):
    """How many writing requests a recording has, and how many of them were replayed and tested."""

    recorded: int
    replayed: int
    tested: int
    left_out: dict[str, list[str]]
    """The names of requests and pairs, by a noun phrase such as `logouts`."""


class FlowEnd(Struct, frozen=True):
    flow: str
    problem: str = ""
    """Why the flow could not be tested completely, if that is so."""
    left_out: dict[str, list[str]] = {}
    """The names of the holds that were not tried, by reason."""
    notes: list[str] = []
    """Sentences about what the run could not see, which do not change the verdict."""
    is_cut_short: bool = False
    """Whether the time was up before the search had ended."""
    coverage: RecordingCoverage | None = None
    unfinished: UnfinishedRecording | None = None


class RecordedFlow(NamedTuple):
    plan: FlowPlan
    trials: list[FlowTrial]
    end: FlowEnd | None


def as_json(value: Struct) -> Any:
    # msgspec cannot encode half of a surrogate pair, which JavaScript leaves behind when it shortens a text.
    return json.loads(json.dumps(msgspec.to_builtins(value)), parse_constant=lambda _: None)


def flow_event(part: FlowPlan | FlowEnd) -> Event:
    f, name = (_BEGINS, "plan") if isinstance(part, FlowPlan) else (_ENDS, "end")
    return harness_event(f, f"{f}: {part.flow}") | {name: as_json(part)}


def find_flows(history: Iterable[Event]) -> list[RecordedFlow]:
    """Return the flows of a run with their complete trials. Raises `msgspec.ValidationError` if an event is malformed."""
    flows = dict[str, RecordedFlow]()
    invoked = dict[Any, int]()
    for event in history:
        f = event.get("f")
        process = event.get("process")
        if (process, f) == (HARNESS, _BEGINS):
            plan = msgspec.convert(event["plan"], FlowPlan)
            flows[plan.flow] = RecordedFlow(plan, [], None)
        elif (process, f) == (HARNESS, _ENDS):
            end = msgspec.convert(event["end"], FlowEnd)
            flows[end.flow] = flows[end.flow]._replace(end=end)
        elif f == TRIAL and event["type"] == "invoke":
            invoked[process] = event["index"]
        elif f == TRIAL and event["type"] == "ok":
            schedule = msgspec.convert(event["value"], Schedule)
            result = msgspec.convert(event["result"], TrialResult)
            flows[event["key"]].trials.append(FlowTrial(invoked[process], schedule, result))
    return list(flows.values())
