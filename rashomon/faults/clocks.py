"""The fault `clock`, which skews a replica's clock by an offset or changes its rate."""

from __future__ import annotations

import random
from typing import Any

from pydantic import Field, model_validator

from rashomon.faults.claims import Skew
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.probing import Measurements, measure_replicas, other_fault
from rashomon.faults.targets import TargetOptions, choose_targets, target_problem
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

TOLERANCE_SECONDS = 0.02
"""The tolerated error when verifying a clock, in addition to the uncertainty of reading and setting it."""


class ClockOptions(TargetOptions):
    offset_seconds: float = Field(
        default=5.0,
        ge=-3_600,
        le=3_600,
        description="the clock skew in seconds: the clock jumps ahead by this much, or stalls for this long if the "
        "value is negative",
    )
    rate: float = Field(
        default=1.0,
        ge=0.05,
        le=20,
        description="the clock drift, as the clock's speed relative to true time: 2 is twice as fast, 0.5 is half "
        "as fast, and 1 means no drift",
    )

    @model_validator(mode="after")
    def _require_skew(self) -> ClockOptions:
        if (self.offset_seconds, self.rate) == (0, 1):
            raise ValueError(
                "`offset_seconds: 0` with `rate: 1` leaves the clock unchanged: set either to another value"
            )
        return self


class Clock(Fault):
    """Injects clock skew or clock drift: a replica's clock jumps, or runs too fast or too slow.

    A replica's timers follow its clock. If the clock jumps ahead, they fire early. If it runs twice as fast, every
    timeout is halved. A clock never runs backward. If the fault sets it back by 5 seconds, the clock and its timers
    are frozen for 5 seconds instead. Likewise, when the fault is healed, a clock that was ahead is frozen until the
    true time has caught up.

    The fault is verified by reading the replica's clock. This works only if the expected skew is large enough to
    measure. If the fault changes only the clock's rate, the skew needs some time to grow that large.
    """

    name = "clock"
    summary = "skews a replica's clock, so that the clock and its timers jump, or run too fast or too slow"
    Options = ClockOptions
    options: ClockOptions
    traits = FaultTraits(
        category="clock",
        # Offsets and rates are small because overlapping faults add up, and because a clock that is set back stalls until
        # true time has caught up: a majority with such clocks could not respond in time.
        option_values={
            "target": ("all", *EXPLORED_TARGETS),
            "offset_seconds": (-5.0, -0.5, 0.5, 2.0),
            "rate": (0.5, 0.8, 1.0, 1.0, 1.25),
        },
        trigger_seconds=(0.5, 4.0),
        needs_explicit_trigger=True,  # a clock that is repeatedly set back never advances
    )

    def unsupported_reason(self, run: RunContext) -> str | None:
        if not run.has_clocks:
            return f"{self.name}: the clocks of {run.system} can't be set"
        return target_problem(self.options.target, run)

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random)
        skew = Skew(self.options.offset_seconds, self.options.rate)
        context.clocks.claim(number, dict.fromkeys(chosen.replicas, skew))
        description = f"{self._severity()} on {chosen.description}"
        return Injection(self.name, number, chosen.replicas, description, roles=chosen.roles)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection).evidence("{} clocks are skewed as requested")

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.clocks.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        return self._measure(context, injection).evidence(
            "{} clocks are correct again, or are stalled until true time catches up"
        )

    def _severity(self) -> str:
        parts = []
        if self.options.offset_seconds:
            parts.append(f"{self.options.offset_seconds:+g} s")
        if self.options.rate != 1:
            parts.append(f"{self.options.rate:g} times as fast")
        return ", ".join(parts)

    def _measure(self, context: FaultContext, injection: Injection) -> Measurements:
        """Check that each target's clock shows the expected time. Clocks are skipped if the change is too small to
        measure.
        """
        errors = {replica: _ClockError(context, replica) for replica in injection.targets}

        def obstacle(replica: str) -> str | None:
            if reason := other_fault(context, replica):
                return reason
            if context.clocks.activity(replica).claimants - {injection.number}:
                return f"another fault skews the clock of {replica} too"
            return errors[replica].unknown_reason

        return measure_replicas(context, injection.targets, obstacle, lambda replica: errors[replica].measurement())


class _ClockError:
    """Reads a replica's clock once, and compares the reading with the expected time."""

    def __init__(self, context: FaultContext, replica: str) -> None:
        self.unknown_reason: str | None = None
        """The reason why the reading cannot show whether the clock was set, or None if it can."""
        self._shown = self._expected = 0.0
        reading = context.cluster.clock(replica)
        prediction = context.clock_setter.prediction(replica)
        if reading is None:
            self.unknown_reason = f"the clock of {replica} can't be read"
            return
        if prediction is None:
            self.unknown_reason = f"the clock of {replica} could not be set, or could not be read beforehand"
            return
        self._tolerance = TOLERANCE_SECONDS + reading.uncertainty_seconds + prediction.uncertainty_seconds
        true_time = prediction.zero_seconds + reading.true_seconds
        self._shown = reading.shown_seconds - true_time
        self._expected = prediction.shown(reading.true_seconds) - true_time
        if_not_set = prediction.shown_if_not_set(reading.true_seconds) - true_time
        if abs(self._expected - if_not_set) <= 2 * self._tolerance:
            self.unknown_reason = f"it is too early to see whether the clock of {replica} was set"

    def measurement(self) -> tuple[dict[str, Any], bool]:
        """Return the measurement, and whether the clock shows the expected time within the tolerance."""
        measurement = {"ahead_seconds": round(self._shown, 3), "expected_seconds": round(self._expected, 3)}
        return measurement, abs(self._shown - self._expected) <= self._tolerance
