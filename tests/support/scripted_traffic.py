"""Writes the history and the trace of a run of programs by hand. Each call takes one second."""

from __future__ import annotations

from typing import Any

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.checkers.models.eventual_set.model import EventualSet
from rashomon.checking.checkers.models.rule_model import RuleModel
from rashomon.checking.checkers.result import CheckResult, MessageExplanation
from rashomon.checking.checkers.rule_checker import check_run_by_rules
from rashomon.checking.history.events import FINAL_READS, HARNESS, NEMESIS
from rashomon.harness.diagnosis.explanation.findings import explain_findings
from rashomon.harness.report.narration.details import narrate_proof

SECOND = 10**9


class ScriptedTraffic:
    def __init__(self) -> None:
        self.now = 0
        self.history: list[dict[str, Any]] = []
        self.steps: list[dict[str, Any]] = []
        for node in ("n1", "n2", "n3"):
            self._step("start", node, incarnation=1)

    def _step(self, what: str, replica: str, **more: Any) -> None:
        self.steps.append({"time": self.now, "what": what, "replica": replica, **more})

    def _event(self, **fields: Any) -> None:
        self.history.append({"index": len(self.history), "time": self.now, **fields})

    def step(self, what: str, replica: str, **more: Any) -> None:
        self.now += SECOND
        self._step(what, replica, **more)

    def invoke(self, node: str, f: str, value: Any = None) -> None:
        self._operation = {"process": 0, "f": f, "key": "s", "value": value, "replica": node}
        self.step("request", node, client="p0", sequence=len(self.history), operation=self._operation)
        self._event(type="invoke", **self._operation)

    def complete(self, result: Any = None) -> None:
        self._event(type="ok", **self._operation, result=result)

    def add(self, node: str, value: int) -> None:
        self.invoke(node, "add", value)
        self.complete()

    def final_reads(self, **results: Any) -> None:
        self._event(process=HARNESS, type="info", f="note", value=FINAL_READS)
        for node, result in results.items():
            self.invoke(node, "read")
            self.complete(result)

    def partition(self, *links: str) -> None:
        for kind in ("invoke", "ok"):
            self._event(process=NEMESIS, type=kind, f="inject", number=1, fault="partition", links=list(links))

    def send(self, source: str, target: str, body: dict[str, Any], *outcomes: str, **more: Any) -> None:
        """Send a message. `outcomes` are the steps that follow, `deliver` by default."""
        key = f"{source}->{target} {len(self.steps)}"
        self.step("send", source, peer=target, key=key, message={"type": "gossip", **body}, **more)
        for outcome in outcomes or ("deliver",):
            self._step(outcome, target, key=key)

    def call(self, node: str, kind: str, value: Any, key: str = "k") -> None:
        """Let a node `read` a value from seq-kv, or store one with `write` or `cas`."""
        msg_id, field = len(self.steps), {"to" if kind == "cas" else "value": value}
        self.send(node, "seq-kv", {"type": kind, "msg_id": msg_id, "key": key, **({} if kind == "read" else field)})
        self.send("seq-kv", node, {"type": f"{kind}_ok", "in_reply_to": msg_id, **(field if kind == "read" else {})})

    def check(self, model: type[RuleModel] = EventualSet) -> CheckResult:
        return explain_findings(
            [check_run_by_rules(self.history, model(), Limits())], self.history, self.steps, narrate_proof
        )[0]

    def explain(self, model: type[RuleModel] = EventualSet) -> MessageExplanation:
        explanation = self.check(model).findings[0].explanation
        assert explanation is not None
        return explanation
