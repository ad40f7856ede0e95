"""Chooses between virtual and real time for a run of programs.

A campaign may leave the system's option `clock` at `auto`. A loaded case always has `virtual` or `real`, and its list of
stated options says whether that clock was requested or chosen here.
"""

from __future__ import annotations

import platform
from typing import Literal

from rashomon.common.errors import MissingAbility
from rashomon.common.fault_catalog import fault_traits
from rashomon.harness.spec.run import RunSpec
from rashomon.simulation.updated import updated

ClockName = Literal["virtual", "real"]

MAX_RATE = 500
MAX_RATE_TIMES_NODES = 2_500
"""Virtual time saves only the time in which all nodes wait, and makes each message more expensive. Above these numbers of
requests per second, it is usually slower than real time.
"""


class NeedsRealTime(MissingAbility):
    """A run could not start or continue in virtual time. The argument is the reason, as a clause that follows "because"."""

    @property
    def reason(self) -> str:
        return str(self.args[0])

    def __str__(self) -> str:
        return f"virtual time can't be used, because {self.reason}: use `clock: real`"


def why_no_virtual_time() -> str | None:
    """Return why this machine has no virtual time for programs, as a clause that follows "because", or None."""
    if platform.system() != "Linux":
        return f"this is {platform.system()}, not Linux on x86-64"
    from rashomon.simulation.virtual_time.support import unavailable_reason  # slow to import

    return unavailable_reason()


def resolve_clock(case: RunSpec) -> RunSpec:
    """Replace `clock: auto` with virtual time if that works and is faster or needed, and otherwise with real time."""
    if case.system.options["clock"] != "auto":
        return case
    is_virtual = needs_virtual_time(case) or why_real_time(case) is None
    return with_clock(case, "virtual" if is_virtual else "real", is_requested=False)


def prefer_virtual_time(case: RunSpec) -> RunSpec:
    """Return the case in virtual time at any load, unless real time was requested or this machine has no virtual time.

    A search needs runs that repeat more than it needs fast runs. Cases of other systems are returned unchanged.
    """
    if not case.cluster_kind.runs_programs:
        return case
    if why_no_virtual_time():
        return case if needs_virtual_time(case) else with_clock(case, "real", is_requested=False)
    return case if is_clock_requested(case) else with_clock(case, "virtual")


def keep_clock(spec: RunSpec) -> RunSpec:
    """Return a stored run with the clock that it had as a request, so that a slow replay does not change the clock."""
    if not spec.cluster_kind.runs_programs:
        return spec
    return with_clock(spec, "virtual" if spec.cluster_kind.has_virtual_time else "real")


def with_clock(spec: RunSpec, clock: ClockName, is_requested: bool = True) -> RunSpec:
    stated = {*spec.system.stated, "clock"} if is_requested else set(spec.system.stated) - {"clock"}
    system = updated(spec.system, options={**spec.system.options, "clock": clock}, stated=sorted(stated))
    return updated(spec, system=system)


def is_clock_requested(spec: RunSpec) -> bool:
    return "clock" in spec.system.stated


def needs_virtual_time(spec: RunSpec) -> bool:
    """Return whether the run has a fault that changes the clocks of programs."""
    return any(fault_traits(fault).skews_clocks for fault in spec.allowed_faults)


def why_real_time(spec: RunSpec) -> str | None:
    """Return why `clock: auto` means real time for this run, as a clause that follows "because", or None."""
    rate = spec.clients.rate_per_second
    if spec.scenario is None and not spec.clients.idle:
        if not rate:
            return "virtual time is slower if the request rate has no limit"
        if rate > MAX_RATE or rate * spec.replicas > MAX_RATE_TIMES_NODES:
            nodes = "" if rate > MAX_RATE else f" with {spec.replicas} nodes"
            return f"virtual time is usually slower at {rate:,g} requests per second{nodes}"
    return why_no_virtual_time()
