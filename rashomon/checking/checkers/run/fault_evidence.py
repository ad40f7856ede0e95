"""The `faults` checker, which verifies that the faults took effect. A run whose faults had no effect proves nothing.

The verdict is `valid` if a measurement verified at least one injection, or if no faults were configured, but
`unknown` in the cases that `FaultsChecker` lists. The statistics look like this::

    {"injections": [{"number": 3, "fault": "kill", "targets": ["n1"], "roles": {"n1": "leader"}, "description": "...",
                     "proof": "verified", "detail": "...", "packets": "38 packets lost (n1->n2 38)",
                     "healing": "verified", "healing_detail": "...", "at": 11.05, "healed_at": 14.1}],
     "verified": 7, "ineffective": 0, "unverified": 1, "failed": 0, "unfinished": 0, "healing_failed": 0,
     "by_fault": {"kill": {"injected": 3, "verified": 3}},
     "roles_hit": {"leader": 2, "follower": 5}}

`roles_hit` counts the replicas that verified injections affected, by the role that each replica had at the time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from typing import Any

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.result import CheckResult, Verdict
from rashomon.checking.checkers.run.conditions import TEST_SOUND
from rashomon.checking.history.events import HARNESS, Event, harness_event, non_client_events
from rashomon.checking.history.faults import Proof, RecordedInjection, find_injections
from rashomon.common.text import list_first

UNTRACKED_FILES = "untracked_files"
"""The statistic that lists the data files which a power loss could not roll back, if only they make the verdict `unknown`."""
PARTLY_TESTED = "is_partly_tested"
"""The statistic that is true if only a kind of fault or a maintenance task that never worked makes the verdict `unknown`."""
_BYPASSED = "bypassed_faults"
_MAX_LISTED = 3
_PROOFS: tuple[Proof, ...] = ("verified", "ineffective", "unverified", "failed", "unfinished")


class FaultsChecker(Checker):
    """Checks that the injected faults had a measurable effect, and reports which replicas they hit and whether they
    were healed.

    The verdict is `unknown` if faults were configured but none could be verified, because such a run proves nothing.
    It is also `unknown` if a kind of fault or a maintenance task never worked, and failed at least once without
    another fault being in effect throughout, if traffic between replicas bypassed the faults on their links, or if a
    power loss could not roll back a file that may have data.
    """

    name = "faults"
    question = "Did the faults take effect, on which replicas, and were they healed?"

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        history = non_client_events(history)
        injections = find_injections(history)
        verdict, sentence = _verdict(injections, options.faults_expected)
        if not injections and (missed := [str(event["value"]) for event in history if event.get("never_triggered")]):
            verdict, sentence = "unknown", f"no fault took effect: {'; '.join(missed)}"
        elif unreached := [str(event["value"]) for event in history if event.get("is_essential")]:
            verdict, sentence = "unknown", unreached[0]
        statistics = _statistics(injections)
        if verdict == "valid" and (files := untracked_files(injections)):
            statistics[UNTRACKED_FILES] = files
            verdict = "unknown"
            sentence = (
                f"the power loss could not roll back {list_first(files, _MAX_LISTED)}, so a write that was never synced "
                "would go unnoticed: keep the data in the replica's directory, or in a separate volume, without "
                "direct I/O or memory mappings, or test kills without `power`"
            )
        bypass = next((str(event["value"]) for event in history if event.get(_BYPASSED)), "")
        problem = bypass or _ineffective_fault(injections) or _failing_task(history, injections)
        if verdict == "valid" and problem:
            statistics[PARTLY_TESTED] = True
            verdict, sentence = "unknown", problem
        sentence = bypass or sentence
        if failure := describe_failed_healings(injections):
            sentence += f"; {failure}"
        unmet = None if verdict == "valid" else TEST_SOUND
        return CheckResult(self.name, verdict, sentence, statistics=statistics, unmet=unmet)


def _ineffective_fault(injections: Sequence[RecordedInjection]) -> str:
    """Describe a kind of fault that never took effect, although no other fault masked one of its attempts."""
    effective = {injection.fault for injection in injections if injection.had_effect or injection.proof == "unverified"}
    for attempt in injections:
        is_miss = attempt.proof in ("ineffective", "failed") and attempt.fault not in effective
        ended = attempt.began if attempt.proof == "failed" else attempt.healing_at or attempt.began
        if is_miss and not _is_masked(attempt.began, ended, injections):
            return (
                f"{attempt.fault} never took effect, and no other fault explains that ({attempt.title}: "
                f"{attempt.detail}): correct its options, make the run longer, or remove it"
            )
    return ""


def _failing_task(history: Sequence[Event], injections: Sequence[RecordedInjection]) -> str:
    """Describe a maintenance task that never succeeded, although one of its attempts failed while no fault was in effect."""
    attempts = [event for event in history if event.get("process") == HARNESS and "succeeded" in event]
    successful = {attempt["task"] for attempt in attempts if attempt["succeeded"]}
    for attempt in attempts:
        # A crash point in the task itself is reached only after the attempt has begun.
        if attempt["task"] not in successful and not _is_masked(attempt["time"], attempt["time"], injections):
            return (
                f"a maintenance task never succeeded, and no fault explains that ({attempt['value']}): correct the "
                "task, make the run longer, or leave the task out of `maintenance`"
            )
    return ""


def _is_masked(began: int, ended: int, injections: Sequence[RecordedInjection]) -> bool:
    """Return whether a fault was in effect throughout a period. A replica that a disk fault has ended may stay down."""
    return any(
        fault.begun_at <= began and (fault.exited or ended <= fault.ended_or_never)
        for fault in injections
        if fault.may_have_had_effect
    )


def untracked_files(injections: Sequence[RecordedInjection]) -> list[str]:
    """Return the files that may have data, and that a power loss could not roll back."""
    reaches = (fault.power_reach for fault in injections if fault.power_reach and fault.proof == "verified")
    return list(dict.fromkeys(file for reach in reaches if reach.outcome == "untracked" for file in reach.files))


def never_triggered(sentence: str) -> Event:
    """Return an event that records that a fault was never injected because its trigger event did not occur."""
    return harness_event("note", sentence, never_triggered=True)


def bypassed_faults(sentence: str) -> Event:
    """Return an event that records that traffic between replicas took a way on which their faults could not reach it."""
    return {**harness_event("note", sentence), _BYPASSED: True}


def describe_failed_healings(injections: Sequence[RecordedInjection]) -> str:
    """Describe the faults that could not be healed, as in `healing kill #2 failed (and 1 more): ...`. Empty if all were
    healed.
    """
    unhealed = list(filter(_is_unhealed, injections))
    if not unhealed:
        return ""
    first = unhealed[0]
    more = f" (and {len(unhealed) - 1} more)" if len(unhealed) > 1 else ""
    rows = [row for row in first.healing_measurements if row.get("as_expected") is False]
    if not rows or not all({"replica", "state", "answers"} <= row.keys() for row in rows):
        return f"healing {first.title} failed{more}: {first.healing_detail or 'it was still in effect'}"
    states = ", ".join(
        f"{row['replica']} was {'running but did not respond' if row['state'] == 'up' else row['state']}"
        for row in rows
    )
    active = [other.title for other in injections if _outlasts_healing(other, first)]
    if active and all(row["state"] == "up" for row in rows):  # a replica may wait for its peers before it listens
        return f"healing {first.title} was not confirmed{more}: {states}, during {' and '.join(active)}"
    return f"healing {first.title} failed{more}: {states}; see the logs"


def _outlasts_healing(other: RecordedInjection, healed: RecordedInjection) -> bool:
    if other.applied_at is None or healed.ended is None:
        return False
    return other.applied_at < healed.ended < other.ended_or_never


def _verdict(injections: Sequence[RecordedInjection], faults_expected: bool) -> tuple[Verdict, str]:
    if not injections:
        if faults_expected:
            return (
                "unknown",
                "no fault took effect: faults were configured but none was injected; make the run longer",
            )
        return "valid", "no faults were configured"
    counts = Counter(injection.proof for injection in injections)
    verified = counts["verified"]
    if not verified:
        first = next((injection for injection in injections if injection.detail), injections[0])
        reason = f" ({first.title}: {first.detail})" if first.detail else ""
        if counts["failed"] == len(injections):  # a failed injection may still have had a part of its effect
            return "unknown", f"no fault was fully injected{reason}"
        if any(injection.had_effect for injection in injections):
            return "unknown", f"no fault had its intended effect{reason}"
        return "unknown", f"no fault took effect: none of the {len(injections)} injections could be verified{reason}"
    if verified == len(injections):
        return "valid", "the fault is verified" if verified == 1 else f"all {verified} faults are verified"
    others = ", ".join(f"{counts[proof]} {proof}" for proof in _PROOFS[1:] if counts[proof])
    return "valid", f"{verified} of {len(injections)} faults are verified ({others})"


def _is_unhealed(injection: RecordedInjection) -> bool:
    return injection.healing in ("failed", "ineffective")


def _statistics(injections: Sequence[RecordedInjection]) -> dict[str, Any]:
    proofs: Counter[Proof] = Counter(injection.proof for injection in injections)
    by_fault: dict[str, dict[str, int]] = {}
    roles: Counter[str] = Counter()
    for injection in injections:
        counts = by_fault.setdefault(injection.fault, {"injected": 0, "verified": 0})
        counts["injected"] += 1
        if injection.proof == "verified":
            counts["verified"] += 1
            roles.update(injection.roles.values())
    return {
        "injections": [_entry(injection) for injection in injections],
        **{str(proof): proofs[proof] for proof in _PROOFS},
        "healing_failed": sum(map(_is_unhealed, injections)),
        "by_fault": by_fault,
        "roles_hit": dict(roles),
    }


def _entry(injection: RecordedInjection) -> dict[str, Any]:
    return {
        "number": injection.number,
        "fault": injection.fault,
        "targets": injection.targets,
        "roles": injection.roles,
        "description": injection.description,
        "proof": injection.proof,
        "detail": injection.detail,
        "packets": injection.packets_sentence,
        "healing": injection.healing,
        "healing_detail": injection.healing_detail,
        "at": None if injection.applied_at is None else round(injection.applied_at / 1e9, 3),
        "healed_at": None if injection.healed_at is None else round(injection.healed_at / 1e9, 3),
    }
