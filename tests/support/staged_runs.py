"""Builds the history of a run step by step, and reads the cells of its consistency report."""

from __future__ import annotations

from rashomon.checking.checkers.run.conditions import CAUGHT_UP, DATA_SEEN_AGAIN, WORKS_AGAIN, condition_event
from rashomon.checking.checkers.run.liveness import observation
from rashomon.checking.history.events import FINAL_READS
from rashomon.checking.history.faults import find_injections
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.diagnosis.cell_evidence import ZEROS
from rashomon.harness.diagnosis.guarantees import GuaranteeEvidence
from tests.support.consistency_tables import table_of
from tests.support.specs import spec_of

STEP_NS = 1_500_000_000
WRITES, DELETES, RECOVERY, READS = "writes are kept", "deletes are kept", "replicas recover", "reads are current"
ALL = ("n1", "n2", "n3")


class Run:
    """A history in which one thing happens after the other, long enough apart that a healed fault has no aftereffect."""

    def __init__(self, *checkers, **spec):
        self.events = []
        self.statuses = []
        self._active = []
        defaults = {"replicas": 3, "minimum_operations": 1, "patient_final_reads": True}
        self.spec = spec_of(**defaults | spec, checks={"checkers": list(checkers or ["linearizable"])})

    def add(self, event):
        self.events.append({**event, "index": len(self.events), "time": len(self.events) * STEP_NS})

    def lead(self, leader):
        """Let every replica report its role."""
        for replica in self.spec.replica_names:
            status = {"replica": replica, "state": "up", "role": "leader" if replica == leader else "follower"}
            self.statuses.append({**status, "leader": leader, "time": len(self.events) * STEP_NS})

    def wait(self, steps=1):
        for _ in range(steps):
            self.add(observation("note", "time passes"))

    def invoke(self, f, key, value=None, replica="n1"):
        """Begin an operation, and return the function that completes it."""
        event = {"process": len(self.events), "f": f, "key": key, "value": value, "replica": replica}
        self.add({**event, "type": "invoke"})
        return lambda result=None, outcome="ok": self.add({**event, "type": outcome, "result": result})

    def send(self, f, key, value=None, result=None, replica="n1", outcome="ok"):
        self.invoke(f, key, value, replica)(result, outcome)

    def read(self, key, result, replica="n1"):
        self.send("read", key, result=result, replica=replica)

    def inject(self, fault, targets=ALL, effective=True, power=None, **fields):
        """`power` is what a power loss has reached: `reached`, `untracked` or `no data`."""
        event = {"process": "nemesis", "fault": fault, "number": len(self.events)}
        self._active.append(event)
        self.add({**event, "type": "invoke", "f": "inject"})
        if power:
            fields["description"] = "power fails"
            fields["power_reach"] = {"outcome": power, "files": [f"{target}/data" for target in targets]}
        evidence = {"evidence": {"effective": effective}, "targets": list(targets), **fields}
        self.add({**event, **evidence, "type": "ok" if effective else "info", "f": "inject"})

    def heal(self, effective=True, count=1):
        """Heal the oldest active faults together."""
        events = [self._active.pop(0) for _ in range(count)]
        for event in events:
            self.add({**event, "type": "invoke", "f": "heal"})
        for event in events:
            self.add({**event, "type": "ok", "f": "heal", "evidence": {"effective": effective}})
        self.wait()

    def finish(self, values, *events, caught_up=None):
        self.add(condition_event(WORKS_AGAIN, None))
        self.add(observation("note", FINAL_READS))
        for event in events:
            self.add(event)
        for key, value in values.items():
            for replica in self.spec.replica_names:
                self.read(key, value, replica)
        self.add(condition_event(DATA_SEEN_AGAIN, None))
        self.add(condition_event(CAUGHT_UP, None, caught_up))
        self.check()

    def check(self):
        self.checks = run_checkers(make_checkers(self.spec), self.events, check_options(self.spec))

    def evidence(self, missed_stale_reads=False):
        return GuaranteeEvidence(
            self.spec, self.events, find_injections(self.events), missed_stale_reads, self.statuses
        )

    def guarantees(self, is_sound=True, missed_stale_reads=False):
        return self.evidence(missed_stale_reads).summarize(self.checks, is_sound)

    def cells(self, guarantee, **circumstances):
        table = table_of(self.guarantees(**circumstances))
        (row,) = [row for row in table.rows if row.guarantee == guarantee]
        return {cell.faults: cell for cell in row.cells}

    def row(self, guarantee, **circumstances):
        """Return the text of each cell. For a count or an empty cell, return its state."""
        cells = self.cells(guarantee, **circumstances).items()
        return {kind: cell.state if cell.is_empty or cell.state == "held" else cell.text for kind, cell in cells}

    def unmet(self, guarantee, kind, **circumstances):
        """Return the name of the first rule that the run does not meet for a cell, or "" if it meets all."""
        guarantees = self.guarantees(**circumstances)
        tests = (*guarantees.tests, *guarantees.missed)
        (reason,) = [test.reason for test in tests if (test.guarantee, test.faults) == (guarantee, kind)]
        return reason

    def lacks(self, guarantee, kind, count):
        """Return the first unmet rule of a cell, or else `count` if its zero weakens the cell's evidence, or else ""."""
        if unmet := self.unmet(guarantee, kind):
            return unmet
        met = self.cells(guarantee)[kind].met
        return count if met and any(zero.name == count and zero.limits(guarantee, kind, met) for zero in ZEROS) else ""


def with_data(*checkers, **spec):
    """Return a run in which the key `a` has been written and read."""
    run = Run(*checkers, **spec)
    run.send("write", "a", 1)
    run.read("a", 1)
    return run
