"""Summarizes the evidence behind the verdict `valid`, so that readers know how much the run proves:

    4,147 ok operations (1,203 during faults); 9 faults took effect (7 kill, 2 pause); not tested: network faults, leader faults

A category is listed as not tested only if the history shows that for certain. `caveats` lists outages that weaken the
verdict:

    no operation succeeded during 1 of 9 faults, until healing began: kill #6 (13.7 to 15.2 s)
    no operation succeeded for 15.2 s (5.2 to 20.4 s)
    no operation succeeded during 1 of 9 faults (kill #6), and once for 15.2 s (5.2 to 20.4 s)
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence

from rashomon.faults.traits import NETWORK_CATEGORIES
from rashomon.harness.checkers.run.availability import measure
from rashomon.harness.checkers.run.fault_evidence import describe_failed_healings
from rashomon.harness.diagnosis.count_table import count_during_faults
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.history.events import Event
from rashomon.harness.history.faults import RecordedInjection, find_injections
from rashomon.harness.text import counted, list_first

_SHORT_FAULT_SECONDS = 1.0
"""A fault shorter than this is not reported as an outage, because no operation may have had time to succeed."""
_LONG_OUTAGE_SECONDS = 5.0
_MAX_LISTED = 3
NETWORK, CRASH, LEADER = "network faults", "crashes", "leader faults"


def summarize_evidence(
    successes: Sequence[int],
    events: Sequence[Event],
    leader_role: str | None,
    also_tested: Collection[str] = (),
    *,
    unsent: Sequence[str] = (),
) -> str:
    """Return one sentence that says how many operations succeeded, which faults took effect, and what was not tested.

    `successes` are the times at which operations succeeded. `events` are the events of the nemesis and the harness.
    `leader_role` is the system's name for its leader role, or None. `also_tested` lists the categories (`NETWORK`,
    `CRASH`, `LEADER`) that the run exercised without an injection. `unsent` names the described operations that the
    run never sent.
    """
    injections = find_injections(events)
    total = counted(len(successes), "ok operation")
    if not injections:
        return _with_untested(f"{total}; no fault was injected", unsent)
    verified = [injection for injection in injections if injection.proof == "verified"]
    during = count_during_faults(successes, injections)
    counts = Counter(injection.fault for injection in verified)
    kinds = ", ".join(f"{count} {fault}" for fault, count in counts.most_common())
    number = counted(len(verified), "fault")
    effective = f"{number} took effect ({kinds})" if kinds else "no fault had a measurable effect"
    possible = [injection for injection in injections if not injection.had_no_effect]
    untested = [category for category in _untested_categories(possible, leader_role) if category not in also_tested]
    sentence = f"{total} ({during:,} during faults); {effective}"
    return _with_untested(sentence, [*untested, *unsent])


def _with_untested(sentence: str, untested: Sequence[str]) -> str:
    return f"{sentence}; not tested: {', '.join(untested)}" if untested else sentence


def caveats(history: Sequence[Event]) -> list[str]:
    """Return warnings about long outages and failed healings, which make a verdict weaker than the run's size suggests."""
    injections = find_injections(history)
    return list(filter(None, [_describe_outages(history, injections), describe_failed_healings(injections)]))


def _describe_outages(history: Sequence[Event], injections: Sequence[RecordedInjection]) -> str:
    if not (measured := measure(history)):
        return ""
    longest = ""
    if (measured["longest_unavailable_seconds"] or 0) >= _LONG_OUTAGE_SECONDS:
        begin, end = measured["longest_unavailable_window"]
        longest = f"for {end - begin:.1f} s ({begin:.1f} to {end:.1f} s)"
    verified = {injection.number for injection in injections if injection.proof == "verified"}
    faults = [fault for fault in measured["progress"] if fault["number"] in verified]
    period_by_title = {
        f"{fault['fault']} #{fault['number']}": f"{fault['from']:.1f} to {fault['to']:.1f} s"
        for fault in faults
        if not fault["succeeded"] and fault["busy_seconds"] >= _SHORT_FAULT_SECONDS
    }
    if not period_by_title:
        return longest and f"no operation succeeded {longest}"
    opening = f"no operation succeeded during {len(period_by_title)} of {counted(len(faults), 'fault')}"
    if longest:
        return f"{opening} ({list_first(list(period_by_title), _MAX_LISTED)}), and once {longest}"
    outages = [f"{title} ({period})" for title, period in period_by_title.items()]
    return f"{opening}, until healing began: {list_first(outages, _MAX_LISTED)}"


def _untested_categories(injections: Sequence[RecordedInjection], leader_role: str | None) -> Iterator[str]:
    categories = {recorded_fault_traits(injection.fault).category for injection in injections}
    if None not in categories:  # a fault without a category could belong to any category
        if categories.isdisjoint(NETWORK_CATEGORIES):
            yield NETWORK
        if "crash" not in categories:
            yield CRASH
    if leader_role is not None and all(injection.spared(leader_role) for injection in injections):
        yield LEADER
