"""Decides which messages of a request get a fault, and ranks them. `half_done.py` decides when to try them.

The candidates are the messages between services that every serial trial of the action has. Unlike the candidates for a hold,
they include the messages that workers send after the response. `messages.py` leaves out the middle rounds of a loop.

    reset           loses each message
    lose-response   loses the response to each message, and the client's response if the action uses {request_id}
    kill            kills the sender before the response to each message arrives, and before each commit arrives;
                    also kills each service that took part, after the client's acknowledgment

A write outside a transaction, such as `LPUSH`, counts as a commit. `engine/step_faults.py` has the rule for a single message.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from enum import IntEnum
from itertools import chain, zip_longest
from typing import NamedTuple

from rashomon.checking.history.flow_trials import HoldPoint, StepFault, TrialMessage
from rashomon.checking.history.operations import grouped
from rashomon.common.fault_catalog import fault_traits
from rashomon.flows.messages import middle_rounds
from rashomon.harness.clusters.executables.statements import TRANSACTION_ENDS, TRANSACTION_STARTS
from rashomon.harness.engine.step_faults import steps_at_message

_MAX_COMMIT_ROUNDS = 12
"""All commits have the same text, so only many of them are taken for a loop."""


class StepRank(IntEnum):
    """The importance of a step. The lowest value is tried first."""

    COMMIT = 0
    """The end of a transaction that has written, a write outside a transaction, or the response to the client."""
    WRITE = 1
    """A write within a transaction."""
    READ = 2
    """Any message that changes no data, including `BEGIN`."""


class FaultCandidate(NamedTuple):
    fault: StepFault
    point: HoldPoint | None
    """The message at which the fault strikes, or None after the acknowledgment."""
    rank: StepRank


class RequestProfile:
    """The messages of one action and of its workers, and the faults that are possible at these messages.

    `server` is the service that receives the request. `client_request` is the client's own message, if it can be sent again.
    """

    def __init__(self, messages: Sequence[TrialMessage], server: str, client_request: HoldPoint | None) -> None:
        self._messages = messages
        self._client_request = client_request
        ends = [end for message in messages for end in (message.point.target, message.point.source)]
        self._services = list(dict.fromkeys([*ends, server]))
        called = {server, *(message.point.target for message in messages)}
        self._workers = set(self._services) - called
        self._in_loop = middle_rounds(messages)
        self._in_loop_of_commits = middle_rounds(messages, _MAX_COMMIT_ROUNDS)

    def candidates(self, name: str, power: bool) -> Iterator[FaultCandidate]:
        """List every step at which the named fault can strike. With `power`, a kill is a power loss."""
        lost_part = fault_traits(name).loses_step
        for message, rank in zip(self._messages, rank_messages(self._messages), strict=True):
            sender = message.point.source
            is_background = message.request is None or sender in self._workers
            for step in steps_at_message(
                name, sender, has_response=not message.is_one_way, is_commit=rank is StepRank.COMMIT
            ):
                yield FaultCandidate(StepFault(name, step, sender, is_background, power), message.point, rank)
        if lost_part == "response" and self._client_request:
            fault = StepFault(name, "response", self._client_request.source)
            yield FaultCandidate(fault, self._client_request, StepRank.COMMIT)
        if not lost_part:
            for service in self._services:
                yield FaultCandidate(StepFault(name, "acknowledgment", service, power=power), None, StepRank.COMMIT)

    def is_in_loop(self, candidate: FaultCandidate) -> bool:
        points = self._in_loop_of_commits if candidate.rank is StepRank.COMMIT else self._in_loop
        return candidate.point in points


def first_pass(candidates: Sequence[FaultCandidate]) -> list[FaultCandidate]:
    """Choose one fault for each commit, and one kill for each service. The two kinds take turns, and workers die first."""
    commits = [candidate for candidate in candidates if candidate.rank is StepRank.COMMIT]
    faults_by_commit = grouped(commits, lambda candidate: candidate.point)
    all_kills = (candidate for candidate in commits if needs_restart(candidate.fault))
    kills_by_service = grouped(all_kills, lambda candidate: candidate.fault.service)
    # After a lost response, the commit has happened although its sender sees an error.
    at_commits = [
        min(faults, key=lambda candidate: (needs_restart(candidate.fault), candidate.fault.step != "response"))
        for point, faults in faults_by_commit.items()
        if point
    ]
    # A request reaches its queue after its database, and a queue is more likely to lose data.
    kills = [_most_harmful_kill(kills) for kills in reversed(kills_by_service.values())]
    kills.sort(key=lambda candidate: not candidate.fault.is_background)
    return list(dict.fromkeys(filter(None, chain(*zip_longest(at_commits, kills)))))


def needs_restart(fault: StepFault) -> bool:
    return not fault_traits(fault.name).loses_step


def _most_harmful_kill(kills: Sequence[FaultCandidate]) -> FaultCandidate:
    """Return the kill before a service's last commit, or after the acknowledgment if the service commits nothing.

    A worker ends by reporting to its queue, so its commits to other services are preferred.
    """
    target_by_kill = {kill: kill.point.target for kill in kills if kill.point and kill.fault.step == "request"}
    last_target = next(reversed(target_by_kill.values()), None)
    elsewhere = [kill for kill, target in target_by_kill.items() if kill.fault.is_background and target != last_target]
    return (elsewhere or list(target_by_kill) or kills)[-1]


def rank_messages(messages: Sequence[TrialMessage]) -> list[StepRank]:
    """Rank each message. A transaction is recognized by its end, because its `BEGIN` may be implicit or look like a poll."""
    ranks = [StepRank.COMMIT if message.writes else StepRank.READ for message in messages]
    open_writes_by_link = defaultdict[tuple[str, str], list[int]](list)
    for index, message in enumerate(messages):
        point = message.point
        open_writes = open_writes_by_link[point.source, point.target]
        if point.text in TRANSACTION_ENDS:
            ranks[index] = StepRank.COMMIT if open_writes else StepRank.READ
            for write in open_writes:
                ranks[write] = StepRank.WRITE
            open_writes.clear()
        elif point.text in TRANSACTION_STARTS:
            open_writes.clear()
        elif message.writes:
            open_writes.append(index)
    return ranks
