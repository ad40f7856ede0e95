"""State machines for the workloads of the rule models, so that the stores of `broken_stores.py` can run them."""

from __future__ import annotations

from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import Workload
from rashomon.node.machine import Executed, Machine
from tests.support.broken_stores import Correct


class UpdateList(Machine):
    """Keeps the value of each update. `read` returns them all, and `generate` returns their number."""

    name = "updates"
    functions = dict.fromkeys(("add", "read", "generate", "echo", "transfer"), "as in the model")
    queries = frozenset({"read", "echo"})

    def __init__(self):
        self.updates = []

    def problem(self, operation):
        return None

    def read(self):
        return list(self.updates)

    def execute(self, operation):
        f, value = operation["f"], operation["value"]
        if f in self.queries:
            return Executed(self.read() if f == "read" else value, None)
        effect = [-value, value] if f == "transfer" else value
        return Executed(len(self.updates) if f == "generate" else None, [operation["key"], effect])

    def apply_effect(self, effect):
        if effect is not None:
            self.updates.append(effect[1])

    def snapshot(self):
        return list(self.updates)

    def restore(self, snapshot):
        self.updates = list(snapshot or ())


class RecordList(UpdateList):
    functions = dict.fromkeys(("create", "list"), "as in the model")
    queries = frozenset({"list"})

    def execute(self, operation):
        return Executed(self.read(), None) if operation["f"] == "list" else super().execute(operation)


class UpdateSum(UpdateList):
    def read(self):
        return sum(self.updates)


class TwoAccounts(UpdateList):
    def read(self):
        return [50 + sum(changes[account] for changes in self.updates) for account in (0, 1)]


class AppliesHalfOfATransfer(Correct):
    def mishandle(self, operation):
        self.machine.apply_effect([operation["key"], [-operation["value"], 0]])


class SetOnMachine(WORKLOADS["g-set"]):
    machine = f"{__name__}:UpdateList"


class RecordsOnMachine(WORKLOADS["records"]):
    machine = f"{__name__}:RecordList"


class GrowingCounterOnMachine(WORKLOADS["g-counter"]):
    machine = f"{__name__}:UpdateSum"


class CounterOnMachine(WORKLOADS["pn-counter"]):
    machine = f"{__name__}:UpdateSum"


class IdsOnMachine(WORKLOADS["unique-ids"]):
    machine = f"{__name__}:UpdateList"


class EchoOnMachine(WORKLOADS["echo"]):
    machine = f"{__name__}:UpdateList"


class TransfersOnMachine(Workload):
    name = "transfers"
    summary = "Clients move money from one account to another, and read both."
    machine = f"{__name__}:TwoAccounts"
    model = "bank"
    checkers = ("bank",)

    def plan(self, process, number):
        return {"f": "read", "key": "b", "value": None} if number % 2 else {"f": "transfer", "key": "b", "value": 1}
