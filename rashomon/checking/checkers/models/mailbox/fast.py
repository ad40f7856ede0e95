"""Checks a mailbox in O(n log n) if each message is sent only once, by checking it as a log.

A `mark` concerns a single message, so it only narrows the interval in which the `send` of that message took effect:

    send m            |====================|
    mark m -> false      |==|
    mark m -> true               |==|
    append m             |==========|
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from msgspec.structs import replace

from rashomon.checking.checkers.limits import Budget
from rashomon.checking.checkers.linearizable.algorithms import FastAlgorithm
from rashomon.checking.checkers.linearizable.decision import Contradiction, PartitionResult, Undecided, as_result
from rashomon.checking.checkers.models.log.fast import linearize
from rashomon.checking.checkers.models.shared.sequence_search import SequenceAlgorithms
from rashomon.checking.history.operations import HistoryOperation, calls_of, end_of, in_call_order, successes_of
from rashomon.checking.history.values import canonical


def _linearize_as_log(operations: Sequence[HistoryOperation], budget: Budget) -> list[HistoryOperation]:
    appends: dict[Hashable, HistoryOperation] = {}
    for send in budget.checking(calls_of(operations, "send")):
        if (message := canonical(send.value)) in appends:
            raise Undecided("a message was sent more than once")
        appends[message] = replace(send, f="append", result=None)
    for mark in budget.checking(successes_of(operations, "mark")):
        append = appends.get(canonical(mark.value))
        if append is None:
            if mark.result:
                raise Contradiction("a message was marked that was never sent", [mark])
            continue
        if not mark.result:
            append.began = max(append.began, mark.began)
        elif end_of(mark) < end_of(append):
            append.type = "ok"
            append.ended = mark.ended
        if end_of(append) < append.began:
            raise Contradiction("the send of a message contradicts its marks", [append])
    reads = [
        replace(listing, f="read", result=[message for message, _ in listing.result])
        for listing in successes_of(operations, "list")
    ]
    return linearize(in_call_order([*appends.values(), *reads]), budget)


class MailboxAlgorithms(SequenceAlgorithms):
    def decide_fast(self, operations: Sequence[HistoryOperation], budget: Budget) -> PartitionResult | None:
        result = as_result(FastAlgorithm(_linearize_as_log).decide(operations, budget))
        if result is None:
            return None
        indexes = {operation.index for operation in result.proof}
        messages = {canonical(operation.value) for operation in result.proof if operation.f != "read"}
        proof = [
            operation
            for operation in operations
            if operation.index in indexes or (operation.f == "mark" and canonical(operation.value) in messages)
        ]
        return PartitionResult(result.linearizable, result.algorithm, proof)
