"""Estimates a protocol's unavailability, as a fraction of all time, from the outages in simulated failure episodes.

An episode begins with a kill while all replicas are up, and lasts until the next such kill. The generated episodes have
overlapping failures far more often than in reality. Importance sampling corrects for this. The downtime after each kill
or restart is weighted by the true probability of the episode so far, divided by the probability with which that much of
the episode was generated. With different weights, the same episodes also give estimates for another MTTF or MTTR.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from rashomon.harness.campaign.check_traits import check_protocol
from rashomon.harness.spec.run import Named
from rashomon.node.protocols import PROTOCOLS, protocol_traits
from rashomon.studies.availability.failures import Episode, Failures
from rashomon.studies.availability.outages import (
    CAUSES,
    AvailabilityVariant,
    Downtime,
    SpanResult,
    machine_for,
    measure,
)

YEAR_SECONDS = 365 * 86_400


@dataclass(frozen=True)
class Estimate:
    """The estimated availability of a protocol variant. The numbers of nines are None if no outage was observed."""

    title: str
    nines: float | None
    seconds_a_year: Downtime
    error: float
    """The relative standard error of the total downtime per year."""
    nines_with_half_mttr: float | None
    nines_with_double_mttf: float | None

    @property
    def total_seconds(self) -> float:
        return sum(self.seconds_a_year.values())


class PeriodComparison(NamedTuple):
    """The downtime in one period, measured in two ways: by skipping the time in which the cluster is in a steady state,
    and by simulating every second.
    """

    title: str
    added_up_seconds: float
    whole_seconds: float
    """The downtime that was measured by simulating every second of the period."""

    @property
    def difference(self) -> float:
        """The difference between the two measurements, relative to `whole_seconds`.

        The divisor is at least one second, because shorter downtimes depend on the timing of single writes.
        """
        return (self.added_up_seconds - self.whole_seconds) / max(self.whole_seconds, 1.0)


def variants_of(systems: Iterable[str]) -> list[AvailabilityVariant]:
    """Return the variants to measure for these protocols, or for all built-in protocols if none is given.

    Raises `BadInput` if a name is not a protocol that supports writes.
    """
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
    """Estimate a variant's availability by simulating failure episodes with at least `kills` kills. Raises `RunFailed`."""
    episodes = failures.generate_episodes(kills)
    spans = [span for episode in episodes for span in episode]
    measured = measure(variant, failures, spans, replay_seconds)
    return add_up(variant.title, failures, episodes, measured)


def compare(
    variant: AvailabilityVariant, failures: Failures, seconds: float, replay_seconds: float
) -> PeriodComparison:
    """Simulate one period twice, once in full and once skipping the time in which the cluster is in a steady state.

    Raises `RunFailed` if a simulation fails.
    """
    spans = failures.generate_period(seconds)
    added_up, whole = (
        sum(sum(measurement.lost.values()) for measurement in measure(variant, failures, spans, replay_seconds, whole))
        for whole in (False, True)
    )
    return PeriodComparison(variant.title, added_up, whole)


def add_up(title: str, failures: Failures, episodes: Sequence[Episode], measured: Sequence[SpanResult]) -> Estimate:
    """Combine measurements into an availability estimate. `measured` has one item for each span of the episodes, in order."""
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


def _nines(shares: Downtime) -> float | None:
    share = sum(shares.values())
    return max(0.0, -math.log10(share)) if share else None


def _shares_of_time(
    sampled: Failures, wanted: Failures, episodes: Sequence[Episode], measured: Sequence[SpanResult]
) -> tuple[Downtime, float]:
    """Return the fraction of time lost to each cause under the failure rates `wanted`, and the relative standard error.

    `sampled` holds the failure rates with which the episodes were generated.
    """
    remaining = iter(measured)
    losses = [_weigh(sampled, wanted, episode, remaining) for episode in episodes]
    totals = [sum(lost.values()) for lost in losses]
    mean = statistics.fmean(totals)
    if not mean:
        return dict.fromkeys(CAUSES, 0.0), 0.0
    # By chance, the outages could otherwise add up to more than 100%.
    per_second = min(wanted.episodes_per_second, 1 / mean)
    shares = {cause: statistics.fmean(lost[cause] for lost in losses) * per_second for cause in CAUSES}
    return shares, statistics.stdev(totals) / math.sqrt(len(totals)) / mean


def _weigh(sampled: Failures, wanted: Failures, episode: Episode, measured: Iterator[SpanResult]) -> Downtime:
    """Return an episode's importance-weighted downtime by cause. Consumes one item of `measured` for each of its spans."""
    lost = dict.fromkeys(CAUSES, 0.0)
    weight = 1.0
    for span, measurement in zip(episode, measured, strict=False):
        kill_rate, restart_rate = wanted.rates(span.down + (-1 if span.is_kill else 1))
        weight *= (kill_rate if span.is_kill else restart_rate) / (kill_rate + restart_rate) / span.sampling_probability
        rate, sampled_rate = sum(wanted.rates(span.down)), sum(sampled.rates(span.down))
        seconds = measurement.lost
        if measurement.steady_after_seconds is None:
            weight *= rate / sampled_rate * math.exp((sampled_rate - rate) * span.seconds)
        else:
            # Only the fact that the span lasted until the cluster became steady matters. Its duration is memoryless, so
            # the expected remainder is 1 / rate.
            weight *= math.exp((sampled_rate - rate) * measurement.steady_after_seconds)
            if measurement.is_blocked:
                cause = "repair" if span.down else "other"
                rest = span.seconds - measurement.steady_after_seconds
                seconds = {**seconds, cause: seconds.get(cause, 0.0) - rest + 1 / rate}
        for cause, value in seconds.items():
            lost[cause] += weight * value
    return lost
