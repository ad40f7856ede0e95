"""Checks the history of a Kafka-style log.

The check makes a fixed number of passes over the history, and sorts the offsets of each log once:

    steps.py      converts operations into sends, polls and assignments
    logs.py       reconstructs each log, and compares its messages with the sends
    clients.py    follows each client through the logs
    lost.py       looks for the messages that were acknowledged or polled
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.models.kafka.clients import ClientOrder, check_committed_offsets
from rashomon.harness.checkers.models.kafka.explain import Findings
from rashomon.harness.checkers.models.kafka.logs import Logs
from rashomon.harness.checkers.models.kafka.lost import LostMessages
from rashomon.harness.checkers.models.kafka.steps import PollStep, SendStep, Step, all_steps
from rashomon.harness.checkers.models.rule_model import RuleModel
from rashomon.harness.checkers.result import CheckResult, sort_findings
from rashomon.harness.history.operations import PairedOperations, in_call_order
from rashomon.harness.history.values import show
from rashomon.harness.text import counted


def check_logs(
    model: RuleModel, record: PairedOperations, budget: Budget, final_polls_are_complete: bool
) -> CheckResult:
    """Return the verdict on validated operations."""
    steps = all_steps(budget.checking(in_call_order(record.with_failed())))
    findings = Findings(model)
    logs = Logs(findings)
    logs.add_sends(budget.checking(steps))
    logs.add_polls(budget.checking(steps))
    logs.check_origins()
    ClientOrder(logs, findings).check(budget.checking(steps))
    check_committed_offsets(steps, logs, findings)
    unseen = LostMessages(steps, logs, findings).check(budget, final_polls_are_complete)
    sent = sum(isinstance(step, SendStep) and step.operation.type == "ok" for step in steps)
    polls = sum(isinstance(step, PollStep) and step.operation.type == "ok" for step in steps)
    keys = sum(bool(log.send_by_message or log.entry_by_offset) for log in logs.by_key.values())
    statistics = {"keys": keys, "sent": sent, "polls": polls, "anomalies": findings.counts}
    summary = f"{counted(sent, 'acknowledged message')} in {counted(keys, 'log')}"
    if findings.described:
        counts = ", ".join(f"{anomaly}: {count:,}" for anomaly, count in findings.counts.items())
        sentence = f"{summary}; {counts}"
        return CheckResult(model.name, "violation", sentence, sort_findings(findings.described), statistics)
    if doubt := _transaction_doubt(steps) or _repetition_doubt(logs) or _unseen_doubt(unseen, steps, record):
        return CheckResult(model.name, "unknown", f"no anomaly was found, but {doubt}", statistics=statistics)
    sentence = f"{summary}; none was lost, repeated, reordered or skipped"
    return CheckResult(model.name, "valid", sentence, statistics=statistics)


def _transaction_doubt(steps: Sequence[Step]) -> str:
    if all(first.operation.began != second.operation.began for first, second in pairwise(steps)):
        return ""
    return "the history has transactions, whose isolation is not checked: use one send or poll per operation"


def _repetition_doubt(logs: Logs) -> str:
    for key, log in logs.by_key.items():
        for message, send in log.send_by_message.items():
            if message in log.repeated_messages:
                return (
                    f"the message {show(send.message)} was sent to log {show(key)} more than once, which can hide "
                    "duplicates and losses: send each message only once"
                )
    return ""


def _unseen_doubt(unseen: Sequence[SendStep], steps: Sequence[Step], record: PairedOperations) -> str:
    if not unseen:
        return ""
    advice = (
        "raise `recovery_seconds`, so that the final polls can finish on every replica"
        if record.is_from_run
        else "end the test with final polls that read each log from its start to its end"
    )
    if unrecorded := sum(isinstance(step, PollStep) and step.lacks_response for step in steps):
        advice = (
            f"{counted(unrecorded, 'poll')} completed without a recorded response; record the responses, or keep "
            "Maelstrom's history.txt, which has them, next to its history.edn"
        )
    return (
        f"no poll confirms {counted(len(unseen), 'acknowledged message')}, such as {show(unseen[0].message)} in log "
        f"{show(unseen[0].key)}, which may be lost or only late: {advice}"
    )
