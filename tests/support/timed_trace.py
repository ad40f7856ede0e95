"""Small traces of programs for the tests of single rules. Times are in seconds, and steps may be added in any order."""

from __future__ import annotations

from rashomon.checking.history.faults import RecordedInjection
from rashomon.checking.history.operations import HistoryOperation
from rashomon.harness.diagnosis.explanation.traffic import Traffic


def ns(seconds):
    return None if seconds is None else round(seconds * 10**9)


def operation(began, ended, replica, f, value=None, result=None, key="", **fields):
    outcome = "info" if ended is None else "ok"
    return HistoryOperation(0, f, key, value, result, outcome, ns(began), ns(ended), replica, 0, 0, 1, **fields)


def fault(name, began, ended, *targets, links=(), number=1, **fields):
    times = {"applied_at": ns(began), "healing_at": ns(ended), "proof": "verified", **fields}
    return RecordedInjection(number, name, ns(began), targets=[*targets], links=[*links], **times)


def times(messages):
    return [message.time_ns / 1e9 for message in messages]


class TimedTrace:
    def __init__(self):
        self.steps = []
        self.faults = []
        for node in ("n1", "n2", "n3"):
            self.step(0, "start", node)

    def step(self, at, what, replica, **more):
        self.steps.append({"time": ns(at), "what": what, "replica": replica, **more})

    def send(self, at, source, target, body=None, arrival=None, outcome="deliver", **more):
        """Send a message, which by default arrives at once. With `outcome=None`, it stays on its way."""
        key = f"message {len(self.steps)}"
        self.step(at, "send", source, peer=target, key=key, message=body or {}, **more)
        if outcome:
            self.step(arrival or at, outcome, target, key=key)

    def call(self, at, source, target, request, response, arrival=None):
        """Send a request that is answered at once."""
        msg_id = len(self.steps)
        self.send(at, source, target, {**request, "msg_id": msg_id})
        self.send(at, target, source, {**response, "in_reply_to": msg_id}, arrival)

    def traffic(self, **options):
        return Traffic(sorted(self.steps, key=lambda step: step["time"]), self.faults, **options)
