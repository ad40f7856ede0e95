"""Finds the lost messages among those that were acknowledged, or that a consumer has received.

A log may take any time to show a message, so a message that no poll returned is lost only if the history proves it:

- A consumer started beyond the message, although no client can have polled and committed it.
- The final polls reached the end of the log without returning the message.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterable, Sequence
from dataclasses import dataclass, field

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.models.kafka.explain import Findings
from rashomon.checking.checkers.models.kafka.logs import Logs
from rashomon.checking.checkers.models.kafka.steps import (
    ASSIGN,
    POLL_ALL,
    AssignStep,
    PollStep,
    SendStep,
    Step,
    of_kind,
)
from rashomon.checking.history.operations import NEVER, calls_of, end_of, precedes
from rashomon.checking.history.values import canonical


@dataclass
class _WholeLog:
    """The successful `poll_all` operations on one key."""

    messages: set[Hashable] = field(default_factory=set)
    last_by_replica: dict[str | None, PollStep] = field(default_factory=dict)
    """The last operation that reached the end of the log, for each replica."""

    def may_still_show(self, send: SendStep) -> bool:
        """Whether the message is missing, and some replica's log ends before the message's offset and may only lag."""
        if canonical(send.message) in self.messages:
            return False
        logs = [poll.pairs_by_key.get(send.key) for poll in self.last_by_replica.values()]
        return not logs or any(not pairs or send.offset is None or pairs[-1][0] < send.offset for pairs in logs)


def _whole_logs(steps: Iterable[Step]) -> dict[str, _WholeLog]:
    whole_logs: dict[str, _WholeLog] = defaultdict(_WholeLog)
    for step in steps:
        operation = step.operation
        if isinstance(step, PollStep) and operation.f == POLL_ALL and operation.type == "ok":
            whole = whole_logs[operation.key]
            pairs = step.pairs_by_key.get(operation.key, ())
            whole.messages.update(canonical(message) for _, message in pairs)
            if operation.value is None or len(pairs) < operation.value:
                whole.last_by_replica[operation.replica] = step
    return whole_logs


def _appended(steps: Sequence[Step]) -> list[SendStep]:
    """Return the sends that were acknowledged, and those with an unknown outcome whose message a poll has returned."""
    sends = of_kind(steps, SendStep)
    uncertain = {(send.key, canonical(send.message)): send for send in sends if send.operation.type == "info"}
    appended = [send for send in sends if send.operation.type == "ok"]
    for poll in of_kind(steps, PollStep) if uncertain else ():
        for key, pairs in poll.pairs_by_key.items():
            for offset, message in pairs:
                if (send := uncertain.pop((key, canonical(message)), None)) is not None:
                    appended.append(send._replace(offset=offset))
    return appended


def keys_with_missing_messages(steps: Sequence[Step]) -> set[str]:
    """Return the keys with an appended message that no `poll_all` has returned, and that is worth waiting for.

    Waiting cannot change the verdict if every replica has skipped the message's offset, or has another message there.
    """
    whole_logs = _whole_logs(steps)
    return {send.key for send in _appended(steps) if whole_logs[send.key].may_still_show(send)}


class LostMessages:
    """Decides for each appended message whether it was polled, is lost, or may only be late."""

    def __init__(self, steps: Sequence[Step], logs: Logs, findings: Findings) -> None:
        self._sends = _appended(steps)
        self._logs = logs.by_key
        self._findings = findings
        self._whole_logs = _whole_logs(steps)
        # Any replica that did not refuse to answer may be the only one that has a message.
        operations = (step.operation for step in steps)
        replicas = {read.replica for read in calls_of(operations, POLL_ALL) if read.type != "fail"}
        self._final_poll_by_key = {
            key: min(whole.last_by_replica.values(), key=_began)
            for key, whole in self._whole_logs.items()
            if len(whole.last_by_replica) == len(replicas)
        }
        self._empty_poll_by_key = _last_empty_polls(steps)
        self._furthest_by_key = _furthest_polls(steps)

    def check(self, budget: Budget, final_polls_are_complete: bool) -> list[SendStep]:
        """Report the lost messages. Return the sends whose messages are missing, but may only be late."""
        undecided = []
        for send in budget.checking(self._sends):
            key = send.key
            message = canonical(send.message)
            if message in self._whole_logs[key].messages:
                continue
            if send.offset is not None and self._findings.is_taken_twice(key, send.offset):
                continue  # that finding explains the loss
            polled = self._logs[key].first_polled.get(message)
            final = self._final_poll_by_key.get(key) or (None if polled else self._empty_poll_by_key.get(key))
            proofs = [send.operation] if polled is None else [send.operation, polled.witness]
            if final is not None and any(precedes(proof, final.operation) for proof in proofs):
                if final_polls_are_complete:
                    self._findings.missing_at_the_end(send, final, polled)
                else:
                    undecided.append(send)
            elif polled is None and not self._report_if_passed_over(send):
                undecided.append(send)
        return undecided

    def _report_if_passed_over(self, send: SendStep) -> bool:
        furthest = self._furthest_by_key.get(send.key)
        if furthest is None or send.offset is None or send.offset >= furthest[0]:
            return False
        self._findings.passed_over(send, furthest[1], furthest[0])
        return True


def _began(poll: PollStep) -> int:
    return poll.operation.began


def _last_empty_polls(steps: Iterable[Step]) -> dict[str, PollStep]:
    """Find the end of Jepsen's final polls, for which new consumers start at the beginning of the logs.

    Return the earliest of the consumers' last polls for each key, provided that all of these polls returned nothing.
    """
    consumers: list[tuple[AssignStep, list[PollStep]]] = []
    polls_by_process: dict[int | str, list[PollStep]] = {}
    for step in steps:
        operation = step.operation
        if isinstance(step, AssignStep):
            polls = polls_by_process[operation.process] = []
            if operation.is_final and operation.f == ASSIGN and operation.type == "ok":
                consumers.append((step, polls))
        elif isinstance(step, PollStep) and step.start_by_key is None and operation.process in polls_by_process:
            polls_by_process[operation.process].append(step)
    last_by_key: dict[str, PollStep] = {}
    unfinished_keys: set[str] = set()
    for assign, polls in consumers:
        if polls and not polls[-1].pairs_by_key and all(poll.operation.type == "ok" for poll in polls):
            for key in assign.keys:
                last_by_key[key] = min(last_by_key.get(key, polls[-1]), polls[-1], key=_began)
        else:
            unfinished_keys.update(assign.keys)
    return {key: last for key, last in last_by_key.items() if key not in unfinished_keys}


def _furthest_polls(steps: Sequence[Step]) -> dict[str, tuple[int, PollStep]]:
    """Return the highest offset of each key that consumers reached on their own, with the poll that returned the offset.

    The result is empty if clients choose the offsets, because they may start anywhere. Polls count only until a poll does
    not succeed, because that poll may have consumed and committed messages which the history does not show.
    """
    polls = [poll for poll in of_kind(steps, PollStep) if poll.operation.f != POLL_ALL]
    if any(poll.start_by_key is not None for poll in polls):
        return {}
    first_failure = min((_began(poll) for poll in polls if poll.operation.type != "ok"), default=NEVER)
    furthest: dict[str, tuple[int, PollStep]] = {}
    for poll in polls:
        if end_of(poll.operation) < first_failure:
            for key, pairs in poll.pairs_by_key.items():
                highest = max(offset for offset, _ in pairs)
                if key not in furthest or highest > furthest[key][0]:
                    furthest[key] = highest, poll
    return furthest
