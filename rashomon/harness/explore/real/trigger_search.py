"""Proposes runs that inject a fault at a log line or a file change which an earlier run has seen."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from rashomon.harness.explore.real.pattern_search import has_only_stale_reads
from rashomon.harness.explore.real.plan import Plan
from rashomon.harness.explore.real.playbook import REACTIONS
from rashomon.harness.explore.real.point_search import PointSearch
from rashomon.harness.explore.real.state import Purpose, SavedTrigger, SearchState
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.explore.real.trigger_events import has_room_for

_MIN_SIGHTINGS = 2  # an event that was seen only once may contain a random name, and never occur again


@dataclass
class TriggerSearch:
    """The `TargetedSearch` for trigger events. It uses file changes only in a system without crash points."""

    plans: Sequence[Plan]
    state: SearchState
    points: PointSearch
    purposes: tuple[Purpose, ...] = ("moment",)

    def trials(self) -> Iterator[Trial]:
        """Yield runs that inject a fault at a learned trigger event, in order of priority.

        File events and log events take turns, because a system has about ten times as many kinds of log lines as of
        file changes.
        """
        events = self.state.moments
        tried = {kind: sum(event.tried for event in events if kind in event.trigger) for kind in REACTIONS}

        def order(number: int) -> tuple[int, int, bool, int]:
            event = events[number]
            # Replaced files come first, because replacing a file usually marks a state transition with several steps.
            return tried[_event_kind(event)], event.tried, event.trigger.get("is") != "replaced", event.count

        with_points = {number for number in range(len(self.plans)) if self.points.has_points(number)}
        for number in sorted(range(len(events)), key=order):
            event = events[number]
            if _event_kind(event) == "file" and event.subject in with_points:
                continue
            may_occur = event.keeps_faults or _event_kind(event) == "file"  # without faults few lines are logged
            reactions = REACTIONS[_event_kind(event)] if may_occur and event.count >= _MIN_SIGHTINGS else ()
            for index in range(event.next_reaction, len(reactions)):
                plan = self.plans[event.subject]
                if choice := plan.with_triggered_fault(
                    event.trigger, reactions[index], event.seen_in, event.keeps_faults
                ):
                    yield Trial("moment", event.subject, choice, number=number, reaction=index)

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        event = self.state.moments[trial.number]
        event.tried += 1
        event.next_reaction = trial.reaction + 1
        self._skip_events_that_need_peers(trial, outcome)

    def learn(self, trial: Trial, outcome: RunOutcome) -> None:
        """Add the events that the run of a fault pattern has seen."""
        if self.plans[trial.subject].subject.explore.triggers == {} or trial.choice.is_value_test:
            return
        known = {tuple(event.trigger.items()): event for event in self.state.moments if event.subject == trial.subject}
        keeps = outcome.verdict != "violation" or has_only_stale_reads(trial, outcome)
        for key, count in outcome.trigger_events.items():
            if key in known:
                known[key].count += count
                if keeps and not known[key].keeps_faults:
                    known[key].seen_in, known[key].keeps_faults = trial.choice, True
            elif has_room_for(key, known):
                known[key] = SavedTrigger(
                    subject=trial.subject, trigger=dict(key), count=count, seen_in=trial.choice, keeps_faults=keeps
                )
                self.state.moments.append(known[key])

    def _skip_events_that_need_peers(self, trial: Trial, outcome: RunOutcome) -> None:
        """Skip single-replica runs for trigger events that seem to require several replicas.

        This applies after a single-replica run in which the awaited event never occurred. Other events of the same kind
        are skipped if they were learned from the same run as the awaited event, and did not occur either.
        """
        awaited = self.state.moments[trial.number]
        if not REACTIONS[_event_kind(awaited)][trial.reaction].is_alone or not outcome.trigger_events:
            return
        absent = [event for event in self.state.moments if tuple(event.trigger.items()) not in outcome.trigger_events]
        for event in absent if awaited in absent else ():
            if event.seen_in == awaited.seen_in and _event_kind(event) == _event_kind(awaited):
                event.next_reaction = max(event.next_reaction, trial.reaction + 1)


def _event_kind(event: SavedTrigger) -> str:
    return "file" if "file" in event.trigger else "log"
