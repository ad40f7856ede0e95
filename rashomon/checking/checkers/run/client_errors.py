"""The `client` checker, which detects bugs in a user's client that could hide the system's responses.

An operation that ends with an error either has an unknown outcome or had no effect, so it never contradicts anything. A
client that raises IndexError whenever a key is missing would therefore hide the loss of all keys. The verdict is
`unknown` if:

- the client raises an exception that indicates a bug while no fault is active. The message names the line to fix.
- no read of a key that has not been written yet ever succeeds, because a lost write would look the same.
- an operation was called and succeeded while no replica was reachable, so the client produced the result itself.
- instances of the client class share state that stores data from operations, which could stand in for lost data.
- the client repeats a read that finds nothing, which hides a stale replica.

An exception in the client counts as an unknown outcome, so it does not cast doubt on a violation that other operations
prove.

Two kinds of client bugs do cast doubt: returning without reading the server's response, and returning False from a
write. With either, an operation that had no effect may be recorded as successful, so the history proves nothing. The
checker then sets the statistic `doubt`, and a violation that another checker reports becomes `unknown`.

The anomaly `no progress` means that the system did not serve requests after the faults were healed. However, an
operation can fail in the client's own code although the system responded correctly. If such an operation was sent while
the run waited for recovery, the system may not be at fault. The checker then sets the statistic `stall_doubt`, and the
`no progress` finding is withdrawn.

If the clients were overloaded, some operations were never sent, and the others may have been slow. The checker then sets
the statistic `overload`, and the findings that rest on missing or late responses are withdrawn.

The following observations do not affect the verdict. They are reported in the statistic `note`, sometimes with a hint
in the statistic `question`. The statistic `habits` lists those that keep a cell of the consistency report from being `held`.

- Operations succeeded although their replica was unreachable or received too few requests. Another replica must have
  responded, which is normal for clients that follow the leader.
- Operations ran long past `timeout`, until the harness abandoned them.
- Operations are also sent to other replicas, or a value written through one replica is never visible through another.
"""

# Related modules:
# - `harness.systems.executables.clients` decides which exceptions indicate a bug.
# - `harness.systems.executables.shared_state` and `harness.runs.client_probes` make the observations.
# - `harness.campaign.checks.run_checkers` applies `doubt`, `stall_doubt` and `overload` to the other checkers' results.
# - `error_counts` groups the errors, and `client_advice` has hints for reviewing a client after a violation.

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.models import traits_by_name
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.client_observations import (
    CONTACTED_REPLICAS,
    FOUND_APART,
    MISUNDERSTANDING,
    REPEATED_READS,
    REQUESTS,
    SHARED_STATE,
)
from rashomon.checking.checkers.run.conditions import OPERATIONS_WORKED
from rashomon.checking.checkers.run.error_counts import ErrorCount, count_errors, scan_errors
from rashomon.checking.checkers.run.liveness import PROGRESS, STALLED
from rashomon.checking.checkers.run.unusable_operations import find_unusable_operation
from rashomon.checking.history.events import (
    HARNESS,
    NEMESIS,
    RESOURCE,
    WORK_OVER,
    Event,
    non_client_events,
    recorded_by_harness,
)
from rashomon.checking.history.faults import find_injections
from rashomon.checking.history.operation_errors import DESCRIPTION, OperationError, is_connect_failure
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import counted
from rashomon.faults.cluster import CLIENT

OVERLOAD = "overload"
"""The statistic that says how the clients were overloaded."""
HABITS = "habits"
"""The statistic that lists the observations of `client_observations` which limit what the run could have seen."""
_MAX_OVERRUNS = 4
"""The number of operations that may overrun their timeout without a warning, since a busy machine can cause a few."""
_MAX_OPERATIONS_PER_REQUEST = 2
"""The average number of operations that may share one packet, as happens if clients share a connection."""
_NEVER_REJECTED = frozenset({"write", "append", "enqueue", "send"})
"""The operations for which a correct client never returns False. The exception is `write` in the model `write-once`."""


class ClientErrors(Checker):
    """Checks for bugs in your client that could hide the system's responses, and therefore hide a violation.

    This checker never reports a violation. Its verdict is `unknown` in these cases:

    - An operation has never succeeded, and no fault explains that. Only a crash is then still a violation.
    - The client raises an exception that indicates a bug while no fault is active.
    - The client cannot read a key that has not been written yet.
    - The client returns results while no replica is reachable.
    - Instances of the client class share keys or values of their operations.
    - The client repeats a read that finds nothing.
    - The client leaves a response unread, or the client check shows that it misunderstands one.
    - The run stalls after the faults are healed, and errors in the client's own code could be the cause.
    - The clients were too overloaded to send some operations.
    """

    name = "client"
    question = "Did the client handle the responses correctly, or could a bug in the client hide a violation?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        errors, found_nothing = scan_errors(history)
        result = self._check_for_bugs(history, options, errors, found_nothing)
        if (overload := _describe_overload(errors)) is None:
            return result
        return self._unknown(overload, {**result.statistics, OVERLOAD: overload}, unmet=OPERATIONS_WORKED)

    def _check_for_bugs(
        self, history: Sequence[Event], options: CheckOptions, errors: Sequence[ErrorCount], found_nothing: set[str]
    ) -> CheckResult:
        if options.requests_may_be_wrong and (sentence := _misunderstanding_in(history)):
            return self._unknown(sentence, {MISUNDERSTANDING: sentence, "doubt": sentence})
        if errors and options.requests_may_be_wrong and (unusable := find_unusable_operation(history)):
            statistics = {"unusable": unusable.f, "doubt": unusable.sentence, "stall_doubt": unusable.sentence}
            return self._unknown(unusable.sentence, statistics, unmet=OPERATIONS_WORKED)
        result = self._check_responses(history, options, errors, found_nothing)
        has_bugs = any(error.typical.may_be_client_bug for error in errors)
        doubt = _doubt_about_stall(history, options.recovery_seconds) if has_bugs else None
        if doubt is None:
            return result
        sentence = doubt if result.verdict == "valid" else result.sentence
        return replace(
            result, verdict="unknown", sentence=sentence, statistics={**result.statistics, "stall_doubt": doubt}
        )

    def _check_responses(
        self, history: Sequence[Event], options: CheckOptions, errors: Sequence[ErrorCount], found_nothing: set[str]
    ) -> CheckResult:
        for error in errors:
            if error.typical.follows_unread_response:
                sentence = (
                    f"{error.place}: {error.error}: {error.message}, in {error.count:,} {error.f} operations. The client left "
                    "the response to an earlier operation unread, so it may have wrongly reported that operation as "
                    "successful. Read every response completely, do not suppress timeouts, do not share a connection between "
                    "client objects, and do not reuse a connection after an error"
                )
                return self._unknown(sentence, {"doubt": sentence})
        bugs = [error for error in errors if error.is_mistake and error.without_fault]
        if bugs:
            worst = max(bugs, key=lambda error: error.without_fault)
            sentence = (
                f"{worst.place}: {worst.error}: {worst.message}, in {worst.without_fault:,} {worst.f} operations while no "
                "fault was active, so their results are unknown. "
            ) + (
                "Change the description, or make the service report an error with its status"
                if worst.place == DESCRIPTION
                else "Fix the client. If a response does not contain a result, raise an exception explicitly"
            )
            return self._unknown(sentence)
        for f in sorted({error.f for error in errors if error.of_missing_keys} - found_nothing):
            worst = max((error for error in errors if error.f == f), key=lambda error: error.of_missing_keys)
            sentence = (
                f"`{f}` always fails for a key that has not been written yet ({worst.text}), so it cannot reveal a lost write. "
                "If only a missing key gets that response, make the client return its value, such as null (in a description, "
                "list the response under `missing`). Otherwise make the store respond differently to a missing key"
            )
            return self._unknown(sentence)
        without_replica, elsewhere = _successes_while_unreachable(history)
        if without_replica:
            sentence = (
                f"operations succeeded while no replica was reachable ({without_replica:,} of them). Either the client "
                "produces results itself, from a cache or by suppressing errors, or it does not connect to its `host`. Make "
                "every method send a request to that replica. An embedded database needs `run: exec sleep infinity` and "
                "`faults: none`"
            )
            return self._unknown(sentence)
        return self._note_habits(history, options, elsewhere)

    def _note_habits(self, history: Sequence[Event], options: CheckOptions, elsewhere: Counter[str]) -> CheckResult:
        valid = CheckResult(self.name, "valid", "no client bug was observed while no fault was active")
        seen = {
            event["f"]: event for event in non_client_events(history) if event["process"] == HARNESS and "f" in event
        }
        notes = [*_describe_ignored(_successes_without_request(history), elsewhere)]
        habits = {CONTACTED_REPLICAS, REPEATED_READS, FOUND_APART, SHARED_STATE}.intersection(seen)
        if notes:
            habits.add(CONTACTED_REPLICAS)
        if habits:
            valid.statistics[HABITS] = sorted(habits)
        if (contacted := seen.get(CONTACTED_REPLICAS)) and (len(contacted["replicas"]) > 1 or not notes):
            notes = [
                f"{contacted['value']}, which hides values that are missing on {contacted['meant_for']}. Unless the client is "
                "meant to find the leader, send requests only to the `host` that was passed to `connect`"
            ]
        if apart := seen.get(FOUND_APART):
            notes.append(
                f"{apart['value']}: either the system does not replicate values, or the client uses a different key for each "
                'replica, such as `f"{host}/{key}"`'
            )
            valid.statistics["question"] = "does the client's key depend on the replica or on the connection?"
        if overruns := _overruns(history):
            notes.append(
                f"{overruns:,} operations ran long past `timeout` and were abandoned. Make every call to the client library "
                "end within `timeout` (in seconds), and do not let one client wait for another"
            )
        if rejected := _rejected_operations(history, options.model):
            doubt = (
                f"{rejected.total():,} operations returned False but still count as successful "
                f"({', '.join(sorted(rejected))}). Make the client raise an exception if the system rejects an operation"
            )
            notes.append(doubt)
            valid.statistics["doubt"] = doubt
        if notes:
            valid.statistics["note"] = notes
        if shared := seen.get(SHARED_STATE, {}).get("value"):
            sentence = (
                f"{shared}, which stores keys or values of their operations. A read that uses this state can hide data loss "
                "in the system. Create the state in `connect` and store it in `self`"
            )
            return replace(valid, verdict="unknown", sentence=sentence)
        if repeated := seen.get(REPEATED_READS, {}).get("value"):
            sentence = f"{repeated}: retrying until a value appears hides stale replicas. Send each read only once"
            return replace(valid, verdict="unknown", sentence=sentence)
        return valid


def _misunderstanding_in(history: Sequence[Event]) -> str | None:
    """Return the message of the probe that follows the last operation, if it has found something."""
    for event in reversed(history):
        if event.get("process") not in (HARNESS, NEMESIS):
            break
        if event.get("f") == MISUNDERSTANDING:
            return str(event["value"])
    return None


def _describe_overload(errors: Sequence[ErrorCount]) -> str | None:
    """Return a message if operations were never sent because the clients were overloaded, and None otherwise."""
    unsent = sum(
        count
        for error in errors
        for message, count in error.messages.items()
        if error.typical._replace(message=message).is_client_overload
    )
    if not unsent:
        return None
    return (
        f"the client process was overloaded and could not send {counted(unsent, 'operation')}, which says nothing about "
        "the system: lower `clients.concurrency`, make `connect` faster, or use a less busy machine"
    )


def _doubt_about_stall(history: Sequence[Event], recovery_seconds: float | None) -> str | None:
    """Return a message if a client bug could explain why the run stalled after healing, and None otherwise."""
    stall = next(recorded_by_harness(history, STALLED), None)
    if stall is None or stall.get("doubt"):
        return None
    errors = count_errors(_operations_while_recovering(history, recovery_seconds))
    bugs = [error for error in errors if error.typical.may_be_client_bug]
    if not bugs:
        return None
    count, total = sum(error.count for error in bugs), sum(error.count for error in errors)
    return (
        f"no operation succeeded after all faults were healed, but {count:,} of {total:,} ended with an error in the client's "
        f"own code, so the system may have responded to them: {bugs[0].text}. Fix the client, then run again"
    )


def _operations_while_recovering(history: Sequence[Event], recovery_seconds: float | None) -> list[Event]:
    """Return the completion events of the unsuccessful operations that were sent while the run waited for recovery.

    The wait starts `recovery_seconds` before the last operation was sent, but not before the last fault was healed.
    """
    operations: list[tuple[int, Event]] = []
    called_at: dict[Any, int] = {}
    healed_at = 0
    for event in history:
        process = event.get("process")
        time = int(event.get("time", 0))
        if process == NEMESIS:
            healed_at = time
        elif process == HARNESS:
            if event.get("value") == WORK_OVER or event.get("f") == STALLED:
                break
        elif event.get("type") == "invoke":
            called_at[process] = time
        elif event.get("type") != "ok":
            operations.append((called_at.get(process, time), event))
    began = 0 if recovery_seconds is None else max(called_at.values(), default=0) - recovery_seconds * 1e9
    return [event for called, event in operations if called >= max(began, healed_at)]


class _Outage(NamedTuple):
    """A period, in nanoseconds, during which a replica was down or partitioned from the clients."""

    began: int
    ended: int
    replica: str


def _outages(history: Sequence[Event]) -> list[_Outage]:
    """Return the measured outages, sorted by start time. Each ends when the healing of its fault begins."""
    outages = []
    for injection in find_injections(history):
        if injection.applied_at is None or injection.healing_at is None:
            continue
        cuts_links = recorded_fault_traits(injection.fault).isolation is not None  # a delayed link times out too
        for row in injection.measurements:
            source, _, target = str(row.get("link")).partition("->")
            is_down = row.get("state") == "down"
            is_cut = cuts_links and source == CLIENT and row.get("expected") in ("timeout", "refused")
            if row.get("as_expected") is True and (is_down or is_cut):
                replica = str(row.get("replica")) if is_down else target
                outages.append(_Outage(injection.applied_at, injection.healing_at, replica))
    return sorted(outages)


def _completions(history: Iterable[Event]) -> Iterator[tuple[int, Event]]:
    """Yield the completion of each operation, with the time of its call."""
    called: dict[Any, int] = {}
    for event in history:
        process = event.get("process")
        if event.get("type") == "invoke":
            called[process] = event.get("time", 0)
        elif process not in (NEMESIS, HARNESS):
            yield called.get(process, 0), event


def _successes_while_unreachable(history: Sequence[Event]) -> tuple[int, Counter[str]]:
    """Count the operations that were called and succeeded while replicas were down or partitioned from the clients.

    Returns two counts. The first is the number of operations that succeeded while all replicas were unreachable. The
    second counts, by replica, the other operations that succeeded while their target replica was unreachable.
    """
    waiting = _outages(history)[::-1]
    if not waiting:
        return 0, Counter()
    # Only these events list all replicas. Some replicas may never have been assigned to a client.
    events = non_client_events(history)
    known = [event["replicas"] for event in events if event.get("f") in (PROGRESS, STALLED) and event.get("replicas")]
    replicas = set(known[0]) if known else None
    without_replica = 0
    elsewhere = Counter[str]()
    active: list[_Outage] = []
    for called, event in _completions(history):
        if event.get("replica") == RESOURCE:
            continue
        time = event.get("time", 0)
        while waiting and waiting[-1].began < time:
            active.append(waiting.pop())
        active = [outage for outage in active if outage.ended > time]
        if event.get("type") == "ok" and active:
            unreachable = {outage.replica for outage in active if outage.began < called}
            if unreachable == replicas:
                without_replica += 1
            elif event.get("replica") in unreachable:
                elsewhere[str(event["replica"])] += 1
    return without_replica, elsewhere


def _rejected_operations(history: Iterable[Event], model: Model | None) -> Counter[str]:
    """Count, by function, the `ok` operations that returned False although a correct client would have raised an
    exception.

    Only the functions in `_NEVER_REJECTED` are considered. A function that always returned False is ignored.
    """
    write_may_be_rejected = model is not None and traits_by_name(model.name).write_may_be_rejected
    functions = _NEVER_REJECTED - {"write"} if write_may_be_rejected else _NEVER_REJECTED
    rejected = Counter[str]()
    done = set[str]()
    for event in history:
        if event.get("type") == "ok" and (f := event.get("f")) in functions and event.get("replica") != RESOURCE:
            if event.get("result") is False:
                rejected[f] += 1
            else:
                done.add(f)
    return Counter({f: rejected[f] for f in rejected.keys() & done})


def _successes_without_request(history: Iterable[Event]) -> Counter[str]:
    """Count, by replica, the successful operations in excess of the requests that were sent to the replica.

    A replica is included only if its successful operations outnumber its requests by more than two to one.
    """
    succeeded = Counter[str]()
    requests = dict[str, int]()
    for event in history:
        if event.get("process") == HARNESS:
            requests = event.get(REQUESTS, requests)
        elif event.get("type") == "ok":
            succeeded[str(event.get("replica"))] += 1
    ignored = {name: succeeded[name] - sent for name, sent in requests.items()}
    return Counter(
        {name: count for name, count in ignored.items() if count > requests[name] * (_MAX_OPERATIONS_PER_REQUEST - 1)}
    )


def _describe_ignored(without_request: Counter[str], unreachable: Counter[str]) -> Iterator[str]:
    """Yield notes about replicas whose operations succeeded without their involvement. Each replica is in at most one
    note.
    """
    unreachable = Counter({name: count for name, count in unreachable.items() if name not in without_request})
    for ignored, when in (
        (without_request, "without a request to that replica"),
        (unreachable, "while that replica was unreachable"),
    ):
        if ignored:
            names = ", ".join(sorted(ignored))
            yield (
                f"at least {ignored.total():,} operations meant for {names} succeeded {when}. Another replica or the client "
                f"itself produced the results, so the responses of {names} are barely tested. Unless the client is meant to "
                "follow the leader, make `connect` use its `host`"
            )


def _overruns(history: Iterable[Event]) -> int:
    """Return the number of operations that the harness abandoned because they overran the timeout, or 0 if there are
    few.

    The result is also 0 if the client itself ended at least as many similarly slow operations. Connection attempts are
    not counted, because each of their steps may take the full timeout.
    """
    given_up, ended = list[int](), list[int]()
    for called, event in _completions(history):
        if event.get("type") == "info" and not is_connect_failure(error := str(event.get("error"))):
            durations = given_up if OperationError.parse(error).was_abandoned else ended
            durations.append(event.get("time", 0) - called)
    shortest = min(given_up, default=0)
    kept = sum(duration > shortest / 2 for duration in ended)
    return len(given_up) if len(given_up) > max(_MAX_OVERRUNS, kept) else 0
