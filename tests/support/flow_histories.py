"""Writes the history of a flow whose action `pay` runs alone, twice in a row, and twice with a hold."""

from __future__ import annotations

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.history.flow_trials import (
    ActionResponse,
    FlowEnd,
    FlowPlan,
    HoldPoint,
    ObservedValue,
    PlannedRequest,
    Schedule,
    TrialMessage,
    TrialResult,
    as_json,
    flow_event,
)
from rashomon.flows.checkers.checker import FlowsChecker
from rashomon.harness.systems.hashed_secrets import redact_json

PREFIX = "u1abcdef"
PAY = PlannedRequest("pay", "n1")
UPDATE = HoldPoint("api", "db", "UPDATE accounts", 1)


def response(status=200, body=None, location=""):
    return ActionResponse(status, body, 0, 1, location)


class Payments:
    """`show(run, count)` returns the observer's body, or an `ObservedValue`, after `count` payments."""

    def __init__(self, show=lambda run, count: {"paid": count}, responses=None, seconds=0.3, **plan):
        self.show = show
        self.responses = responses or [response(), response()]
        self.seconds = seconds
        self.now = 1_800_000_123.4
        self.unique = ""
        self.events = [flow_event(FlowPlan("payments", PREFIX, (("pay", "pay"),), {"pay": "POST"}, **plan))]
        self._trial(Schedule("warm-up", (PAY,)), self.responses[:1], lambda run: show(run, 1))
        self.serial(0, 1, 1, 0, 2, 2)

    def serial(self, *counts):
        for count in counts:
            schedule = Schedule("serial", (PAY,) * count)
            self._trial(schedule, self.responses[:count], lambda run, count=count: self.show(run, count))
        return self

    def hold(self, show=None, responses=None, point=UPDATE):
        show = show or (lambda run: self.show(run, 2))
        self._trial(Schedule("hold", (PAY, PAY), point), responses or self.responses, show)
        return self

    def search(self, show=None, responses=None):
        """Hold twice, repeat the serial orders, and return the checker's result."""
        return self.hold(show, responses).serial(2, 1).hold(show, responses).serial(2, 1, 0).check()

    def check(self):
        return FlowsChecker().check([*self.events, flow_event(FlowEnd("payments"))], CheckOptions())

    def _trial(self, schedule, responses, show):
        self.unique = f"{PREFIX}{len(self.events):05}"
        self.now += self.seconds
        seen = show(self)
        if not isinstance(seen, ObservedValue):
            seen = ObservedValue(200, redact_json(seen), unix_time=self.now + 0.05)
        messages = [TrialMessage(0, UPDATE, 0, ("accounts", "locks"), True, bool(schedule.hold))]
        overlap = "ran" if schedule.hold else None
        result = TrialResult(self.unique, responses, messages, {"shop": seen}, overlap, unix_time=self.now - 0.05)
        event = {"process": 0, "f": "trial", "key": "payments", "value": as_json(schedule)}
        self.events.append({"type": "invoke", "index": len(self.events), **event})
        self.events.append({"type": "ok", **event, "result": as_json(result)})


def notes_of(result):
    return "\n".join(result.statistics.get("note", ()))


def fields_of(result):
    return [name for race in result.statistics["races"] for name, _, _ in race["rows"][1:]]
