"""Explains the crash of a replica that could not start again after a fault had stopped it."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import pairwise
from pathlib import PurePosixPath
from typing import NamedTuple

from rashomon.checking.checkers.result import CheckResult, Finding, MessageExplanation, ReplicaExit
from rashomon.checking.history.events import Event
from rashomon.checking.history.faults import RecordedInjection, describe_undoing
from rashomon.checking.history.operation_errors import OperationError
from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.common.text import counted, list_names
from rashomon.faults.processes import STILL_STARTING
from rashomon.harness.diagnosis.explanation.path_cause import FAILED_START, PLACE_MARK
from rashomon.harness.diagnosis.facts import map_findings
from rashomon.harness.systems.death import quoted_error
from rashomon.harness.systems.log_text import readable

_MAX_LISTED = 3
_MIN_MESSAGE_WORDS = 2
_MAX_WORDS_OF_TYPE = 3  # as in `java io EOFException`
_SOURCE_FILE = re.compile(r"(\w+\.(?:rs|c|cc|cpp)):\d")
_MAX_ERROR_WORDS = 20
_VARIABLE_PARTS = re.compile(
    r"""
    (?<!\w)b?'[^']*' | "[^"\s]*" | \{.*          # quoted values and records
    | ^(Caused\ by:|Exception\ in\ thread)       # the place of the error in a stack trace
    | \[[^]\s"]*\]                               # threads and levels
    | [\w.-]*[\d/][\w./-]*                       # numbers, IDs and paths
    | \b(Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec|AM|PM)\b
    """,
    re.VERBOSE,
)


def explain_failed_starts(
    checks: Sequence[CheckResult], faults: Sequence[RecordedInjection], history: Iterable[Event] = ()
) -> list[CheckResult]:
    """Return the checks with a cause for each crash that kept a fault from restarting its replica."""
    failed = [fault for fault in faults if fault.healing == "failed" and _only_stops(fault)]

    def explained(finding: Finding) -> Finding:
        if (crash := finding.replica_exit) is None:
            return finding
        crashed_at = finding.prefix_end or 0
        candidates = (
            fault for fault in failed if crash.replica in fault.targets and crashed_at >= (fault.healing_at or 0)
        )
        restart = next((fault for fault in candidates if _has_same_error(fault, crash)), None)
        restart = restart or _unfinished_restart(crash.replica, crashed_at, faults, history)
        if restart is None:
            return finding
        return replace(finding, explanation=_explain(crash.replica, restart, crash.error, faults, history))

    # Another fault, such as a full disk or a wrong clock, may have kept the replica from starting.
    if not all(_only_stops(fault) or recorded_fault_traits(fault.fault).category == "link" for fault in faults):
        return list(checks)
    return map_findings(explained, checks)


class RootError(NamedTuple):
    error: str
    """The words of the error that are the same in every run."""
    files: list[str]
    """The names of the files that the error names, and in which the replica had lost unsynced bytes or an entry."""


def root_of_failed_start(finding: Finding, faults: Sequence[RecordedInjection]) -> RootError | None:
    """Return the facts of a finding that `explain_failed_starts` has explained, or None for any other finding."""
    crash = finding.replica_exit
    explanation = finding.explanation
    if not (crash and explanation and explanation.cause_kind.startswith(FAILED_START)):
        return None
    words, *places = explanation.cause_kind.removeprefix(FAILED_START).split(PLACE_MARK)
    stops = [fault for fault in faults if crash.replica in fault.targets and fault.began <= (finding.prefix_end or 0)]
    lost = [name for fault in stops for name, _ in _lost_files(crash.replica, fault)]
    lost += [name for fault in stops for name in fault.undone_entries(crash.replica)]
    has_message = len(words.split()) > _MAX_WORDS_OF_TYPE and len(places) < 2  # see `_cause_kind`
    error = words if has_message else " in ".join([words, *places[:1]])
    return RootError(error, sorted({PurePosixPath(name).name for name in lost if _names(crash.error, name)}))


def _unfinished_restart(
    replica: str, crashed_at: int, faults: Sequence[RecordedInjection], history: Iterable[Event]
) -> RecordedInjection | None:
    """Return the last fault before a crash, if its replica was still starting and has refused every connection since."""
    last = next((fault for fault in reversed(faults) if replica in fault.targets and fault.began < crashed_at), None)
    if last is None:
        return None
    is_down = last.healing == "ineffective" and _only_stops(last)
    if not (is_down or last.healing_detail == STILL_STARTING):
        return None
    restarted_at = last.ended or 0
    errors = [
        str(event.get("error") or "")
        for event in history
        if event.get("replica") == replica and event["type"] != "invoke" and isinstance(event["process"], int)
        if restarted_at < event["time"] < crashed_at
    ]
    states = [row.get("state") for row in last.healing_measurements if row.get("replica") == replica]
    is_known = errors or (is_down and "down" in states)
    return last if is_known and all(OperationError.parse(error).while_connecting for error in errors) else None


def _has_same_error(fault: RecordedInjection, crash: ReplicaExit) -> bool:
    """Ignore times and the numbers of replicas. A fault records only the last attempt to start one of its replicas."""
    attempt = ReplicaExit.parse(crash.replica, fault.healing_detail)
    attempted, crashed = (re.sub(r"\d", "", known.status + known.error) for known in (attempt, crash))
    return bool(attempted and attempted in crashed) or "" != _cause_kind(crash.error) == _cause_kind(attempt.error)


def _only_stops(fault: RecordedInjection) -> bool:
    return recorded_fault_traits(fault.fault).kills_target or fault.is_plain_restart


def _lost_files(replica: str, fault: RecordedInjection) -> list[tuple[str, int]]:
    """Return the files in which a replica lost unsynced bytes, with their number. Logs of messages are left out."""
    logs = fault.message_logs(replica)
    rows = ((row.get("file"), row.get("lost_bytes")) for row in fault.measurements if row.get("replica") == replica)
    return [
        (name, count)
        for name, count in rows
        if isinstance(name, str) and type(count) is int and count and name not in logs
    ]


def _names(error: str, file: str) -> bool:
    """Return whether an error names a file. A name that is an ordinary word, such as `log`, must look like a path there."""
    name = PurePosixPath(file).name
    escaped = re.escape(name)
    if name.isalpha() or name.isdigit():
        return bool(
            re.search(rf"""(?:[/'"`]|\bfile ){escaped}(?![\w/-]|\.\w)|(?<![\w.-]){escaped}(?::| file\b)""", error)
        )
    return bool(re.search(rf"(?<![\w.-]){escaped}(?![\w/-]|\.\w)", error))


def _survived_kills(replica: str, faults: Sequence[RecordedInjection]) -> list[RecordedInjection]:
    """Return the kills after which a replica has started. Without one, any kill may be fatal, as with a stale lock file."""
    kills = (fault for fault in faults if recorded_fault_traits(fault.fault).kills_target and replica in fault.targets)
    return [
        kill
        for kill, later in pairwise(kills)
        if kill.healing == "verified" and not (later.held and later.held.is_recovering)
    ]


def _explain(
    replica: str, fault: RecordedInjection, error: str, faults: Sequence[RecordedInjection], history: Iterable[Event]
) -> MessageExplanation:
    facts = [fault.held.describe_as_last()] if fault.held else []
    event = "a crash" if fault.held else fault.title
    cause = f"{replica} could not start again after {event}{' with a power loss' if fault.is_power_loss else ''}"
    survived = _survived_kills(replica, faults)
    effect = ""
    if any(_names(error, name) for name in fault.partial_files(replica)):
        effect = "left a file partly written"
    elif entries := [entry for name, entry in fault.undone_entries(replica).items() if _names(error, name)]:
        effect = describe_undoing(entries[0])
    elif lost := _lost_files(replica, fault):
        named = [(name, count) for name, count in lost if _names(error, name)]
        amounts = [f"{count:,} bytes of {name}" for name, count in named or lost]
        loss = f"{replica} lost {', '.join(amounts[:_MAX_LISTED])} that were not synced"
        if more := len(amounts[_MAX_LISTED:]):
            loss += f", and unsynced bytes of {counted(more, 'more file')}"
        if early := [name for name, _ in named or lost if name in fault.setup_files(replica)]:
            loss += (
                f". {list_names(early)} {'date' if early[1:] else 'dates'} from before the first request, so this takes a "
                "power loss soon after the set-up"
            )
        if named and not any(_names(error, name) for kill in survived for name, _ in _lost_files(replica, kill)):
            effect = "discarded its unsynced writes"
        facts = [" ".join([*facts, f"{loss}."])]  # several facts would replace the replica's own error
    if effect and survived:
        cause = f"{replica} could not start after a power loss had {effect}"
    kind = _cause_kind(error)
    failed = _exited_before_serving(kind, fault.healing_at or 0, history)
    if kind and (others := [name for name in fault.targets if name in failed and name != replica]):
        cause += f", and {list_names(others)} failed with the same error"
    return MessageExplanation("", [], [], cause, facts, cause_kind=kind, cause_replicas=[replica])


def _exited_before_serving(kind: str, since: int, history: Iterable[Event]) -> set[str]:
    """Return the replicas that exited with this kind of error after `since`, without having served a client."""
    serving: set[str | None] = set()
    failed: set[str] = set()
    for event in history:
        if event["time"] < since:
            continue
        if event.get("type") == "ok":
            serving.add(event.get("replica"))
        elif event.get("f") == "died" and _cause_kind(ReplicaExit.parse("", str(event["value"])).error) == kind:
            failed.update(set(event.get("replicas", ())) - serving)
    return failed


def _cause_kind(error: str) -> str:
    """Return the words and the place of the replica's error, which are the same on every replica and in every run."""
    line, callers = quoted_error(error)
    constant = _VARIABLE_PARTS.sub(" ", readable(line))
    words = re.findall(r"\w+", constant)[:_MAX_ERROR_WORDS]
    if not words:
        return ""
    # Outer callers can depend on the number of replicas, but an exception without a message says too little by itself.
    has_message = len(re.findall(r"\w[\w.]*", constant)) >= _MIN_MESSAGE_WORDS
    places = [*_SOURCE_FILE.findall(line), *callers[: 1 if has_message else 2]]
    return PLACE_MARK.join([f"{FAILED_START}{' '.join(words)}", *places])
