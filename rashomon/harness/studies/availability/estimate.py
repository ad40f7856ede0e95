"""Adds the outages of simulated episodes up to the share of all time without an answer.

The episodes were drawn with too many overlaps. So each span has a weight: how likely its episode is up to there, divided by
how likely it was drawn (importance sampling). With other weights the same episodes also tell what another MTTF or MTTR gives.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from rashomon.harness.spec import Named
from rashomon.harness.studies.availability.failures import Episode, Failures
from rashomon.harness.studies.availability.outages import (
    CAUSES,
    AvailabilityVariant,
    Lost,
    Measured,
    machine_for,
    measure,
)
from rashomon.harness.studies.protocols import check_protocol
from rashomon.node.protocols import PROTOCOLS, protocol_traits

YEAR_SECONDS = 365 * 86_400


@dataclass(frozen=True)
class Estimate:
    """The availability of a variant. Nines are None if no outage was seen."""

    title: str
    nines: float | None
    seconds_a_year: Lost
    error: float
    """The standard error of the sum of these seconds, as a share of it."""
    nines_with_half_mttr: float | None
    nines_with_double_mttf: float | None

    @property
    def total_seconds(self) -> float:
        return sum(self.seconds_a_year.values())


class PeriodComparison(NamedTuple):
    """The seconds without an answer in one period."""

    title: str
    added_up_seconds: float
    whole_seconds: float
    """With every second of the period simulated."""

    @property
    def difference(self) -> float:
        """As a share of `whole_seconds`, or of one second if that is more: single writes are no measure."""
        return (self.added_up_seconds - self.whole_seconds) / max(self.whole_seconds, 1.0)


def variants_of(systems: Iterable[str]) -> list[AvailabilityVariant]:
    """Return the rows for these protocols; for all shipped ones if there is none. Raises `BadInput`."""
    variants: list[AvailabilityVariant] = []
    for name in dict.fromkeys(systems) or PROTOCOLS.paths:
        check_protocol(name, "--system")
        machine_for(name)
        variants += _declared_variants(name)
    return variants


def _declared_variants(protocol: str) -> list[AvailabilityVariant]:
    variants = []
    for variant in protocol_traits(protocol).availability_variants:
        with_options = str(Named(name=protocol, options=dict(variant.options)))
        title = f"{protocol}, {variant.label}" if variant.label else with_options if variant.options else protocol
        variants.append(AvailabilityVariant(title, protocol, variant.options, variant.cycle_seconds))
    return variants


def protocol_notes(
    variants: Iterable[AvailabilityVariant], seconds_by_title: Mapping[str, str], replay_seconds: float
) -> Iterator[str]:
    """Yield the `availability_note` of each protocol that has one, if all its variants were measured."""
    for protocol in dict.fromkeys(variant.protocol for variant in variants):
        note = protocol_traits(protocol).availability_note
        seconds = [seconds_by_title.get(variant.title) for variant in _declared_variants(protocol)]
        if note and None not in seconds:
            yield note.format(*seconds, replay_seconds=replay_seconds)


def estimate(variant: AvailabilityVariant, failures: Failures, kills: int, replay_seconds: float) -> Estimate:
    """Simulate episodes with so many kills in all. Raises `RunFailed`."""
    episodes = failures.draw_episodes(kills)
    spans = [span for episode in episodes for span in episode]
    measured = measure(variant, failures, spans, replay_seconds)
    return add_up(variant.title, failures, episodes, measured)


def compare(
    variant: AvailabilityVariant, failures: Failures, seconds: float, replay_seconds: float
) -> PeriodComparison:
    """Simulate the failures of one period twice: only the time around each of them, and all of it. Raises `RunFailed`."""
    spans = failures.draw_period(seconds)
    added_up, whole = (
        sum(sum(one.lost.values()) for one in measure(variant, failures, spans, replay_seconds, whole))
        for whole in (False, True)
    )
    return PeriodComparison(variant.title, added_up, whole)


def add_up(title: str, failures: Failures, episodes: Sequence[Episode], measured: Sequence[Measured]) -> Estimate:
    """`measured` has an item for each span of the episodes, which `failures` has drawn."""
    shares, error = _shares_of_time(failures, failures, episodes, measured)
    half_mttr, double_mttf = (
        _nines(_shares_of_time(failures, other, episodes, measured)[0])
        for other in (
            replace(failures, mttr_seconds=failures.mttr_seconds / 2),
            replace(failures, mttf_seconds=failures.mttf_seconds * 2),
        )
    )
    seconds = {cause: share * YEAR_SECONDS for cause, share in shares.items()}
    return Estimate(title, _nines(shares), seconds, error, half_mttr, double_mttf)


def _nines(shares: Lost) -> float | None:
    share = sum(shares.values())
    return max(0.0, -math.log10(share)) if share else None


def _shares_of_time(
    drawn: Failures, wanted: Failures, episodes: Sequence[Episode], measured: Sequence[Measured]
) -> tuple[Lost, float]:
    """Return the share of all time that is lost to each cause if replicas fail as `wanted`, and the relative standard error."""
    remaining = iter(measured)
    losses = [_weigh(drawn, wanted, episode, remaining) for episode in episodes]
    totals = [sum(lost.values()) for lost in losses]
    mean = statistics.fmean(totals)
    if not mean:
        return dict.fromkeys(CAUSES, 0.0), 0.0
    per_second = min(wanted.episodes_per_second, 1 / mean)  # by chance the outages may add up to more than all time
    shares = {cause: statistics.fmean(lost[cause] for lost in losses) * per_second for cause in CAUSES}
    return shares, statistics.stdev(totals) / math.sqrt(len(totals)) / mean


def _weigh(drawn: Failures, wanted: Failures, episode: Episode, measured: Iterator[Measured]) -> Lost:
    """Return the weighted seconds that an episode loses. Takes an item of `measured` for each of its spans."""
    lost, weight = dict.fromkeys(CAUSES, 0.0), 1.0
    for span, one in zip(episode, measured, strict=False):
        kill_rate, restart_rate = wanted.rates(span.down + (-1 if span.is_kill else 1))
        weight *= (kill_rate if span.is_kill else restart_rate) / (kill_rate + restart_rate) / span.drawn_share
        rate, drawn_rate = sum(wanted.rates(span.down)), sum(drawn.rates(span.down))
        seconds = one.lost
        if one.steady_after_seconds is None:
            weight *= rate / drawn_rate * math.exp((drawn_rate - rate) * span.seconds)
        else:
            # It only matters that the span lasted until then. On average it goes on for 1 / rate, however old it is.
            weight *= math.exp((drawn_rate - rate) * one.steady_after_seconds)
            if one.is_blocked:
                cause = "repair" if span.down else "other"
                rest = span.seconds - one.steady_after_seconds
                seconds = {**seconds, cause: seconds.get(cause, 0.0) - rest + 1 / rate}
        for cause, value in seconds.items():
            lost[cause] += weight * value
    return lost
