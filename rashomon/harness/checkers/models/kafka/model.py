"""The `kafka` model and its checker.

The check makes a fixed number of passes over the history, and sorts the offsets of each log once:

    steps.py      converts operations into sends, polls and assignments
    logs.py       reconstructs each log, and compares its messages with the sends
    clients.py    follows each client through the logs
    lost.py       looks for the acknowledged messages
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from rashomon.harness.checkers.checker import CheckOptions
from rashomon.harness.checkers.final_reads import final_reads_begin, were_cut_short
from rashomon.harness.checkers.limits import Budget
from rashomon.harness.checkers.models.kafka.clients import ClientOrder, check_committed_offsets
from rashomon.harness.checkers.models.kafka.explain import Findings
from rashomon.harness.checkers.models.kafka.logs import Logs
from rashomon.harness.checkers.models.kafka.lost import LostMessages
from rashomon.harness.checkers.models.kafka.steps import Malformed, Poll, Send, Step, all_steps, steps_of
from rashomon.harness.checkers.models.rule_model import RuleModel
from rashomon.harness.checkers.result import CheckResult, sort_findings
from rashomon.harness.checkers.rule_checker import RuleChecker, check_run_by_rules
from rashomon.harness.history.events import Event
from rashomon.harness.history.operations import HistoryOperation, PairedOperations
from rashomon.harness.history.values import show


class Kafka(RuleModel):
    """Append-only logs as in Kafka, which may show a message late but must not lose, repeat, reorder or skip it.

    Each key is a log, in which every message has its own offset. Offsets may have gaps. The offsets that a client is
    given must increase. A poll may return any number of messages, even none, but they must be consecutive and start at the
    consumer's position. Every acknowledged message must appear in the final polls.

    Operations may also be lists of micro-operations, as Jepsen and Maelstrom write them. The sends and polls of a
    transaction are checked, but its isolation is not, so a history with transactions is never `valid`.
    """

    name = "kafka"
    functions = {
        "send": "appends the value to the key's log; returns the offset",
        "poll": "value maps keys to offsets; returns `[offset, message]` pairs from there on for each key, and commits them",
        "poll_all": "a final poll; returns all `[offset, message]` pairs of the key's log, but at most `value` pairs",
        "assign": "value lists the keys that the client polls from now on; may return their committed offsets",
        "subscribe": "like `assign`, but the system may move the consumer between polls",
        "txn": "value is a list of sends and polls",
        "crash": "replaces the client",
        "debug-topic-partitions": "is ignored",
    }
    final_polls_are_complete = True
    """False if the run ended while it was still waiting for missing messages."""

    def pure(self, operation: HistoryOperation) -> bool:
        return operation.f not in ("send", "txn")

    def problem(self, operation: HistoryOperation) -> str | None:
        try:
            steps_of(operation)
        except Malformed as error:
            return str(error)
        return super().problem(operation)

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        steps = all_steps(budget.checking(sorted([*record.operations, *record.failed], key=lambda call: call.began)))
        findings = Findings(self)
        logs = Logs(findings)
        logs.add_sends(budget.checking(steps))
        logs.add_polls(budget.checking(steps))
        logs.check_origins()
        ClientOrder(logs, findings).check(budget.checking(steps))
        check_committed_offsets(steps, logs, findings)
        unseen = LostMessages(steps, logs, findings).check(budget.checking(steps), self.final_polls_are_complete)
        sent = sum(isinstance(step, Send) and step.operation.type == "ok" for step in steps)
        polls = sum(isinstance(step, Poll) and step.operation.type == "ok" for step in steps)
        keys = sum(bool(log.send_by_message or log.entry_by_offset) for log in logs.by_key.values())
        statistics = {"keys": keys, "sent": sent, "polls": polls, "anomalies": findings.counts}
        summary = f"{_counted(sent, 'acknowledged message')} in {_counted(keys, 'log')}"
        if findings.described:
            counts = ", ".join(f"{anomaly}: {count:,}" for anomaly, count in findings.counts.items())
            sentence = f"{summary}; {counts}"
            return CheckResult(self.name, "violation", sentence, sort_findings(findings.described), statistics)
        if doubt := _transaction_doubt(steps) or _repetition_doubt(logs) or _unseen_doubt(unseen, record):
            return CheckResult(self.name, "unknown", f"no anomaly was found, but {doubt}", statistics=statistics)
        sentence = f"{summary}; none was lost, repeated, reordered or skipped"
        return CheckResult(self.name, "valid", sentence, statistics=statistics)


def _counted(count: int, noun: str) -> str:
    return f"{count:,} {noun}{'' if count == 1 else 's'}"


def _transaction_doubt(steps: Sequence[Step]) -> str:
    if all(first.operation is not second.operation for first, second in pairwise(steps)):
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


def _unseen_doubt(unseen: Sequence[Send], record: PairedOperations) -> str:
    if not unseen:
        return ""
    advice = (
        "raise `recovery_seconds`, so that the final polls can finish on every replica"
        if record.is_from_run
        else "end the test with final polls that read each log from its start to its end"
    )
    return (
        f"no poll confirms {_counted(len(unseen), 'acknowledged message')}, such as {show(unseen[0].message)} in log "
        f"{show(unseen[0].key)}, which may be lost or only late: {advice}"
    )


class KafkaChecker(RuleChecker):
    """Checks a run of the `kafka` workload against the model `kafka`, in linear time.

    The statistics are `keys`, `sent`, `polls`, and `anomalies`, which counts the violations of each kind.
    """

    name = Kafka.name
    question = "Did consumers receive every acknowledged message of each log, once and in order?"
    model = Kafka

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        model, begin = Kafka(), final_reads_begin(history)
        model.final_polls_are_complete = begin is None or not were_cut_short(history, begin)
        return check_run_by_rules(history, model, options.limits)
