"""The `kafka` model and its checker."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.kafka.steps import POLL_ALL, Malformed, PollStep, all_steps, steps_of
from rashomon.checking.checkers.models.rule_model import RuleModel
from rashomon.checking.checkers.models.traits import ModelTraits
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.rule_checker import RuleChecker, check_run_by_rules
from rashomon.checking.checkers.run.final_reads import final_reads_begin, were_cut_short
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation, PairedOperations


class Kafka(RuleModel):
    """Append-only logs as in Kafka, which may show a message late but must not lose, repeat, reorder or skip it.

    Each key is a log, in which every message has its own offset. Offsets may have gaps. The offsets that a client is
    given must increase. A poll may return any number of messages, even none, but they must be consecutive and start at the
    consumer's position. Every message that was acknowledged or polled must appear in the final polls.

    The sends and polls of a transaction are checked, but its isolation is not, so a history with transactions is never
    `valid`.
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
    changes = ("send", "txn")
    observations = ("poll", "poll_all", "txn")
    traits = ModelTraits(missing_updates_rule="rashomon.checking.checkers.run.missing_updates:in_message_logs")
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

    def shows_change(self, observations: Iterable[HistoryOperation]) -> bool:
        return any(map(_delivers_message, observations))

    def missing_evidence(self, successes: Iterable[HistoryOperation]) -> str | None:
        has_polls = False
        for poll in filter(self.is_observation, successes):
            if poll.f != POLL_ALL:
                if _delivers_message(poll):
                    return None
                has_polls = True
        return "no poll delivered a message: check the consumers, or run the test for longer" if has_polls else None

    def check(self, record: PairedOperations, budget: Budget) -> CheckResult:
        from rashomon.checking.checkers.models.kafka.algorithms import check_logs  # guessing a model imports all models

        return check_logs(self, record, budget, self.final_polls_are_complete)


def _delivers_message(operation: HistoryOperation) -> bool:
    return any(isinstance(step, PollStep) and step.pairs_by_key for step in all_steps([operation]))


class KafkaChecker(RuleChecker):
    """Checks a run of the `kafka` workload against the model `kafka`, in linear time.

    The statistics are `keys`, `sent`, `polls`, and `anomalies`, which counts the violations of each kind.
    """

    name = Kafka.name
    question = "Did consumers receive every acknowledged message of each log, once and in order?"
    model = Kafka

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        model = Kafka()
        begin = final_reads_begin(history)
        model.final_polls_are_complete = begin is None or not were_cut_short(history, begin)
        return check_run_by_rules(history, model, options.limits)
