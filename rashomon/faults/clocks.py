"""The fault `clock`, which skews a replica's clock by an offset or changes its rate."""

from __future__ import annotations

import random
from dataclasses import replace

from pydantic import Field, model_validator

from rashomon.faults.claims import Skew
from rashomon.faults.context import FaultContext
from rashomon.faults.fault import Evidence, Fault, Injection, RunContext
from rashomon.faults.parallel import in_parallel
from rashomon.faults.probing import Measurements, ReplicaMeasurement, measure_replicas, other_fault
from rashomon.faults.program_clocks import ClockObservation, ProgramClocks, ShiftedClock, program_clocks_of
from rashomon.faults.targets import TargetOptions, choose_targets, target_problem
from rashomon.faults.traits import EXPLORED_TARGETS, FaultTraits

TOLERANCE_SECONDS = 0.02
"""The tolerated error when verifying a clock, in addition to the uncertainty of reading and setting it."""


class ClockOptions(TargetOptions):
    offset_seconds: float = Field(
        default=5.0,
        ge=-3_600,
        le=3_600,
        description="how far the clock jumps ahead, or back if the value is negative",
    )
    rate: float = Field(
        default=1.0,
        ge=0.05,
        le=20,
        description="the clock drift, as the clock's speed relative to true time: 2 is twice as fast. The clocks of an "
        "external system cannot drift",
    )
    monotonic: bool = Field(
        default=False,
        description="whether the monotonic clock of an external system jumps ahead too, so that its timeouts expire early. "
        "That clock stays ahead after healing.",
    )

    @model_validator(mode="after")
    def _require_skew(self) -> ClockOptions:
        if (self.offset_seconds, self.rate) == (0, 1):
            raise ValueError(
                "`offset_seconds: 0` with `rate: 1` leaves the clock unchanged: set either to another value"
            )
        if self.monotonic and self.offset_seconds <= 0:
            raise ValueError(
                "a monotonic clock can only jump ahead: use a positive `offset_seconds`, or leave out `monotonic`"
            )
        return self


class Clock(Fault):
    """Injects clock skew or clock drift: a replica's clock jumps, or runs too fast or too slow.

    A built-in replica's timers follow its clock. A clock never runs backward. If the fault or its healing would set the
    clock back by 5 seconds, the clock and its timers are frozen for 5 seconds instead.

    The fault is verified by reading the clock in the replica's processes. This works only if the expected skew is large
    enough to measure. If the fault changes only the clock's rate, the skew needs some time to grow that large.

    In an external system, the wall clock of all the replica's processes jumps forward or backward, and jumps back to
    true time when the fault is healed. The skew survives a restart.

    This needs Linux 5.9 or later on x86-64, but not root, and also works with statically linked programs. Reading a clock
    then costs a system call, which can fail with `EINTR` if a signal handler lacks `SA_RESTART`. After healing, a program
    can stall for as long as the offset, so keep the offset below `recovery_seconds`.

    Clients, scripts other than `prepare` and `run`, 32-bit programs and programs without thread-local storage keep the true
    time. So do the timestamps of files and packets, and the CPU's time stamp counter. Absolute deadlines of
    `timer_settime`, message queues, priority-inheriting locks, `futex_waitv` and io_uring expire early or late by the
    offset, so do not trust a stall in a program that uses them.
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
        if run.has_program_clocks and self.options.rate != 1:
            return (
                f"{self.name}: the clocks of {run.system} can jump, but not drift: leave out `rate`, and use "
                "`offset_seconds`"
            )
        if reason := _why_no_clocks(run):
            return f"{self.name}: the clocks of {run.system} can't be set, because {reason}"
        return target_problem(self.options.target, run)

    def ignored_options(self, run: RunContext) -> dict[str, str]:
        if not run.has_program_clocks:
            return {"monotonic": f"on {run.system}, whose timers always follow this fault: remove it"}
        return {}

    def inject(self, context: FaultContext, number: int, random: random.Random) -> Injection:
        chosen = choose_targets(self.options.target, context.cluster, random, context.avoided_states)
        skew = Skew(self.options.offset_seconds, self.options.rate)
        context.clocks.claim(number, dict.fromkeys(chosen.replicas, skew))
        if self.options.monotonic and (program_clocks := program_clocks_of(context.cluster)):
            for replica in chosen.replicas:  # not a claim, because healing must not set this clock back
                program_clocks.advance_monotonic(replica, skew.offset_seconds)
        description = f"{self._severity()} on {chosen.description}"
        return Injection(self.name, number, chosen.replicas, description, roles=chosen.roles)

    def verify(self, context: FaultContext, injection: Injection) -> Evidence:
        if program_clocks := program_clocks_of(context.cluster):
            clocks: list[ShiftedClock] = ["wall", "monotonic"] if self.options.monotonic else ["wall"]
            return _observe(context, injection, program_clocks, clocks, "{} clocks are skewed as requested")
        return self._measure(context, injection).evidence("{} clocks are skewed as requested")

    def heal(self, context: FaultContext, injection: Injection) -> None:
        context.clocks.release(injection.number)

    def verify_healed(self, context: FaultContext, injection: Injection) -> Evidence:
        if program_clocks := program_clocks_of(context.cluster):
            return _observe(context, injection, program_clocks, ["wall"], "{} wall clocks are correct again")
        return self._measure(context, injection).evidence(
            "{} clocks are correct again, or are stalled until true time catches up"
        )

    def _severity(self) -> str:
        parts = []
        if self.options.offset_seconds:
            parts.append(f"{self.options.offset_seconds:+g} s")
        if self.options.rate != 1:
            parts.append(f"{self.options.rate:g} times as fast")
        if self.options.monotonic:
            parts.append("monotonic too")
        return ", ".join(parts)

    def _measure(self, context: FaultContext, injection: Injection) -> Measurements:
        """Check that each target's clock shows the expected time. Clocks are skipped if the change is too small to
        measure.
        """
        errors = {replica: _ClockError(context, replica) for replica in injection.targets}

        def obstacle(replica: str) -> str | None:
            return (
                other_fault(context, replica)
                or _other_skew(context, injection, replica)
                or errors[replica].unknown_reason
            )

        return measure_replicas(context, injection.targets, obstacle, lambda replica: errors[replica].measurement())


def _why_no_clocks(run: RunContext) -> str | None:
    """Return why the run's clocks cannot be set and what to do, as a clause that can follow "because", or None."""
    if run.has_program_clocks:
        return run.why_no_clock_shifts()
    if run.has_clocks:
        return None
    if run.is_attached:
        return "Rashomon did not start its replicas: use a system description with `run`"
    return "its class has no `has_clocks`: implement `set_clock` and `clock`, or use a system description with `run`"


def _other_skew(context: FaultContext, injection: Injection, replica: str) -> str | None:
    if context.clocks.activity(replica).claimants - {injection.number}:
        return f"another fault skews the clock of {replica} too"
    return None


def _observe(
    context: FaultContext,
    injection: Injection,
    program_clocks: ProgramClocks,
    clocks: list[ShiftedClock],
    sentence: str,
) -> Evidence:
    """Check that every process of the targets has the expected offsets, and report what the programs have read."""
    before = {replica: context.clocks.activity(replica) for replica in injection.targets}
    subjects = [(replica, clock) for replica in injection.targets for clock in clocks]
    observations = in_parallel(lambda subject: program_clocks.observe(*subject), subjects)
    measurements = Measurements()
    remarks = []
    for (replica, clock), seen in zip(subjects, observations, strict=True):
        # The monotonic offset is the sum of all earlier jumps, which no claim records.
        expected = context.clocks.state(replica).offset_seconds if clock == "wall" else seen.offset_seconds
        if reason := _other_skew(context, injection, replica):
            measurements.skipped.append(reason)
        elif before[replica].changing or context.clocks.activity(replica) != before[replica]:
            measurements.skipped.append(f"the clock of {replica} was changed during the measurement")
        elif not (seen.processes or seen.readings):
            measurements.skipped.append(f"{replica} is down")
        else:
            ahead = max(seen.readings.values(), key=lambda read: abs(read - expected), default=seen.offset_seconds)
            measurement = {"replica": replica, "clock": clock, "ahead_seconds": ahead, "expected_seconds": expected}
            measurement |= {"processes": seen.processes, "read_by": sorted(seen.readings)}
            measurements.add(measurement, not seen.unreached and abs(ahead - expected) <= TOLERANCE_SECONDS)
            remarks.append(_describe(replica, clock, seen, ahead))
    evidence = measurements.evidence(sentence)
    return replace(evidence, detail=f"{evidence.detail}: {'; '.join(remarks)}") if remarks else evidence


def _describe(replica: str, clock: ShiftedClock, seen: ClockObservation, ahead_seconds: float) -> str:
    if seen.unreached:
        return (
            f"the {clock} clock of {', '.join(seen.unreached)} on {replica} could not be set (it must be a 64-bit "
            "program whose memory this user may access)"
        )
    if not seen.readings:
        return f"the {clock} clock is set in every process of {replica}, but none has read it yet"
    if seen.is_from_memory:
        return f"the {clock} clock of {', '.join(sorted(seen.readings))} on {replica} is at {ahead_seconds:+g} s"
    return f"{', '.join(sorted(seen.readings))} on {replica} read the {clock} clock at {ahead_seconds:+g} s"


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

    def measurement(self) -> ReplicaMeasurement:
        """Return the measurement, and whether the clock shows the expected time within the tolerance."""
        measurement = {"ahead_seconds": round(self._shown, 3), "expected_seconds": round(self._expected, 3)}
        return measurement, abs(self._shown - self._expected) <= self._tolerance
