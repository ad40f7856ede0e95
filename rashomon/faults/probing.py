"""Measurements that verify a fault or its healing, by pinging links and checking replicas.

Faults overlap, so a measurement could show the effect of another fault. A link or replica is therefore measured only if
all of these conditions hold:

- The replicas at both ends of the link are up, and no fault keeps them down or paused.
- When verifying a fault, the fault is in effect on the link, and a ping would have a different result without it. For
  example, a cut link can be verified while it is also delayed, but a delay cannot be verified while the link is cut.
  Of several faults that give a ping the same result, the strongest faults are verified.
- When verifying that a link works, other faults on the link are too weak to change the result.
- None of this changes during the measurement.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from rashomon.faults.claims import FaultActivity, combine_conditions, strength_of
from rashomon.faults.cluster import CLEAR, CLIENT, STREAMS, Condition, Link, Mode, Ping, Streams
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Injection
from rashomon.faults.parallel import in_parallel, results_by_item
from rashomon.faults.real_disks import is_left_out
from rashomon.faults.services import services_of

MAX_PINGED_LINKS = 8
"""The maximum number of links to ping. Larger sets are sampled, so that verification is fast and adds little load."""

PING_TIMEOUT_SECONDS = 1.0
"""The timeout for a ping on a link that should work. On a busy machine, a ping can take a few hundred milliseconds."""

BLOCKED_SECONDS = 0.5
"""How long to wait for a ping on a link that should let nothing through."""

_MAX_EXTRA_SECONDS = 3.5
"""The longest delay of other faults that a ping waits for."""

_RETRY_SECONDS = 1.5
_MIN_RETRIES = 10
"""The limits for repeating pings whose outcome overlapping faults leave to chance."""


PING_BYTES = 120
"""The minimum combined size of a ping's request and response, in bytes."""

MAX_PING_BYTES = 500
"""The maximum combined size of a ping's request and response, in bytes."""

BUSY_SECONDS = 0.1
"""The extra time that a ping may take on a busy machine, beyond the delay of its link's condition."""

FAILURE_BY_MODE: dict[Mode, Literal["timeout", "refused", "closed"]] = {
    Mode.RESET_RESPONSE: "closed",
    Mode.DROP_RESPONSE: "timeout",
    Mode.RESET: "closed",
    Mode.DROP: "timeout",
    Mode.REFUSE: "refused",
}


@dataclass
class Measurements:
    """The results of applying the same check to several links or replicas."""

    measured: list[dict[str, Any]] = field(default_factory=list)
    skipped: list[str] = field(default_factory=list)
    """One sentence for each link or replica that was skipped, which gives the reason."""
    has_services: bool = False
    """Whether some of the targets are Compose services that are not replicas."""

    def add(self, measurement: dict[str, Any], as_expected: bool) -> None:
        self.measured.append({**measurement, "as_expected": as_expected})

    @property
    def effective(self) -> bool | None:
        """Whether all measurements are as expected; None if there are none."""
        return all(measurement["as_expected"] for measurement in self.measured) if self.measured else None

    @property
    def ratio(self) -> str:
        """The count of measurements that were as expected, as a phrase such as `3 of 4`."""
        return f"{sum(measurement['as_expected'] for measurement in self.measured)} of {len(self.measured)}"

    def evidence(self, sentence: str) -> Evidence:
        """Summarize the measurements as `Evidence`. `sentence` becomes its detail, with `{}` replaced by a count such
        as `3 of 4`.
        """
        if not self.measured:
            reason = self.skipped[0] if self.skipped else "there is nothing to measure"
            return Evidence(None, f"not measured: {reason}")
        skipped = f" ({len(self.skipped)} skipped: {self.skipped[0]})" if self.skipped else ""
        if self.has_services:
            sentence = sentence.replace("{} replicas", "{} containers")
        return Evidence(self.effective, sentence.format(self.ratio) + skipped, self.measured)


ReplicaMeasurement = tuple[dict[str, Any], bool]
"""What was measured on a replica, and whether that is as expected."""


@dataclass(frozen=True)
class ExpectedPing:
    """The expected result of pinging a link, and how many attempts to make."""

    description: str
    """The expectation as it appears in the evidence, such as `timeout` or `at least 120 ms`."""
    meets: Callable[[Ping], bool]
    timeout_seconds: float
    attempts: int = 1
    """The maximum number of pings for one link."""
    every: bool = False
    """If true, every ping must meet the expectation. Otherwise a single ping that meets it is enough."""
    undecided: Callable[[Ping], bool] = lambda ping: False
    """A function that says whether a busy machine could explain a ping that missed the expectation. If it returns true,
    the link is skipped.
    """
    chance_outcomes: frozenset[str] = frozenset()
    """The outcomes with which a ping may miss the expectation by chance, because faults overlap."""

    def after(self, seconds: float) -> ExpectedPing:
        """Return the expectation for a ping that other faults delay by `seconds`."""
        return replace(
            self,
            meets=lambda ping: self.meets(replace(ping, seconds=ping.seconds - seconds)),
            timeout_seconds=self.timeout_seconds + seconds,
        )

    def is_missed_by_chance(self, ping: Ping) -> bool:
        return ping.outcome in self.chance_outcomes and not self.meets(ping)


def expect_ok() -> ExpectedPing:
    """Return the expectation that a ping succeeds within three attempts."""
    return ExpectedPing("ok", lambda ping: ping.outcome == "ok", PING_TIMEOUT_SECONDS, attempts=3)


def expect_failure(outcome: str, timeout_seconds: float | None = None) -> ExpectedPing:
    """Return the expectation that a ping fails with the given outcome, such as `timeout` or `refused`."""
    # A busy machine may also be slow to refuse or reset a connection, so only an expected timeout uses the shorter
    # wait.
    default_seconds = BLOCKED_SECONDS if outcome == "timeout" else PING_TIMEOUT_SECONDS
    return ExpectedPing(
        outcome,
        lambda ping: ping.outcome == outcome or (outcome == "refused" and ping.may_be_refused),
        timeout_seconds or default_seconds,
    )


def expect_lost_response(outcome: str) -> ExpectedPing:
    """Return the expectation that a ping fails with the given outcome, although its request arrives."""
    failure = expect_failure(outcome)
    return replace(
        failure,
        description=f"{outcome} after the request has arrived",
        meets=lambda ping: failure.meets(ping) and ping.request_arrived is not False,
    )


def measure_links(
    context: FaultContext,
    links: Iterable[Link],
    injection: int,
    expect: Callable[[Link], ExpectedPing],
    *,
    faulty: bool,
) -> Measurements:
    """Ping the links, or a sample if there are many, and compare each result with the link's expectation.

    `faulty` says whether the links should show this injection's fault or should work. The injection's number seeds the
    sample.
    """
    expected = {link: _allow_for_other_faults(context, link, injection, expect(link)) for link in sorted(links)}
    obstacles = _LinkObstacles(context, injection, faulty, expected)
    measurements = Measurements()
    measurable = []
    for link, reason in obstacles.find(list(expected)).items():
        if reason is None:
            measurable.append(link)
        else:
            measurements.skipped.append(reason)
    sample = sorted(random.Random(injection).sample(measurable, min(MAX_PINGED_LINKS, len(measurable))))
    activity_before = {link: _activity(context, link) for link in sample}
    # Another fault may have begun while the replicas' states were read.
    expected |= {link: _allow_for_other_faults(context, link, injection, expect(link)) for link in sample}
    pings = in_parallel(lambda link: _ping(context, link, expected[link]), sample)
    reasons = obstacles.find(sample)
    for ping in pings:
        link, expectation = ping.link, expected[ping.link]
        if (obstacle := reasons[link]) is not None:
            reason = obstacle
        elif _activity(context, link) != activity_before[link]:
            reason = f"another fault changed {link} during the measurement"
        elif ping.outcome == "unprobed":
            reason = f"{link} could not be pinged: {ping.detail}"
        elif expectation.is_missed_by_chance(ping):
            reason = f"another fault affects {link} too"
        elif expectation.undecided(ping) and not expectation.meets(ping):
            reason = f"a ping over {link} took {ping.seconds * 1000:.0f} ms, which a busy machine could explain"
        else:
            measurements.add(_measurement(ping, expectation), expectation.meets(ping))
            continue
        measurements.skipped.append(reason)
    return measurements


def measure_healed_links(context: FaultContext, injection: Injection) -> Measurements:
    """Ping the links of an injection that has been healed."""
    return measure_links(context, injection.links, injection.number, lambda link: expect_ok(), faulty=False)


def _allow_for_other_faults(context: FaultContext, link: Link, injection: int, expected: ExpectedPing) -> ExpectedPing:
    """Return an expectation that waits for the delays of other faults, and knows the outcomes that they cause at random."""
    claims = context.links.claims_on(link)
    outcomes: set[str] = set()
    if injection in claims and len(claims) > 1:
        combined = combine_conditions(claims.values())
        if claims[injection].mode in FAILURE_BY_MODE:
            delay = ping_delay(context.links.state(link, without=injection), busy=True)
        else:
            delay = ping_delay(combined, busy=False) - ping_delay(claims[injection], busy=False)
        if 0 < delay <= _MAX_EXTRA_SECONDS:
            expected = expected.after(delay)
        pings = possible_pings(link, combined, expected.timeout_seconds, busy=False)
        outcomes = {ping.outcome for ping in pings if not expected.meets(ping)}
    if any(faults.lost or faults.late for faults in context.packets.claims_on(link).values()):
        outcomes.add("timeout")
    return replace(expected, chance_outcomes=frozenset(outcomes))


@dataclass
class _LinkObstacles:
    """Finds the links that cannot be measured right now, because a replica is not up or another fault would interfere."""

    context: FaultContext
    injection: int
    faulty: bool
    expected: Mapping[Link, ExpectedPing]

    def find(self, links: Sequence[Link]) -> dict[Link, str | None]:
        """Map each link to the reason why it cannot be measured right now, or to None if it can."""
        replicas = sorted({replica for link in links for replica in _ends(link)})
        states = results_by_item(self.context.cluster.state, replicas)
        return {link: self._at_ends(link, states) or self._on_link(link) for link in links}

    def _at_ends(self, link: Link, states: Mapping[str, str]) -> str | None:
        for replica in _ends(link):
            if reason := other_fault(self.context, replica):
                return reason
            if states[replica] != "up":
                return f"{replica} is {states[replica]}"
        return None

    def _on_link(self, link: Link) -> str | None:
        links = self.context.links
        activity = links.activity(link)
        if activity.changing:
            return f"another fault is changing {link}"
        if self.faulty and self.injection not in activity.claimants:
            return f"the fault on {link} has already been healed"
        if self.faulty:
            in_effect = any(self._predict(link, links.state(link), busy=False))
            distinct = in_effect and not any(self._predict(link, self._competing_condition(link), busy=True))
        else:
            distinct = all(self._predict(link, links.state(link), busy=True))
        return None if distinct else f"another fault affects {link} too"

    def _competing_condition(self, link: Link) -> Condition:
        """Return the condition that results from the other faults, except for the faults that this fault dominates."""
        claims = self.context.links.claims_on(link)
        own = claims.pop(self.injection, CLEAR)
        return combine_conditions(other for other in claims.values() if not dominates(own, other))

    def _predict(self, link: Link, condition: Condition, busy: bool) -> list[bool]:
        """Return whether each possible result of a ping meets the expectation."""
        expected = self.expected[link]
        return [expected.meets(ping) for ping in possible_pings(link, condition, expected.timeout_seconds, busy)]


def other_fault(context: FaultContext, replica: str) -> str | None:
    """Return a reason to skip the replica if a fault keeps it down or paused, or is changing its state. Otherwise
    return None.
    """
    if is_left_out(context.cluster, replica):
        return f"{replica} is left out, because it exited with a damaged file"
    activity = context.replicas.activity(replica)
    return f"another fault affects {replica}" if activity.claimants or activity.changing else None


def measure_replicas(
    context: FaultContext,
    replicas: Sequence[str],
    obstacle: Callable[[str], str | None],
    measure: Callable[[str], ReplicaMeasurement],
) -> Measurements:
    """Apply a measurement to each replica, skipping replicas that other faults interfere with.

    `obstacle` returns the reason why a replica cannot be measured, or None. It is called before and after the
    measurement. `measure` returns the measurement, and whether it is as expected.
    """
    measurements = Measurements(has_services=not {*services_of(context.cluster).others}.isdisjoint(replicas))
    measurable = []
    for replica in replicas:
        if reason := obstacle(replica):
            measurements.skipped.append(reason)
        else:
            measurable.append((replica, context.replicas.activity(replica)))
    results = in_parallel(lambda item: measure(item[0]), measurable)
    for (replica, before), (measurement, as_expected) in zip(measurable, results, strict=True):
        if obstacle(replica) or context.replicas.activity(replica) != before:
            measurements.skipped.append(f"a fault of {replica} began or ended during the measurement")
        else:
            measurements.add({"replica": replica, **measurement}, as_expected)
    return measurements


def _ping(context: FaultContext, link: Link, expected: ExpectedPing) -> Ping:
    """Ping the link until it is clear whether it meets the expectation, and return the last ping."""
    activity = _activity(context, link)
    attempts = 0
    seconds = 0.0
    while True:
        ping = context.cluster.ping(link, expected.timeout_seconds)
        attempts += 1
        seconds += ping.seconds
        if expected.is_missed_by_chance(ping):
            is_last = attempts >= max(expected.attempts, _MIN_RETRIES) or seconds > _RETRY_SECONDS
        else:
            is_last = attempts >= expected.attempts or expected.meets(ping) is not expected.every
        if is_last or _activity(context, link) != activity:
            return ping


def _ends(link: Link) -> tuple[str, ...]:
    """Return the replicas at the ends of the link."""
    return (link.target,) if link.source == CLIENT else (link.source, link.target)


def _activity(context: FaultContext, link: Link) -> tuple[FaultActivity, ...]:
    """Return snapshots of the faults that affect the link and the replicas at its ends."""
    replicas = [context.replicas.activity(replica) for replica in _ends(link)]
    return (context.links.activity(link), context.packets.activity(link), *replicas)


def _measurement(ping: Ping, expected: ExpectedPing) -> dict[str, Any]:
    return {
        "link": str(ping.link),
        "outcome": ping.outcome,
        "milliseconds": round(ping.seconds * 1000, 1),
        "expected": expected.description,
    }


# Predicts the results of a ping from its link's condition, so that a measurement can tell overlapping faults apart.


def ping_bytes(streams: Streams) -> int:
    """Return the minimum number of a ping's bytes that flow in the given streams."""
    return PING_BYTES if streams == "both" else PING_BYTES // 2


def ping_delay(condition: Condition, busy: bool) -> float:
    """Return the seconds that latency and bandwidth limits add to a ping: at least, or at most if `busy` is true.

    The result for a clear link ignores the delays of a busy machine. Repeated pings deal with those delays.
    """
    directions = [condition.in_stream(stream) for stream in STREAMS]
    seconds = sum(direction.latency_ms for direction in directions) / 1000
    if rates := [direction.rate_bytes_per_second for direction in directions if direction.rate_bytes_per_second]:
        seconds += MAX_PING_BYTES / min(rates) if busy else sum(ping_bytes("requests") / rate for rate in rates)
    return seconds + BUSY_SECONDS if busy and seconds else seconds


def possible_pings(link: Link, condition: Condition, timeout_seconds: float, busy: bool) -> list[Ping]:
    """Return the results that a ping can have. There are several if a fault affects only a share of the requests."""
    seconds = ping_delay(condition, busy)
    timeout = Ping(link, "timeout", seconds, request_arrived=False if condition.weaker else None)
    requests = condition.in_stream("requests")
    pings: list[Ping] = []
    for step in (requests, *condition.response_losses, condition.in_stream("responses")):
        if step is not requests and seconds >= timeout_seconds:
            return [*pings, timeout]
        if outcome := FAILURE_BY_MODE.get(step.mode):
            pings.append(Ping(link, outcome, 0.0, request_arrived=step.affected_streams == "responses"))
            if step.share == 1:
                return pings
    return [*pings, Ping(link, "ok", seconds)]


def dominates(condition: Condition, other: Condition) -> bool:
    """Return whether both conditions make a ping fail, or both delay it, and the first condition is at least as strong."""
    is_alike = (condition.mode in FAILURE_BY_MODE) == (other.mode in FAILURE_BY_MODE)
    return is_alike and strength_of(condition) >= strength_of(other)
