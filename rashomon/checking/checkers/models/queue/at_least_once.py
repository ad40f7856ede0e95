"""The `at-least-once` checker."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace

from rashomon.checking.checkers.anomalies import Anomaly
from rashomon.checking.checkers.checker import CheckerTraits, CheckOptions
from rashomon.checking.checkers.guarantees import DELIVERED_ONCE, ORDER_KEPT
from rashomon.checking.checkers.models.queue.drain import Drain
from rashomon.checking.checkers.models.queue.single_pass import QueueChecker, describe_loss
from rashomon.checking.checkers.models.shared.wording import format_finding, timeline
from rashomon.checking.checkers.result import CheckResult, Irregularity, Omission
from rashomon.checking.checkers.run.final_reads import LAST_ROUND, final_reads_begin, harness_events
from rashomon.checking.checkers.single_pass import KeyHistory
from rashomon.checking.history.events import Event
from rashomon.checking.history.operations import HistoryOperation, precedes
from rashomon.checking.history.values import canonical
from rashomon.common.text import counted

_MEASURED_GUARANTEES = {"dequeued twice": DELIVERED_ONCE, "out of order": ORDER_KEPT}
_MANY_DUPLICATES = 10


class AtLeastOnce(QueueChecker):
    """Checks that a queue delivers every acknowledged value, and no other. Duplicates and order are only measured.

    A **lost element** needs a drain: after healing, each replica that serves dequeues finds the queue empty until
    `recovery_seconds` end. Otherwise the verdict is `unknown`. Each dequeue with an unknown outcome excuses one missing
    value. An error of the drain at a standby, or after the queue was empty, makes the verdict `unknown` instead, unless
    it is one of the standby's listed refusals. The statistics are those of `queue`.
    """

    name = "at-least-once"
    question = "Was every enqueued value dequeued at least once, and no other value?"
    traits = CheckerTraits(
        needs_distinct_values=True, shown_by_final_reads=("lost element",), needs_one_of=("dequeue",)
    )

    def __init__(self) -> None:
        super().__init__()
        self._doubts: list[str] = []
        self._final_reads = math.inf
        self._has_waited = False

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        self._doubts = []
        begin = final_reads_begin(history)
        self._final_reads = math.inf if begin is None else begin
        self._has_waited = begin is not None and LAST_ROUND in harness_events(history, begin)
        result = super().check(history, options)
        if result.verdict == "valid" and self._doubts:
            return replace(result, verdict="unknown", sentence=self._doubts[0])
        return result

    def summary(self) -> str:
        counts = self.statistics
        parts = [f"{counts['lost']} lost", f"{counts['from_nowhere']} from nowhere"]
        if counts["unaccounted"]:
            parts.append(f"{counts['unaccounted']} missing that dequeues with an unknown outcome may have taken")
        is_mostly_repeated = counts["repeated"] >= max(_MANY_DUPLICATES, counts["enqueued"] / 2)
        doubt = "; check that the dequeue also acknowledges its value" if is_mostly_repeated else ""
        return (
            f"{counts['enqueued']} values were enqueued and {counts['dequeued']} dequeued: {', '.join(parts)}; "
            f"allowed: {counts['repeated']} dequeued twice, {counts['reordered']} out of order{doubt}"
        )

    def add_finding(
        self,
        anomaly: Anomaly,
        sentence: str,
        proof: Sequence[HistoryOperation],
        omission: Omission | None = None,
    ) -> None:
        if guarantee := _MEASURED_GUARANTEES.get(anomaly):
            first_ns = min(operation.call_ns for operation in proof)
            last_ns = max(operation.return_ns or 0 for operation in proof)
            self.irregularities.append(Irregularity(guarantee, first_ns, last_ns))
        else:
            super().add_finding(anomaly, sentence, proof, omission)

    def check_key(self, history: KeyHistory) -> None:
        super().check_key(history)
        first_by_value = {canonical(enqueue.value): enqueue for enqueue in reversed(history.possible("enqueue"))}
        for dequeue in history.ok("dequeue"):
            enqueue = first_by_value.get(canonical(dequeue.result))
            if enqueue is not None and precedes(dequeue, enqueue):
                self.count("from_nowhere")
                proof = [dequeue, enqueue]
                sentence = format_finding("A dequeue returned a value before it was enqueued.", *timeline(proof))
                self.add_finding("value from nowhere", sentence, proof)

    def _find_lost(self, history: KeyHistory, dequeues: list[HistoryOperation]) -> None:
        drain = Drain(history, self._final_reads)
        if not drain.missing or (drain.is_complete and not drain.shortfall):
            self.count("unaccounted", len(drain.missing))
        elif drain.doubt or not self._has_waited:
            self._doubts.append(
                f"no dequeue has returned {counted(len(drain.missing), 'acknowledged value')} of {history.key}, but "
                f"{drain.doubt or 'the run did not wait for late deliveries'}: keep the final reads on, and raise "
                "`recovery_seconds`"
            )
        elif drain.shortfall <= len(drain.doubtful_takers):
            last = drain.doubtful_takers[-1]
            self._doubts.append(
                f"no dequeue has returned {counted(len(drain.missing), 'acknowledged value')} of {history.key}, but final "
                f"dequeues have an unknown outcome ({last.replica}: {last.error}): if that is the refusal of a standby, "
                "add it to `refused`, and otherwise repeat the run"
            )
        else:
            self._add_loss(drain)

    def _add_loss(self, drain: Drain) -> None:
        first, *others = drain.missing
        last = drain.empty_results[-1]
        takers = [*drain.possible_takers, *drain.doubtful_takers]
        self.count("lost", len(drain.missing) - len(takers))
        self.count("unaccounted", len(takers))
        sentence = describe_loss(
            drain.missing, last, len(takers), ", although the queue was drained after all faults were healed"
        )
        self.add_finding(
            "lost element", sentence, [first, last, *others[: len(takers)], *takers], Omission.of(first, last)
        )
