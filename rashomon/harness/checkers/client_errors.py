"""The errors that operations ended with, and the checker `client`: does a mistake of the client hide what the system answered?

An operation that ended with an error is an unknown outcome, or certainly did nothing: neither contradicts anything. So a client
that raises an IndexError whenever a key is missing hides the loss of all keys. The verdict is `unknown`, with the line to mend,

    if a mistake of the client (see `rashomon.harness.systems.programs.clients`) comes while no fault is active;
    if no read of a key succeeds to which nothing was written yet, whatever the error: a lost write looks the same;
    if an operation was called and succeeded while no replica could be reached: the client answers by itself.

Mistakes accuse nobody, since they are unknown outcomes: a violation stands on other operations, and remains one. But a client
that leaves an answer unread (`UNREAD`), or returns False from a write, calls operations done that may not be. Then nothing that
it saw proves anything: `statistics["doubt"]` says so, and `rashomon.harness.campaign.checks.run_checkers` turns a violation
into `unknown`.

One violation rests on the absence of answers: `no progress`. An operation that ended with an error in the client's own code may
have been answered correctly. If such an operation was sent while the run waited for recovery, `statistics["stall_doubt"]` says
so, and `run_checkers` withdraws that finding.

Some facts are no doubts, but notes (`statistics["note"]`), perhaps with what to ask first (`statistics["question"]`):

    operations succeeded though their own replica could not be reached, or was sent fewer requests: another replica has
    answered, as it does to clients that follow the leader;
    operations went on long after `timeout`, until the harness gave them up;
    the objects of the class share something that has remembered operations: see `systems.programs.shared_state`;
    operations are sent to other replicas besides, reads are repeated until they find something, or what is written through
    one replica is never read through another: see `rashomon.harness.runs.try_clients`.

A fault may confuse the answers for a while after its healing. So its errors are excused until the replica has carried out an
operation of the same function again.

An error is recorded as text. These are understood, others are counted as they are::

    IndexError (mistake in client.py:14): list index out of range
    RuntimeError (client.py:45): status 500
    TimeoutError: timed out
    cannot connect: TimeoutError: timed out
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from rashomon.faults.cluster import CLIENT
from rashomon.harness.checkers.anomalies import IGNORED_ON_MISSING_KEY
from rashomon.harness.checkers.checker import Checker, CheckOptions
from rashomon.harness.checkers.liveness import CRASHED, NO_PROGRESS, PROGRESS, STALLED
from rashomon.harness.checkers.models.model import Model
from rashomon.harness.checkers.result import CheckResult
from rashomon.harness.history.events import HARNESS, NEMESIS, WORK_OVER, Event
from rashomon.harness.history.faults import find_injections
from rashomon.harness.history.operations import TRANSACTION

_ERROR = re.compile(
    r"(?:ConnectionError: )?([A-Z]\w*|\w+(?= \(mistake in ))(?: \((mistake in )?((?:[^()]|\([^()]*\))+)\))?(?:: (.*))?",
    re.DOTALL,
)
_CANNOT_CONNECT = re.compile(r"(?:NotDone: )?cannot connect: ")
_PROGRAMMING_ERRORS = frozenset(
    {
        "AssertionError",
        "AttributeError",
        "IndexError",
        "KeyError",
        "NameError",
        "NotImplementedError",
        "TypeError",
        "UnboundLocalError",
        "ZeroDivisionError",
    }
)
"""Errors that describe a program, not a server. Even if the client raises them on purpose, they prove no lack of progress."""
_RECOVERY_LIMIT = re.compile(r"within (\d[\d.e+-]*) s ")
OF_THE_NETWORK = re.compile(r"time(d )?out|connect|refused|reset|broken ?pipe|no answer", re.IGNORECASE)
"""Names of errors that faults cause."""
UNREAD = frozenset({"CannotSendRequest", "CannotSendHeader", "ResponseNotReady"})
"""The errors of `http.client` that come if the answer to an earlier request was not read."""
TOO_EARLY = "though `timeout` is"
"""In the error of a client that takes seconds for milliseconds: see `rashomon.harness.systems.programs.clients`."""
OVERRUN = "the client went on long after its `timeout`"
"""What the error of an operation says if the harness gave it up, because the client's method didn't end."""
ENDED = "the process of the clients has ended"
"""What the errors of all operations say after a client has ended its process, as a crash in a library does."""
_MOST_OVERRUNS = 4
"""So many may be due to a busy machine."""
_REQUESTS = "requests"
_SHARED = "shared state"
_ASKED = "asked replicas"
_REPEATED = "repeated reads"
_APART = "found apart"
_MOST_PER_REQUEST = 2
"""So many operations may share a packet on average, if a library lets several clients share a connection."""
_REFUSAL = "does it notice when a replica refuses an operation, as by a redirect, a referral or an error field?"
_REFUSAL_IN_HTTP = "does a status below 300 always mean that it was done, or may the answer itself say otherwise?"
_AGAIN = "does the client, or its library, send an operation again, as after an error answer of a follower?"
"""Asked also of a client that has passed its check: a single replica never gives such answers."""
_RETURNS_FALSE = (
    "does it return False only if the system has compared, and never for an error answer, such as that of a follower?"
)
_NEWEST = "does a read ask for the newest value, or may it be old by the system's own manual?"
_NOT_DONE = "is it certain that nothing has happened after each of the errors in `not_done`?"
_REMOVED = ", does `connect` or a time limit remove values, or has each connection keys of its own"
_CAS_QUESTION = "does `cas` return True though it was refused, or does the client compare, not the system?"


class _ClientQuestion(NamedTuple):
    """What to ask about the client if a violation has one of these names, since such a mistake looks like it."""

    anomalies: str
    first: str
    """For a class that has not passed `rashomon check-client`."""
    left: str
    """For one that has passed it: there a single replica never refused as a follower does, and had no old copy.

    Also for `http`, whose requests Rashomon itself sends, and never twice.
    """


_QUESTIONS = (
    _ClientQuestion(
        "lost write, lost mail",
        "does a write return only if it is committed, and the answer says so (its status, its error fields)?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "lost element, lost entry",
        "does the system add the value, not the client, and does the method return only if the answer says that it was done?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "counter too low",
        "does the system do the sum, not the client, and does `add` return only if the answer says that it was done?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "dequeued twice, popped twice",
        "does the system take a value out as it answers, and does the client, or its library, never ask again by itself?",
        _AGAIN,
    ),
    _ClientQuestion(
        "stale read, order reversed, overwritten in its past, causal cycle, replicas disagree, value changed, "
        "empty although it was not",
        "does a read ask the replica anew each time, in a new transaction, for the newest value, and return an empty value as "
        "it is?",
        _NEWEST,
    ),
    _ClientQuestion("two CAS from one value, cas on a stale value, cas in a circle", _CAS_QUESTION, _REFUSAL),
    _ClientQuestion("logs differ, no such place", "does a read return the whole log, its first entry first?", _NEWEST),
    _ClientQuestion("out of order", "does `dequeue` take the oldest value?", _REFUSAL),
    _ClientQuestion(
        "two holders, acquired twice, release refused wrongly, fencing token went back",
        "does `acquire` return a token though the lock was refused, or can a time limit free it?",
        _REFUSAL,
    ),
    _ClientQuestion(
        "released without holding", "does `release` return True for a lock that another owner holds?", _REFUSAL
    ),
    _ClientQuestion(
        "cas refused wrongly",
        "does `cas` pass on the old value as the old one, and return False only if the system itself has compared them?",
        _RETURNS_FALSE,
    ),
    _ClientQuestion(
        "write refused wrongly, acquire refused wrongly",
        "does a method return False without being sure, as after a second attempt?",
        _AGAIN,
    ),
    _ClientQuestion(
        "counter too high, appended twice, written twice, resurrected element, log position taken twice",
        "does the client, or its library, send an operation again by itself?",
        _AGAIN,
    ),
    _ClientQuestion(
        "value from nowhere, value from the future, phantom element, mark from nowhere",
        'does a read return the value of its whole key as written, 5 and not "5", and no late answer to another request?',
        _AGAIN,
    ),
    _ClientQuestion("failed write seen", _NOT_DONE, _NOT_DONE),
    _ClientQuestion(NO_PROGRESS, "does `close` end the connection, and `connect` open a new one?", ""),
    _ClientQuestion(CRASHED, "", ""),
)
_QUESTION = {anomaly: question for question in _QUESTIONS for anomaly in question.anomalies.split(", ")}
_TRANSACTION_QUESTION = (
    "does `transaction` run at the level that the option `isolation` names, and send one COMMIT, at the end?"
)
_COMMIT_QUESTION = "does `transaction` return only after its COMMIT has succeeded?"
_ANY_QUESTION = _ClientQuestion(
    "", "does each method return what the answer says, and raise an error if there is none?", _REFUSAL
)
_NEVER_REFUSED = frozenset({"write", "append", "enqueue", "send"})
"""The functions that return false only by mistake, except in the model `write-once`."""
_ASKING = frozenset({"read", "contains", "dequeue"})
"""The functions that find nothing where nothing was written."""
_MOST_CHARACTERS = 150


@dataclass
class ErrorCount:
    """How many operations of one function ended with one kind of error."""

    f: str
    error: str
    """Its class, or all of its text if that names none."""
    place: str
    """The line of the client's file, `client.py:14`; empty if it isn't known."""
    is_mistake: bool
    """Whether it is a mistake of the client."""
    message: str
    """Its most frequent message."""
    while_connecting: bool = False
    """Whether it came while the connection was opened, so that the operation was never sent."""
    count: int = 0
    without_fault: int = 0
    """How many of them came while no fault was active."""
    of_missing_keys: int = 0
    """How many of these asked for a key to which nothing was written yet."""
    messages: Counter[str] = field(default_factory=Counter)
    """How often each message came."""

    @property
    def text(self) -> str:
        """`IndexError (client.py:14): list index out of range`"""
        place = f" ({self.place})" if self.place else ""
        return f"{'cannot connect: ' * self.while_connecting}{self.error}{place}: {self.message}".removesuffix(": ")

    @property
    def may_be_client_bug(self) -> bool:
        """Whether the error comes from the client's own code, and so says nothing about the system."""
        return self.is_mistake or (bool(self.place) and self.error in _PROGRAMMING_ERRORS) or ENDED in self.text

    @property
    def is_of_the_network(self) -> bool:
        return not self.is_mistake and OF_THE_NETWORK.search(self.error) is not None

    def as_json(self) -> dict[str, Any]:
        """Return the error as `results.json` has it."""
        return {
            "f": self.f,
            "error": self.error,
            "place": self.place,
            "text": self.text,
            "is_mistake": self.is_mistake,
            "count": self.count,
            "without_fault": self.without_fault,
            **({"while_connecting": True} if self.while_connecting else {}),
        }


class ClientErrors(Checker):
    name = "client"
    question = "Did the client understand the answers, or do mistakes of its own hide something?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        errors, found_nothing = _read(history)
        result = self._check_answers(history, options, errors, found_nothing)
        doubt = _doubt_about_stall(history) if any(error.may_be_client_bug for error in errors) else None
        if doubt is None:
            return result
        sentence = doubt if result.verdict == "valid" else result.sentence
        return replace(
            result, verdict="unknown", sentence=sentence, statistics={**result.statistics, "stall_doubt": doubt}
        )

    def _check_answers(
        self, history: Sequence[Event], options: CheckOptions, errors: Sequence[ErrorCount], found_nothing: set[str]
    ) -> CheckResult:
        for error in errors:
            if error.error in UNREAD:
                sentence = (
                    f"{error.place}: {error.error}: {error.message}, in {error.count:,} {error.f} operations: the answer to an "
                    "earlier operation was not read, so that one may not have been done though the client says so. Read every "
                    "answer to its end, hide no timeout, share no connection between objects, and use none again after an error"
                )
                return CheckResult(self.name, "unknown", sentence, statistics={"doubt": sentence})
        mistakes = [error for error in errors if error.is_mistake and error.without_fault]
        if mistakes:
            worst = max(mistakes, key=lambda error: error.without_fault)
            sentence = (
                f"{worst.place}: {worst.error}: {worst.message}, in {worst.without_fault:,} {worst.f} operations while no "
                "fault was active: what they would have shown is unknown. Mend the client; where an answer says nothing, let "
                "it raise an error of its own"
            )
            return CheckResult(self.name, "unknown", sentence)
        for f in sorted({error.f for error in errors if error.of_missing_keys} - found_nothing):
            worst = max((error for error in errors if error.f == f), key=lambda error: error.of_missing_keys)
            sentence = (
                f"`{f}` always fails for a key to which nothing was written yet ({worst.text}), so it would not show a lost "
                "write: let it return what such a key holds, as null (under `http`: `results: {404: null}`)"
            )
            return CheckResult(self.name, "unknown", sentence)
        unasked, elsewhere = _answered_unreachable(history)
        if unasked:
            sentence = (
                f"operations succeeded while no replica could be reached ({unasked:,} of them): the client answers by "
                "itself, as from a cache or after an error that it hides, or doesn't connect to its `host`. Let every method "
                "ask that replica each time"
            )
            return CheckResult(self.name, "unknown", sentence)
        valid = CheckResult(self.name, "valid", "no mistake of the client was seen while no fault was active")
        seen = {event["f"]: event for event in history if event.get("process") == HARNESS and "f" in event}
        notes = [*_describe_ignored(_not_asked(history), elsewhere)]
        if (asked := seen.get(_ASKED)) and (len(asked["replicas"]) > 1 or not notes):
            notes = [
                f"{asked['value']}, so nobody sees if {asked['meant_for']} lacks a value. Unless clients look for the leader "
                "on purpose, let them ask only the `host` that `connect` was given"
            ]
        if repeated := seen.get(_REPEATED):
            notes.append(
                f"{repeated['value']}: if it asks until there is something, nobody sees that a replica is late. Let it ask once"
            )
        if apart := seen.get(_APART):
            notes.append(
                f"{apart['value']}: either the system doesn't copy it, or the client uses another key there, as by "
                '`f"{host}/{key}"`'
            )
            valid.statistics["question"] = "does its key depend on the replica, or on the connection?"
        if shared := seen.get(_SHARED, {}).get("value"):
            notes.append(
                f"{shared}, which still has keys or values of their operations: a read that looks there can hide that the "
                "system has lost something. Let `connect` make it anew, in `self`"
            )
        if overruns := _overruns(history):
            notes.append(
                f"{overruns:,} operations went on long after `timeout`, until they were given up: let every call of the "
                "client's library end by then (it is in seconds), and none wait for another client"
            )
        if refused := _refused(history, options.model):
            doubt = (
                f"{refused.total():,} operations that returned False count as done all the same "
                f"({', '.join(sorted(refused))}): let the client raise an error if the answer says that nothing was done"
            )
            notes.append(doubt)
            valid.statistics["doubt"] = doubt
        if notes:
            valid.statistics["note"] = notes
        return valid


def _doubt_about_stall(history: Sequence[Event]) -> str | None:
    """Return why a stall may be the client's fault; None if there was no stall, or no client bug while recovery was awaited."""
    stall = next((event for event in history if event.get("process") == HARNESS and event.get("f") == STALLED), None)
    if stall is None or stall.get("doubt"):
        return None
    errors = count_errors(_operations_while_recovering(history, stall))
    bugs = [error for error in errors if error.may_be_client_bug]
    if not bugs:
        return None
    count, total = sum(error.count for error in bugs), sum(error.count for error in errors)
    return (
        f"no operation succeeded after everything was healed, but {count:,} of {total:,} ended with an error in the client's "
        f"own code, so the system may have answered them: {bugs[0].text}. Fix the client, then run again"
    )


def _operations_while_recovering(history: Sequence[Event], stall: Event) -> list[Event]:
    """Return the completions of the operations that were sent while the run waited in vain for a success.

    That wait began after the last healing, and `recovery_seconds` before clients sent their last operation.
    """
    operations: list[tuple[int, Event]] = []
    called_at: dict[Any, int] = {}
    healed_at = 0
    for event in history:
        process, time = event.get("process"), int(event.get("time", 0))
        if process == NEMESIS:
            healed_at = time
        elif process == HARNESS:
            if event.get("value") == WORK_OVER or event.get("f") == STALLED:
                break
        elif event.get("type") == "invoke":
            called_at[process] = time
        elif event.get("type") != "ok":
            operations.append((called_at.get(process, time), event))
    limit = _RECOVERY_LIMIT.search(str(stall.get("value")))
    began = max(called_at.values(), default=0) - float(limit[1]) * 1e9 if limit else 0
    return [event for called, event in operations if called >= max(began, healed_at)]


def is_client_bug(error: str) -> bool:
    """Return whether the recorded error of an operation comes from the client's own code."""
    return _parse("", error).may_be_client_bug


def points_at_system(finding: Mapping[str, Any]) -> bool:
    """Return whether a finding, as `results.json` has it, is a typical bug of systems, even of a single replica."""
    return IGNORED_ON_MISSING_KEY in str(finding.get("sentence"))


def requests_sent(most: Mapping[str, int]) -> Event:
    """Return the event that says how many requests clients can have sent to each replica."""
    numbers = ", ".join(f"{count:,} to {replica}" for replica, count in most.items())
    text = f"clients have sent at most so many requests: {numbers}"
    return {"type": "info", "process": HARNESS, "f": _REQUESTS, "value": text, "requests": dict(most)}


def shared_state(names: Sequence[str]) -> Event:
    """Return the event that names what all objects of the client's class share and has remembered operations."""
    text = f"all clients share {' and '.join(names)}"
    return {"type": "info", "process": HARNESS, "f": _SHARED, "value": text, "names": list(names)}


def asked_replicas(f: str, meant_for: str, replicas: Sequence[str]) -> Event:
    """Return the event that says which replicas the operations of one function reach that are meant for a single one."""
    text = f"{f} operations meant for {meant_for} were sent to {', '.join(replicas)}"
    event: Event = {"type": "info", "process": HARNESS, "f": _ASKED, "value": text}
    return {**event, "meant_for": meant_for, "replicas": list(replicas)}


def repeated_reads(f: str, without: int, found: int) -> Event:
    """Return the event that says that a client asks more often if there is nothing: so many requests in place of so many."""
    text = f"a {f} that finds nothing sends {without} requests in place of {found}"
    return {"type": "info", "process": HARNESS, "f": _REPEATED, "value": text}


def found_apart(writer: str, reader: str, seconds: float) -> Event:
    """Return the event that says that what is written through one replica is not found through another one."""
    text = f"what was written through {writer} could not be read through {reader} within {seconds:g} s"
    return {"type": "info", "process": HARNESS, "f": _APART, "value": text}


def question_of_client(
    finding: Mapping[str, Any], has_passed: bool = False, is_http: bool = False, followers: Sequence[str] = ()
) -> str:
    """Return what to ask about a client of the user's own before the system is blamed for a finding, as `results.json` has it;
    empty if the client can't be the cause.

    `has_passed` says whether the client has passed `rashomon check-client`, `is_http` whether it consists of HTTP requests.
    `followers` are the replicas that acknowledged all that is lost, if none of them led then.
    """
    if points_at_system(finding):
        return ""
    anomaly = str(finding.get("anomaly"))
    question = _QUESTION.get(anomaly, _ANY_QUESTION)
    operations = finding.get("operations") or ()
    if any(one.get("f") == TRANSACTION for one in operations):
        return _COMMIT_QUESTION if anomaly == "lost write" else _TRANSACTION_QUESTION
    nothing = _found_nothing(operations)
    if anomaly in ("lost write", "no order") and any(_may_be_refused_cas(one, nothing) for one in operations):
        question = question._replace(first=_CAS_QUESTION)
    refusal = _REFUSAL_IN_HTTP if is_http else _REFUSAL
    if followers:
        verb = "acknowledged all that is lost, but did not lead"
        asked = f"{' and '.join(followers)} {verb}: {refusal}"
    elif not (has_passed or is_http):
        asked = question.first
    else:
        asked = {_REFUSAL: refusal, _AGAIN: "" if is_http else _AGAIN}.get(question.left, question.left)
    if nothing is None:
        return asked
    others = "" if has_passed or is_http else _REMOVED
    return f"can an error answer read as {nothing}{others}? {f'If not: {asked}' if asked else ''}".rstrip()


def _found_nothing(operations: Sequence[Mapping[str, Any]]) -> str | None:
    """Return what the last read of a finding got, as JSON, if it found nothing after something had been acknowledged."""
    reads = [one for one in operations if one.get("f") in _ASKING and one.get("type") == "ok"]
    last = max(reads, key=lambda one: _time(one, "call"), default=None)
    if last is None or last.get("result"):
        return None
    done = [one for one in operations if one.get("f") not in _ASKING and one.get("type") == "ok"]
    is_late = any(_time(one, "return") < _time(last, "call") for one in done)
    return json.dumps(last.get("result")) if is_late else None


def _time(operation: Mapping[str, Any], name: str) -> int:
    """Return when the operation was called or returned; 0 if that isn't known, as in a damaged file."""
    time = operation.get(name)
    return time if isinstance(time, int) else 0


def _may_be_refused_cas(operation: Mapping[str, Any], nothing: str | None) -> bool:
    """Whether the operation is a cas that may have changed nothing: then reads still find its old value."""
    if operation.get("f") != "cas" or operation.get("result") is False:
        return False
    value = operation.get("value")
    return nothing is None or not isinstance(value, list) or json.dumps(value[:1]) == f"[{nothing}]"


def count_errors(history: Iterable[Event]) -> list[ErrorCount]:
    """Return the kinds of errors that operations ended with, the most frequent first."""
    return _read(history)[0]


def _read(history: Iterable[Event]) -> tuple[list[ErrorCount], set[str]]:
    """Return the errors, and the functions that could say of a key that there is nothing."""
    counts: dict[tuple[str, str, str, bool, bool], ErrorCount] = {}
    texts: dict[tuple[str, str], tuple[ErrorCount, str]] = {}
    """The same, and the message, by their whole text: most texts come often."""
    found_nothing: set[str] = set()
    active: set[Any] = set()
    phase = 0
    """Grows by one with each event of a fault."""
    began: dict[Any, int] = {}
    """By process: the phase in which its open operation began."""
    works: set[tuple[Any, Any]] = set()
    """The functions that a replica has carried out since the last event of a fault."""
    written: set[str] = set()
    for event in history:
        process, kind, f = event.get("process"), event.get("type"), event.get("f")
        if process == NEMESIS:
            phase += 1
            works.clear()
            if kind == "invoke":
                active.add(event.get("number"))
            elif f == "heal" or kind == "fail":
                active.discard(event.get("number"))
        elif process == HARNESS:
            continue
        elif kind == "invoke":
            began[process] = phase
            if f not in _ASKING:
                written.add(str(event.get("key")))
        else:
            is_calm = not active and began.get(process) == phase
            is_missing = f in _ASKING and str(event.get("key")) not in written
            if kind == "ok":
                if is_calm:
                    works.add((f, event.get("replica")))
                if is_missing:
                    found_nothing.add(str(f))
                continue
            text = str(event.get("error"))
            if (str(f), text) not in texts:
                new = _parse(str(f), text)
                group = new.f, new.error, new.place, new.is_mistake, new.while_connecting
                texts[str(f), text] = counts.setdefault(group, new), new.message
            error, message = texts[str(f), text]
            error.count += 1
            error.messages[message] += 1
            if is_calm and (phase == 0 or (f, event.get("replica")) in works):
                error.without_fault += 1
                error.of_missing_keys += is_missing and not error.is_of_the_network
    for error in counts.values():
        error.message = error.messages.most_common(1)[0][0]
    return sorted(counts.values(), key=lambda error: -error.count), found_nothing


class _Outage(NamedTuple):
    """A time in which no client could reach a replica: it was down, or cut off from them. Nanoseconds."""

    began: int
    ended: int
    replica: str


def _outages(history: Sequence[Event]) -> list[_Outage]:
    """Return the outages that were measured, by their beginning. They end before the healing does."""
    found = []
    for injection in find_injections(event for event in history if event.get("process") == NEMESIS):
        if injection.applied_at is None or injection.healing_at is None:
            continue
        for row in injection.measurements:
            link = str(row.get("link"))
            is_cut = injection.fault == "partition" and row.get("expected") in ("timeout", "refused")
            if row.get("as_expected") is not True:
                continue
            if row.get("state") == "down":
                found.append(_Outage(injection.applied_at, injection.healing_at, str(row.get("replica"))))
            elif is_cut and link.startswith(f"{CLIENT}->"):
                found.append(_Outage(injection.applied_at, injection.healing_at, link.partition("->")[2]))
    return sorted(found)


def _answered_unreachable(history: Sequence[Event]) -> tuple[int, Counter[str]]:
    """Return how many operations were called and succeeded while no replica could be reached; and by replica, how many others
    while theirs could not."""
    waiting = _outages(history)[::-1]
    if not waiting:
        return 0, Counter()
    # Only these events name all replicas: clients may never have been sent to some.
    known = [event["replicas"] for event in history if event.get("f") in (PROGRESS, STALLED) and event.get("replicas")]
    replicas = set(known[0]) if known else None
    unasked, elsewhere = 0, Counter[str]()
    active: list[_Outage] = []
    called: dict[Any, int] = {}
    for event in history:
        process, kind, time = event.get("process"), event.get("type"), event.get("time", 0)
        if process in (NEMESIS, HARNESS):
            continue
        if kind == "invoke":
            called[process] = time
            continue
        while waiting and waiting[-1].began < time:
            active.append(waiting.pop())
        active = [outage for outage in active if outage.ended > time]
        if kind == "ok" and active:
            unreachable = {outage.replica for outage in active if outage.began < called.get(process, 0)}
            if unreachable == replicas:
                unasked += 1
            elif event.get("replica") in unreachable:
                elsewhere[str(event["replica"])] += 1
    return unasked, elsewhere


def _refused(history: Iterable[Event], model: Model | None) -> Counter[str]:
    """Return how many operations returned False, by function, unless all of a function did."""
    functions = _NEVER_REFUSED - {"write"} if model is not None and model.name == "write-once" else _NEVER_REFUSED
    refused, done = Counter[str](), set[str]()
    for event in history:
        if event.get("type") == "ok" and (f := event.get("f")) in functions:
            if event.get("result") is False:
                refused[f] += 1
            else:
                done.add(f)
    return Counter({f: refused[f] for f in refused.keys() & done})


def _not_asked(history: Iterable[Event]) -> Counter[str]:
    """Return how many operations succeeded without a request to their replica, by replica, where most did so."""
    succeeded, requests = Counter[str](), dict[str, int]()
    for event in history:
        if event.get("process") == HARNESS:
            requests = event.get(_REQUESTS, requests)
        elif event.get("type") == "ok":
            succeeded[str(event.get("replica"))] += 1
    ignored = {name: succeeded[name] - sent for name, sent in requests.items()}
    return Counter({name: count for name, count in ignored.items() if count > requests[name] * (_MOST_PER_REQUEST - 1)})


def _describe_ignored(not_asked: Counter[str], unreachable: Counter[str]) -> Iterator[str]:
    """Yield a sentence for the replicas whose operations succeeded without them. Each is in one sentence only."""
    unreachable = Counter({name: count for name, count in unreachable.items() if name not in not_asked})
    for ignored, when in (
        (not_asked, "without a request there"),
        (unreachable, "while it could not be reached"),
    ):
        if ignored:
            names = ", ".join(sorted(ignored))
            yield (
                f"at least {ignored.total():,} operations meant for {names} succeeded {when}: another replica has answered, or "
                f"the client itself, so the answers of {names} are hardly tested. Unless clients follow the leader on purpose, "
                "let `connect` use its `host`"
            )


def _overruns(history: Iterable[Event]) -> int:
    """Return how many operations the harness has given up, unless the client itself has ended as many that took as long.

    Connecting doesn't count: it may have several steps, each with the whole time.
    """
    called: dict[Any, int] = {}
    given_up, ended = list[int](), list[int]()
    for event in history:
        process, kind, error = event.get("process"), event.get("type"), str(event.get("error"))
        if process in (NEMESIS, HARNESS):
            continue
        if kind == "invoke":
            called[process] = event.get("time", 0)
        elif kind == "info" and not error.startswith("cannot connect"):
            (given_up if OVERRUN in error else ended).append(event.get("time", 0) - called[process])
    shortest = min(given_up, default=0)
    kept = sum(duration > shortest / 2 for duration in ended)
    return len(given_up) if len(given_up) > max(_MOST_OVERRUNS, kept) else 0


def _parse(f: str, text: str) -> ErrorCount:
    while_connecting = False
    while prefix := _CANNOT_CONNECT.match(text):
        text, while_connecting = text[prefix.end() :], True
    found = _ERROR.fullmatch(text)
    if found is None:
        return ErrorCount(f, _shorten(text), "", False, "", while_connecting)
    name, mistake, place, message = found.groups()
    if not place and (status := re.match(r"(status \d{3})(?:: )?(.*)", message or "", re.DOTALL)):
        name, message = status.groups()  # of operations under `http`, whose errors have all the same class
    return ErrorCount(f, name, place or "", mistake is not None, _shorten(message or ""), while_connecting)


def _shorten(text: str) -> str:
    text = " ".join(text.split())
    return text if len(text) <= _MOST_CHARACTERS else f"{text[:_MOST_CHARACTERS]}..."
