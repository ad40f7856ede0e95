"""A store of one replica for any state machine, and variants of it that are broken in the standard ways."""

from __future__ import annotations

from rashomon.node.protocol import Outcome, Protocol

STAND_INS = {
    "kafka": "tests.support.kafka_store:KafkaOnMachine",
    "broadcast": "tests.support.rule_stores:SetOnMachine",
    "g-set": "tests.support.rule_stores:SetOnMachine",
    "g-counter": "tests.support.rule_stores:GrowingCounterOnMachine",
    "pn-counter": "tests.support.rule_stores:CounterOnMachine",
    "unique-ids": "tests.support.rule_stores:IdsOnMachine",
    "records": "tests.support.rule_stores:RecordsOnMachine",
    "echo": "tests.support.rule_stores:EchoOnMachine",
}
"""The workloads that have no built-in state machine, each with a subclass that has a state machine for tests."""
_EVERY = 25
"""A broken store mishandles one of so many writes."""


class Correct(Protocol):
    """Logs each write before it acknowledges it. It promises no isolation level, like a system that names none."""

    name = "correct"
    promises = "nothing in particular"
    consistency = "unspecified"
    recognizes_repetitions = False
    writes = 0

    def recover(self, records):
        for record in records:
            self.machine.apply_effect(record["effect"])

    def on_request(self, request):
        executed = self.machine.execute(request.operation)
        self.writes += executed.effect is not None
        if executed.effect is not None and self.writes % _EVERY == 0:
            self.mishandle(request.operation)
        else:
            self.store(request.operation)
        self.io.reply(request, Outcome.ok(executed.result))

    def store(self, operation):
        if (effect := self.machine.execute(operation).effect) is not None:
            self.io.append({"effect": effect})
            self.machine.apply_effect(effect)

    def mishandle(self, operation):
        self.store(operation)

    def on_message(self, sender, message):
        pass

    def on_timer(self, name):
        pass

    def status(self):
        digest = self.machine.digest()
        return {"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, "digest": digest}


class ForgetsOnRestart(Correct):
    def recover(self, records):
        pass


class DropsWrites(Correct):
    def mishandle(self, operation):
        pass


class InventsValues(Correct):
    """Stores another value than the client sent."""

    def mishandle(self, operation):
        self.store(with_other_value(operation))


class AppliesWritesTwice(Correct):
    def mishandle(self, operation):
        self.store(operation)
        self.store(operation)


class AppliesWritesAgainLater(Correct):
    """Like a store that executes a retried request a second time, after other writes."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.delayed = []

    def mishandle(self, operation):
        self.store(operation)
        self.delayed.append(operation)
        self.io.set_timer(f"again {len(self.delayed) - 1}", 0.5)

    def on_timer(self, name):
        self.store(self.delayed[int(name.split()[1])])


def with_other_value(operation):
    f, value = operation["f"], operation["value"]
    if f == "transaction":
        value = [[step, key, None if step == "r" else _other(written)] for step, key, written in value]
    else:
        value = [*value[:-1], _other(value[-1])] if f in ("cas", "bid", "open", "close") else _other(value)
    return {**operation, "value": value}


def _other(value):
    return value + 777_000_000_007 if type(value) is int else f"not {value}"


BROKEN_STORES = (ForgetsOnRestart, DropsWrites, InventsValues, AppliesWritesTwice, AppliesWritesAgainLater)
