"""Describes violations of a register in words: stale reads, lost writes, and wrong results of compare-and-sets."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Hashable, Sequence
from typing import Any

from rashomon.checking.checkers.anomalies import IGNORED_ON_MISSING_KEY, Anomaly
from rashomon.checking.checkers.linearizable.explain.sentences.missing_value import are_enough
from rashomon.checking.checkers.linearizable.explain.sentences.unwritten_value import explain_other_type
from rashomon.checking.checkers.linearizable.explain.sentences.violation import Explanation, Violation
from rashomon.checking.checkers.models.register.clusters import (
    is_failed_cas,
    is_writer,
    observed_values,
    written_json,
    written_value,
)
from rashomon.checking.checkers.models.register.model import Register
from rashomon.checking.checkers.models.shared.wording import (
    acknowledged,
    during,
    fact,
    failed_or_rejected,
    failed_write_seen,
    format_finding,
    invoked,
    timeline,
)
from rashomon.checking.checkers.result import Omission
from rashomon.checking.checkers.text.describe import (
    called,
    did,
    via,
    what,
    who,
)
from rashomon.checking.checkers.text.initial_value_hint import initial_value_hint
from rashomon.checking.checkers.written_values import first_sightings
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.operations import (
    NEVER,
    HistoryOperation,
    begin_of,
    end_of,
    grouped,
    in_call_order,
    precedes,
)
from rashomon.checking.history.values import canonical, show

_NONE = object()  # stands for "no value", since None is a valid register value


def explain(
    violation: Violation,
    original: Callable[[HistoryOperation], HistoryOperation] = lambda operation: operation,
    read_of: Callable[[HistoryOperation], HistoryOperation | None] = lambda operation: None,
) -> Explanation:
    """Explain which operations on a register contradict each other. Returns the first explanation that applies.

    A key of a key-value store is also explained as a register. In that case, `original` maps a register operation back
    to the key's operation, and `read_of` maps an append to the read that shows which value the append followed.
    """
    explainer = _Explainer(violation, original, read_of)
    explanation = (
        explainer.from_nowhere()
        or explainer.from_the_future()
        or explainer.stale_read_of_repeated_value(violation.core)
        or explainer.cas_rejected_wrongly()
    )
    if explanation is None and not explainer.is_ambiguous():
        explanation = (
            explainer.two_cas_from_one_value() or explainer.cas_cycle() or explainer.stale_value_or_reversed_order()
        )
    return explanation or explainer.no_order()


class _Explainer:
    """Explains one violation of a register. An *observer* is an operation that saw a value: a read or a successful cas.

    Each public method explains one kind of anomaly, and returns None if the violation is of another kind. The
    exceptions are the predicate `is_ambiguous` and the fallback `no_order`, which always returns an explanation.
    """

    def __init__(
        self,
        violation: Violation,
        original: Callable[[HistoryOperation], HistoryOperation],
        read_of: Callable[[HistoryOperation], HistoryOperation | None],
    ) -> None:
        self.original = original
        self.read_of = read_of
        assert isinstance(violation.model, Register)
        self.initial = violation.model.initial()
        self.initial_json = violation.model.initial_value
        self.proof = in_call_order(violation.shown)
        self.history = violation.history
        self.final_reads = violation.final_reads
        self.failed = violation.failed
        self.proof_writer_by_value = {
            written_value(writer): writer for writer in filter(is_writer, reversed(self.proof))
        }
        self.observers = [
            operation
            for operation in self.proof
            if observed_values(operation) and not is_failed_cas(operation) and self._witness_of(operation) is not None
        ]
        """The reads and successful cas operations in the proof. An indeterminate cas counts if the value that it wrote
        was seen.
        """
        self.writers_by_value = grouped(filter(is_writer, self.history), written_value)
        """All writers in the whole history, grouped by the value that they wrote."""
        self.repeated = {value for value, writers in self.writers_by_value.items() if len(writers) > 1}
        """The values that were written more than once. A delete repeats the initial value."""
        if any(original(writer).f == DELETE for writer in self._writers_in_history(self.initial)):
            self.repeated.add(self.initial)
        self.first_seen = first_sightings(self.history)

    def _what(self, operation: HistoryOperation) -> str:
        return what(self.original(operation))

    def _did(self, operation: HistoryOperation) -> str:
        original = self.original(operation)
        if original.f == "append" and operation.f == "cas" and operation.value[0]:
            return f"{who(original)} appended {show(original.value)} after {show(operation.value[0])}{via(original)}"
        return did(original) if operation.type == "ok" else f"{what(original)} began"

    def _fact(self, operation: HistoryOperation) -> str:
        return fact(operation, self._did)

    def _acknowledged(self, operation: HistoryOperation) -> str:
        return acknowledged(self.original(operation))

    def _invoked_only(self, operation: HistoryOperation) -> str:
        return f"{self._what(operation)} did not begin until {called(operation)}."

    def _witness_of(
        self, operation: HistoryOperation, path: tuple[HistoryOperation, ...] = ()
    ) -> HistoryOperation | None:
        """Return the operation whose return first proves that `operation` took effect, or None if there is none.

        That is the operation itself or, for a cas, an operation that saw the value that the cas wrote.
        """
        known = [operation] if operation.type == "ok" else []
        if operation.f == "cas" and operation not in path:
            for other in self.proof:
                if (
                    not is_failed_cas(other)
                    and other is not operation
                    and written_value(operation) in observed_values(other)
                ):
                    witness = self._witness_of(other, (*path, operation))
                    known += [] if witness is None else [witness]
        return min(known, key=end_of, default=None)

    def _facts(self, operation: HistoryOperation) -> list[str]:
        """Describe an operation in one line. Add a second line if another operation was the first to prove that it took
        effect.
        """
        witness = self._witness_of(operation)
        if witness is None or witness is operation:
            return [self._fact(operation)]
        return [self._fact(operation), f"That operation took effect, because {self._fact(witness)}"]

    def _kind(self, observer: HistoryOperation) -> str:
        """Return the start of a headline about an operation that saw a value, such as `A read returned`."""
        starts = {"cas": "A compare-and-set succeeded on", "append": "An append was applied to"}
        return starts.get(self.original(observer).f, "A read returned")

    def is_ambiguous(self) -> bool:
        """Return whether a value that the proof's operations saw has more than one possible source."""
        sources = Counter(written_value(operation) for operation in self.proof if is_writer(operation))
        sources[self.initial] += 1
        return any(sources[value] > 1 for operation in self.observers for value in observed_values(operation))

    def from_nowhere(self) -> Explanation | None:
        """Explain a value that was seen although no successful operation wrote it."""
        for observer in self.observers:
            value = _seen_value(observer)
            if value == self.initial or value in self.writers_by_value:
                continue
            for attempt in (*self.failed, *filter(is_failed_cas, self.history)):
                if (
                    attempt.f in ("write", "cas")
                    and written_value(attempt) == value
                    and not precedes(observer, attempt)
                ):
                    headline = f"{self._kind(observer)} a value whose write had {failed_or_rejected(attempt)}."
                    sentence = failed_write_seen(headline, self.original(attempt), *self._facts(observer))
                    return Explanation("failed write seen", sentence, also_named=[attempt])
            return self._explain_unwritten(observer)
        return None

    def _explain_unwritten(self, observer: HistoryOperation) -> Explanation:
        """Explain a value that no client tried to write, and point to a likely cause."""
        shown = show(_seen_json(observer))
        sentence = format_finding(f"{self._kind(observer)} a value that was never written.", *self._facts(observer))
        writes = ((self.original(write), written_json(write)) for write in self.history if is_writer(write))
        if explanation := explain_other_type(observer, _seen_json(observer), writes, sentence):
            return explanation
        if self._follows_a_write(observer):
            return Explanation("value from nowhere", sentence)
        is_cas = observer.f == "cas" and self.original(observer).f == "cas"
        cause = f"Possible cause: {IGNORED_ON_MISSING_KEY}." if is_cas else ""
        explanation = Explanation(
            "value from nowhere", sentence, cause, initial_value_hint(shown, mentions_runs=not is_cas)
        )
        explanation.suggests_initial_value, explanation.ignores_expected_value = True, is_cas
        return explanation

    def from_the_future(self) -> Explanation | None:
        """Explain a value that was seen before its write was invoked."""
        for observer in self.observers:
            value = _seen_value(observer)
            writers = self._writers_in_history(value)
            witness = self._witness_of(observer)
            if value == self.initial or not writers or witness is None:
                continue
            if all(precedes(witness, writer) for writer in writers):
                first = min(writers, key=begin_of)
                reader = self.read_of(observer)
                if reader is not None:
                    return self._appended_too_early(observer, witness, first, reader)
                hint = self._default_value_hint(observer)
                explanation = Explanation(
                    "value from the future",
                    f"{self._kind(observer)} a value before it was written.",
                    *self._facts(observer),
                    self._invoked_only(first),
                    hint,
                    also_named=[first],
                )
                explanation.suggests_initial_value = bool(hint)
                return explanation
        return None

    def _follows_a_write(self, observer: HistoryOperation) -> bool:
        return any(is_writer(write) and precedes(write, observer) for write in self.history)

    def _default_value_hint(self, observer: HistoryOperation) -> str:
        """Suggest `--initial` if a typical default such as 0 or "" was seen before any write had been acknowledged."""
        value = _seen_json(observer)
        if value or self.initial_json is not None or self._follows_a_write(observer):
            return ""
        return initial_value_hint(show(value))

    def _appended_too_early(
        self, append: HistoryOperation, witness: HistoryOperation, writer: HistoryOperation, reader: HistoryOperation
    ) -> Explanation:
        """Explain a read that shows `append` after another value, although that value's write began after `append` had
        taken effect.
        """
        if precedes(reader, writer):
            headline = "A read returned a value before it was written."
            return Explanation(
                "value from the future", headline, fact(reader), self._invoked_only(writer), also_named=[writer, reader]
            )
        return Explanation(
            "order reversed",
            "A read returned two writes in the opposite of their real-time order.",
            self._acknowledged(append) if witness is append else self._fact(witness),
            self._invoked_only(writer),
            fact(reader),
            f"In that value, {show(self.original(append).value)} comes after {show(_seen_json(append))}.",
            also_named=[writer, reader],
        )

    def stale_read_of_repeated_value(self, core: Sequence[HistoryOperation]) -> Explanation | None:
        """Explain a proof of two operations, the later of which saw a stale value. Applies only if that value was
        written repeatedly.
        """
        if len(core) != 2:
            return None
        early, late = in_call_order(core)
        if not precedes(early, late) or not _is_observer(late) or is_failed_cas(late):
            return None
        value = _seen_value(late)
        if value not in self.repeated:
            return None
        shown = show(_seen_json(late))
        sources = [
            operation
            for operation in self._writers_in_history(value)
            if operation is not late and operation.began < (late.ended or 0)
        ]
        past = [source for source in sources if precedes(source, early)]
        omission = Omission.of(self.original(early) if is_writer(early) else None, late)
        return Explanation(
            "cas on a stale value" if late.f == "cas" else "stale read",
            self._stale_headline(late),
            self._acknowledged(max(past, key=end_of)) if past else "",
            self._acknowledged(early) if is_writer(early) else self._fact(early),
            *self._facts(late),
            f"No other write of {shown} can have taken effect in between." if past or sources else "",
            omission=omission,
        )

    def cas_rejected_wrongly(self) -> Explanation | None:
        """Explain a cas that was rejected although the register held its expected value throughout."""
        rejected = next((operation for operation in reversed(self.proof) if is_failed_cas(operation)), None)
        if rejected is None:
            return None
        expected = _seen_value(rejected)
        writer = self.proof_writer_by_value.get(expected)
        shown = show(rejected.value[0])
        observers = [observer for observer in self.observers if observer is not writer]
        return Explanation(
            "cas refused wrongly",
            "A compare-and-set was rejected although the expected value was present.",
            f"The initial value was {shown}." if writer is None else self._fact(writer),
            f"{self._what(rejected)} was rejected {during(rejected)}.",
            *timeline(observers, self._did),
            f"The value cannot have been anything other than {shown} during that interval.",
        )

    def two_cas_from_one_value(self) -> Explanation | None:
        """Explain two cas operations that both replaced a value that was written only once."""
        first_from: dict[Hashable, HistoryOperation] = {}
        for operation in self.proof:
            if operation.f != "cas" or is_failed_cas(operation):
                continue
            value = _seen_value(operation)
            other = first_from.setdefault(value, operation)
            if other is not operation:
                is_append = self.original(operation).f == "append"
                anomaly = self._for_appends("two CAS from one value", "two appends behind one value", operation)
                return Explanation(
                    anomaly,
                    "Two appends both directly followed the same value."
                    if is_append
                    else "Two compare-and-sets both replaced the same value.",
                    *self._facts(other),
                    *self._facts(operation),
                    f"Both directly followed the value {show(operation.value[0])}, which was present only once.",
                )
        return None

    def cas_cycle(self) -> Explanation | None:
        """Explain a cycle of cas operations in which each replaced the value written by another, such as 1 -> 2 and 2
        -> 1.
        """
        for operation in self.observers:
            cycle = [operation]
            while (writer := self.proof_writer_by_value.get(_seen_value(cycle[-1]))) is not None and writer.f == "cas":
                if writer in cycle:
                    return self._explain_cycle(cycle[cycle.index(writer) :])
                cycle.append(writer)
        return None

    def _explain_cycle(self, cycle: Sequence[HistoryOperation]) -> Explanation:
        # An indeterminate cas in the cycle took effect too, because the next cas replaced its value.
        known = None if any(operation.type == "ok" for operation in cycle) else self._witness_of(cycle[0])
        return Explanation(
            "cas in a circle",
            "Compare-and-sets replaced each other's values in a cycle.",
            *timeline(cycle, self._did),
            "" if known is None else f"These operations took effect, because {self._fact(known)}",
            f"Each of them requires {'the other' if len(cycle) == 2 else 'another of them'} to have come first.",
            also_named=cycle if known is None else (*cycle, known),
        )

    def _for_appends(self, of_cas: Anomaly, of_append: Anomaly, operation: HistoryOperation) -> Anomaly:
        """Return the anomaly `of_append` if the operation is an append that was translated to a cas, and `of_cas`
        otherwise.
        """
        return of_append if self.original(operation).f == "append" else of_cas

    def _stale_headline(self, late: HistoryOperation) -> str:
        if late.f != "cas" and _seen_json(late) is None:
            return "A read found no value, although one had already been written."
        return f"{self._kind(late)} a value that had already been overwritten."

    def _writers_in_history(self, value: Hashable) -> list[HistoryOperation]:
        return self.writers_by_value.get(value, [])

    def stale_value_or_reversed_order(self) -> Explanation | None:
        """Explain a value that was seen after another value had replaced it."""
        for late in sorted(self.observers, key=begin_of, reverse=True):
            old = _seen_value(late)
            for writer in reversed(self.proof):
                if not is_writer(writer) or writer is late or written_value(writer) == old:
                    continue
                new = written_value(writer)
                before_late = [
                    operation
                    for operation in (writer, *self._observers_of(new))
                    if operation is not late and precedes(operation, late)
                ]
                if not before_late:
                    continue
                chain = self._cas_chain(old)
                older = next((value for value in chain if self._is_older_than(value, writer)), _NONE)
                if older is _NONE:
                    older = next((value for value in chain[1:] if self._was_seen_before(value, writer)), _NONE)
                if new not in chain and older is not _NONE:
                    return self._explain_stale_value(late, old, older, writer, before_late[0])
                opposite = None if new in chain else self._find_opposite_order(chain, writer)
                if opposite is not None:
                    return self._explain_reversed_order(late, new, before_late[-1], opposite)
        return None

    def _observers_of(self, value: Hashable) -> list[HistoryOperation]:
        return [operation for operation in self.observers if _seen_value(operation) == value]

    def _cas_chain(self, value: Hashable) -> list[Hashable]:
        """Return the value and its predecessors along successful cas operations.

        After write 1, cas 1 -> 2 and cas 2 -> 3, the result for the value 3 is `[3, 2, 1]`.
        """
        chain = [value]
        while (writer := self.proof_writer_by_value.get(chain[-1])) is not None and writer.f == "cas":
            replaced = _seen_value(writer)
            if replaced in chain:
                break
            chain.append(replaced)
        return chain

    def _is_older_than(self, value: Hashable, writer: HistoryOperation) -> bool:
        """Return whether the writes alone prove that the register held `value` before the value written by `writer`."""
        older = self.proof_writer_by_value.get(value)
        if (value == self.initial and older is None) or (older is not None and precedes(older, writer)):
            return True
        return value in self._cas_chain(written_value(writer))[1:]

    def _was_seen_before(self, value: Hashable, writer: HistoryOperation) -> bool:
        """Return whether a read saw the value and returned before `writer` was invoked."""
        return any(precedes(observer, writer) for observer in self._observers_of(value) if not is_writer(observer))

    def _find_opposite_order(
        self, chain: Sequence[Hashable], writer: HistoryOperation
    ) -> tuple[HistoryOperation, HistoryOperation] | None:
        """Find two operations that prove that the register held a value of the chain before the value written by `writer`."""
        for value in chain:
            older = self.proof_writer_by_value.get(value)
            for first in [*self._observers_of(value), *([] if older is None else [older])]:
                for second in (*self._observers_of(written_value(writer)), writer):
                    if precedes(first, second):
                        return first, second
        return None

    def _explain_stale_value(
        self,
        late: HistoryOperation,
        old: Hashable,
        older: Hashable,
        writer: HistoryOperation,
        witness: HistoryOperation,
    ) -> Explanation:
        """Explain that `late` saw the value `old` after `writer` had replaced it.

        `older` is either `old`, or a value from which a sequence of cas operations led to `old`. `witness` is the
        operation that proves that `writer` took effect before `late` was invoked.
        """
        new = written_value(writer)
        stale = show(_seen_json(late))
        before: list[str] = []
        after: list[str] = []
        older_writer = self.proof_writer_by_value.get(older)
        if older != old:
            shown = show(self.initial_json) if older_writer is None else show(written_json(older_writer))
            after.append(
                f"The value {stale} was derived from {shown}, which is older than {show(written_json(writer))}."
            )
        elif old in self.repeated:
            after.append(f"No other write of {stale} can have taken effect in between.")
        elif older_writer is not None and precedes(older_writer, writer) and not self._replaced(older_writer, writer):
            before.append(self._acknowledged(older_writer))
        if witness is writer:
            before.append(self._acknowledged(writer))
            observer = None if new in self.repeated or new == self.initial else self._first_observer(new, late)
            if observer is not None:
                before.append(self._fact(observer))
        else:
            before += [invoked(self.original(writer)), f"That operation took effect, because {self._fact(witness)}"]
        anomaly, reason = self._name_stale_value(late, old, writer)
        headline = self._stale_headline(late)
        if anomaly == "lost write":
            headline = (
                "An acknowledged write was lost." if writer.type == "ok" else "A write that had taken effect was lost."
            )
        return Explanation(
            anomaly,
            headline,
            *before,
            *self._facts(late),
            *after,
            reason,
            omission=Omission.of(self.original(writer), late),
        )

    def _replaced(self, older_writer: HistoryOperation, writer: HistoryOperation) -> bool:
        return writer.f == "cas" and _seen_value(writer) == written_value(older_writer)

    def _first_observer(self, value: Hashable, late: HistoryOperation) -> HistoryOperation | None:
        """Return the first operation in the whole history that saw the value and returned before `late` was invoked, if
        any.
        """
        observers = [operation for operation in self.history if precedes(operation, late) and _sees(operation, value)]
        return min(observers, key=end_of, default=None)

    def _name_stale_value(self, late: HistoryOperation, old: Hashable, writer: HistoryOperation) -> tuple[Anomaly, str]:
        """Return the anomaly for a stale value, and a line that justifies it, which may be empty.

        - It is a `lost write` if only old values were seen from then on, including by the final reads, if any. It does
          not matter whether the new value had been seen earlier.
        - Otherwise it is a `stale read`. Either the new value or a possible successor was seen concurrently or later,
          or there were too few later reads to tell.
        - A cas or an append that acted on a stale value has a separate anomaly.
        """
        new = written_value(writer)
        if late.f == "cas":
            return self._for_appends("cas on a stale value", "append to a stale value", late), ""
        if self.repeated & {old, new}:
            return "stale read", ""  # the same value may come from another write
        came_after = self._order_of_values(writer)
        seen = [
            (operation, came_after(_seen_value(operation))) for operation in self.history if _is_observer(operation)
        ]
        final_reads = self.final_reads
        until = late.began if final_reads is None else min(late.began, final_reads)
        if any(is_newer is not False and end_of(operation) > until for operation, is_newer in seen):
            return "stale read", ""
        since = late.began if writer.ended is None else writer.ended
        stale_observers = [operation for operation, is_newer in seen if is_newer is False and operation.began > since]
        has_cas = final_reads is None and any(operation.f == "cas" for operation in stale_observers)
        if not has_cas and not are_enough(stale_observers, final_reads):
            return "stale read", ""
        newer = [operation for operation, is_newer in seen if is_newer]
        if not newer:
            return "lost write", f"No client ever saw {show(written_json(writer))}."
        if any(_sees(operation, new) for operation in newer):
            return "lost write", f"No client saw {show(written_json(writer))} again."
        return "lost write", f"No client saw the even newer value {show(_seen_json(newer[-1]))} again."

    def _order_of_values(self, writer: HistoryOperation) -> Callable[[Hashable], bool | None]:
        """Return a function that tells whether a value is at least as new as the value of `writer`, which was written
        only once.

        The function returns True for the writer's own value and for values that certainly came after it. It returns
        False for values that came before it, and for values derived from those by cas. It returns None if the order is
        unknown.
        """
        known: dict[Hashable, bool | None] = {written_value(writer): True}
        before: HistoryOperation | None = writer
        while before is not None and before.f == "cas" and _seen_value(before) not in known:
            value = _seen_value(before)
            known[value] = False
            before = self._only_writer(value)

        def came_after(value: Hashable) -> bool | None:
            chain: list[tuple[Hashable, HistoryOperation]] = []
            while value not in known:
                writers = self._writers_in_history(value)
                only = self._only_writer(value)
                if all(precedes(operation, writer) for operation in writers):
                    known[value] = False if writers or value == self.initial else None
                elif only is not None and only.f == "cas":
                    known[value] = None  # in case the cas operations form a cycle
                    chain.append((value, only))
                    value = _seen_value(only)
                elif value != self.initial and all(precedes(writer, operation) for operation in writers):
                    known[value] = True
                else:
                    was_there = only is not None and self.first_seen.get(value, NEVER) < writer.began
                    known[value] = False if was_there else None
            is_newer = known[value]
            for value, cas in reversed(chain):
                is_newer = known[value] = True if is_newer is None and precedes(writer, cas) else is_newer
            return is_newer

        return came_after

    def _only_writer(self, value: Hashable) -> HistoryOperation | None:
        """Return the only possible source of a value, or None if the value was not written exactly once or is the
        initial value.
        """
        writers = self._writers_in_history(value)
        return writers[0] if len(writers) == 1 and value != self.initial else None

    def _explain_reversed_order(
        self,
        late: HistoryOperation,
        new: Hashable,
        early: HistoryOperation,
        opposite: tuple[HistoryOperation, HistoryOperation],
    ) -> Explanation:
        """Explain two values that were observed in both orders. `early` and `late` show one order, and the two
        operations in `opposite` show the reverse order.
        """
        first, second = opposite
        old = _seen_value(late)
        value, other_value = show(_seen_json(late)), show(_json_in(early, new))
        derived = ""
        if old not in (*observed_values(first), *([written_value(first)] if is_writer(first) else [])):
            derived = f"The value {value} was derived from an earlier value by compare-and-set or append."
        return Explanation(
            "order reversed",
            "Clients observed two values in contradictory orders.",
            *timeline([early, late, first, second], self._did),
            derived,
            f"This requires {value} to come both before and after {other_value}.",
        )

    def no_order(self) -> Explanation:
        """List the operations of the proof. This is the fallback when no more specific explanation applies."""
        more = f"Operations that are not listed: {len(self.proof) - 6}." if len(self.proof) > 6 else ""
        headline = "No order of these operations explains their results."
        return Explanation("no order", headline, *timeline(self.proof[:6], self._did), more)


def _sees(operation: HistoryOperation, value: Hashable) -> bool:
    return not is_failed_cas(operation) and value in observed_values(operation)


def _is_observer(operation: HistoryOperation) -> bool:
    """Return whether the operation certainly saw a value. That is never certain for an indeterminate cas."""
    return operation.type == "ok" and not is_failed_cas(operation) and bool(observed_values(operation))


def _seen_json(operation: HistoryOperation) -> Any:
    """Return the value that a read returned or a cas expected, in its original JSON form."""
    return operation.result if operation.f == "read" else operation.value[0]


def _seen_value(operation: HistoryOperation) -> Hashable:
    return canonical(_seen_json(operation))


def _json_in(operation: HistoryOperation, value: Hashable) -> Any:
    """Return the original JSON form of a canonical `value` that the operation wrote or saw."""
    if is_writer(operation) and written_value(operation) == value:
        return written_json(operation)
    return _seen_json(operation)
