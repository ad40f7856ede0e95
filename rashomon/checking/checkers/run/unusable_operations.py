"""Finds an operation that has never succeeded although no fault explains it, which suggests a wrong description."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from typing import Any, NamedTuple

from rashomon.checking.checkers.run.error_counts import count_errors
from rashomon.checking.checkers.run.liveness import DIED
from rashomon.checking.checkers.run.operation_evidence import MANY
from rashomon.checking.history.events import HARNESS, NEMESIS, Event
from rashomon.checking.history.operation_errors import OperationError
from rashomon.checking.history.operations import TRANSACTION
from rashomon.common.text import join_names

_MIN_ERRORS = 3


class UnusableOperation(NamedTuple):
    f: str
    symptom: str
    may_be_temporary: bool
    """Whether the system may only be slow to start."""
    is_too_slow: bool = False
    """Whether some replicas let every attempt time out, and the others only refused."""

    @property
    def sentence(self) -> str:
        """The symptom, and what to do about it."""
        if self.is_too_slow:
            return (
                f"{self.symptom}. The system may be too slow for this load: raise `clients.timeout_seconds`, or lower "
                "`clients.concurrency` or `clients.rate_per_second`"
            )
        slow = ". If the system is only slow, add a `ready` script, use fewer clients, or raise their timeout"
        return (
            f"{self.symptom}. No fault explains that, so the description or its client is probably wrong: compare the "
            f"request with the system's API, and read the replicas' logs{slow if self.may_be_temporary else ''}"
        )


def find_unusable_operation(history: Sequence[Event]) -> UnusableOperation | None:
    """Return the function that failed most often without a fault and never succeeded, or None.

    A rare function may have reached only standbys, so it counts once it has failed on every replica that has worked.
    """
    successes = {(_function_of(event), event.get("replica")) for event in history if event.get("type") == "ok"}
    working_replicas = {replica for f, replica in successes if f}
    unexplained = list(_unexplained_failures(history, {"", *(f for f, _ in successes)}))
    for f, count in Counter(event["f"] for event in unexplained).most_common():
        failures = [event for event in unexplained if event["f"] == f]
        if count >= MANY or (count >= _MIN_ERRORS and working_replicas <= {event.get("replica") for event in failures}):
            return _describe(f, failures)
    return None


def _function_of(event: Event) -> str:
    """Return the function of a client's event, or "". A read-only transaction gets "", since writes may still be broken."""
    f = "" if event.get("process") in (NEMESIS, HARNESS) else str(event.get("f"))
    return "" if f == TRANSACTION and all(step[0] == "r" for step in event["value"]) else f


def _unexplained_failures(history: Sequence[Event], ignored: Collection[str]) -> Iterator[Event]:
    """Yield the failures of the functions that are not `ignored`, except those that a fault or a crash may have caused.

    A fault that is healed still explains temporary errors, and any error while a system that had worked serves nothing.
    """
    active: set[Any] = set()
    has_fault = has_worked = is_recovering = False
    for event in history:
        process, kind, f = event.get("process"), event.get("type"), event.get("f")
        if (process, f) == (HARNESS, DIED):
            return
        if process == NEMESIS:
            has_fault, is_recovering = True, has_worked
            if kind == "invoke":
                active.add(event.get("number"))
            elif f == "heal" or kind == "fail":
                active.discard(event.get("number"))
        elif kind == "ok":
            has_worked, is_recovering = True, False
        elif kind != "invoke" and _function_of(event) not in ignored:
            error = _error_of(event)
            is_explained = has_fault and (active or is_recovering or error.may_be_temporary)
            if not is_explained or error.objects_to_request:
                yield event


def _error_of(event: Event) -> OperationError:
    return OperationError.parse(str(event.get("error")))


def _describe(f: str, failures: Sequence[Event]) -> UnusableOperation:
    error = count_errors(failures)[0]
    requests = filter(None, (_error_of(event).request for event in failures))
    request = next(requests, "with writes" if f == TRANSACTION else "")
    start = f"`{f}`{request and f' ({request})'} has never succeeded"
    if slow := _replicas_that_time_out(failures):
        symptom = f"{start}: every request to {join_names(slow)} timed out, and the other replicas refused it"
        return UnusableOperation(f, symptom, may_be_temporary=True, is_too_slow=True)
    symptom = f"{start}: {error.count:,} of {len(failures):,} attempts ended with {error.text.rstrip('.')}"
    return UnusableOperation(f, symptom, error.typical.may_be_temporary)


def _replicas_that_time_out(failures: Sequence[Event]) -> list[str]:
    """Return the replicas on which every attempt timed out, if the other replicas refused every attempt, as followers do."""
    slow, refusing = set[str](), set[str]()
    for event in failures:
        error = _error_of(event)
        if error.is_refusal:
            refusing.add(str(event.get("replica")))
        elif error.is_timeout and not error.is_mistake:
            slow.add(str(event.get("replica")))
        else:
            return []
    return sorted(slow) if refusing and slow.isdisjoint(refusing) else []
