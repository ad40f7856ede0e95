"""Prepares the exploration of programs that speak Maelstrom's protocol.

A protocol class declares its messages and the faults that it tolerates. A program declares nothing, so a trial run learns
its message types, and also shows whether the program works in virtual time.
"""

from __future__ import annotations

from collections import Counter
from contextlib import suppress

from rashomon.harness.errors import RashomonError
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.simulator.event_loop import SECOND
from rashomon.harness.simulator.programs.clock_choice import NeedsRealTime, with_clock
from rashomon.harness.simulator.run import simulate
from rashomon.harness.spec import ExploreSpec, FaultChoice, FaultStream, NemesisSpec, RunSpec
from rashomon.harness.systems.by_name import make_system

_TRIAL_SECONDS = 8.0  # long enough for an election with generous timeouts
_TRIAL_RATE_PER_SECOND = 10.0
_TRIAL_REPLICAS = 3


def implied_faults(case: RunSpec) -> list[str]:
    """Return the message faults that a case does not name, but that its program must tolerate if it tolerates partitions.

    They take the place of the random message problems that protocols get, so `explore: {network: false}` disables them.
    """
    has_partitions = any(fault_traits(name).isolation is not None for name in case.allowed_faults)
    if not (case.cluster_kind.runs_programs and has_partitions and (case.explore or ExploreSpec()).network):
        return []
    defaults = make_system(case.system.name).explored_faults or ()
    return [name for name in defaults if fault_traits(name).category == "message" and name not in case.allowed_faults]


def learn_message_types(case: RunSpec) -> RunSpec:
    """Return the case with `explore.message_types` from a trial run. Cases of protocols are returned unchanged.

    Raises `NeedsRealTime` if the program does not work in virtual time. Other errors are left to the explored runs.
    """
    if not case.cluster_kind.runs_programs:
        return case
    allowed, trial, sent = case.explore or ExploreSpec(), _trial_run(case), Counter[str]()
    try:
        until_ns = round(trial.duration_seconds * SECOND)
        sent = simulate(trial, statuses=False, until_ns=until_ns).coverage["sent"]
    except NeedsRealTime:
        raise
    except RashomonError:
        pass
    if not sent and not _starts(trial) and _starts(with_clock(trial, "real")):
        raise NeedsRealTime("the program did not start in virtual time")
    types = allowed.message_types or sorted(name for name in sent if name.isprintable() and name.strip())
    return case.model_copy(update={"explore": allowed.model_copy(update={"message_types": types})})


def _trial_run(case: RunSpec) -> RunSpec:
    """Return a short run with few requests. A partition, if the case has any, provokes retries and elections."""
    sizes = (case.explore or ExploreSpec()).replicas or [min(case.replicas, _TRIAL_REPLICAS)]
    replicas = max(sizes) if case.clients.replica is None else case.replicas
    seconds = min(case.duration_seconds, _TRIAL_SECONDS)
    cuts = [
        FaultChoice(fault=name, options=isolation.isolate("one"), for_seconds=seconds / 4)
        for name in sorted(case.allowed_faults)
        if replicas > 1 and (isolation := fault_traits(name).isolation) is not None
    ]
    streams = [FaultStream(choices=cuts, at_seconds=[seconds / 2])] if cuts else []
    return case.model_copy(
        update={
            "seed": 0,
            "replicas": replicas,
            "duration_seconds": seconds,
            "nemesis": NemesisSpec(name="trial", streams=streams),
            "clients": case.clients.model_copy(update={"rate_per_second": _TRIAL_RATE_PER_SECOND}),
        }
    )


def _starts(spec: RunSpec) -> bool:
    with suppress(RashomonError):
        return simulate(spec, until_ns=0).seconds["setup"] is not None
    return False


def describe_program_search(case: RunSpec) -> str:
    """Say which faults the exploration of a program injects, and which of its messages can trigger them."""
    faults = sorted({*case.allowed_faults, *implied_faults(case)})
    if not faults:
        return "virtual time, without faults: remove `faults` from the campaign to get the default faults"
    allowed = case.explore or ExploreSpec()
    types = allowed.message_types if allowed.triggers is None else []
    return f"virtual time, with {', '.join(faults)}" + f"; triggers on the messages {', '.join(types)}" * bool(types)
