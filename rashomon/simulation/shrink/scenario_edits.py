"""Pure functions that edit a scenario: they remove or swap replicas, shift times, and merge or replace faults.

A scenario lists the messages that are lost, late or duplicated. A message's name consists of its link, its type, and
either its position or the time at which it is sent:

    n1->n2 accept 3              the third `accept` from n1 to n2
    n1->n2 accept @1.250000      the `accept` that is sent at 1.25 s
    n1->n2 accept @1.250000+1    the second `accept` that is sent at that time
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise
from operator import mul
from typing import Any

from rashomon.common.fault_catalog import recorded_fault_traits
from rashomon.faults.targets import replace_targets
from rashomon.harness.spec.run import RunSpec, ScenarioFault, ScenarioOperation, ScenarioSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.workload import keys_of
from rashomon.node.machine import Operation
from rashomon.node.protocols import protocol_traits
from rashomon.simulation.generate.option_values import FieldValues, default_options
from rashomon.simulation.shrink.ddmin import Item, minimize
from rashomon.simulation.updated import updated

# Operations


def as_sent(operation: ScenarioOperation) -> Operation:
    return {"f": operation.f, "key": operation.key, "value": operation.value}


def likely_operations(spec: RunSpec, proof: Iterable[tuple[int, int]]) -> list[list[ScenarioOperation]]:
    """Return selections of the operations that may suffice for a finding, beginning with the boldest guess.

    `proof` is the finding's `RunFinding.proof`. The other operations matter mostly if they write, or use the same keys.
    """
    assert spec.scenario is not None
    is_read = WORKLOADS[spec.workload.name].is_read
    operations = spec.scenario.operations_by_time()
    sent = list(map(as_sent, operations))
    proving: set[int] = set()
    for process, call_ns in proof:
        due = [
            index
            for index, operation in enumerate(operations)
            if operation.process == process and operation.at_seconds <= call_ns / 1e9 + 1e-6
        ]
        proving.update(due[-1:])
    keys = {key for index in proving for key in keys_of(sent[index])}
    related = {index for index, operation in enumerate(sent) if keys.intersection(keys_of(operation))}
    writes = {index for index, operation in enumerate(sent) if not is_read(operation)}
    selections = (proving, proving | (related & writes), related, proving | writes)
    return [[operations[index] for index in sorted(selection)] for selection in selections]


# Faults


def single_replica_partitions(allowed: Iterable[str], replicas: Sequence[str]) -> list[tuple[str, FieldValues]]:
    """Return the name and options of each allowed fault that isolates one replica. Two-way partitions precede one-way
    ones.
    """
    partitions = []
    for name in sorted(allowed):
        if (isolation := recorded_fault_traits(name).isolation) is not None:
            partitions += [(name, isolation.isolate(replica)) for replica in replicas]
            partitions += [(name, options) for replica in replicas for options in isolation.one_way(replica)]
    return partitions


def join_faults(faults: Sequence[ScenarioFault], first: ScenarioFault, second: ScenarioFault) -> list[ScenarioFault]:
    """Return `faults` with `first` and `second` merged into one fault that lasts from the earlier start to the later end."""
    begin = min(first.at_seconds, second.at_seconds)
    end = max(first.until_seconds, second.until_seconds)
    joined = updated(first, at_seconds=begin, until_seconds=end)
    return [joined if fault is first else fault for fault in faults if fault is not second]


def simpler_faults(fault: ScenarioFault, allowed: Iterable[str], targets: Sequence[str]) -> Iterator[FieldValues]:
    """Yield field updates that turn `fault` into a simpler allowed fault, starting with the simplest."""
    ranks = {name: rank for name in allowed if (rank := recorded_fault_traits(name).shrink_rank) is not None}
    own_rank = ranks.get(fault.fault, math.inf) if _has_simplest_options(fault) else math.inf
    for rank, name in sorted((rank, name) for name, rank in ranks.items()):
        if rank < own_rank:
            for target in targets:
                yield {"fault": name, "options": recorded_fault_traits(name).options_for_replica(target)}


def _has_simplest_options(fault: ScenarioFault) -> bool:
    """Return whether a fault already has the simple options that shrinking would give it, ignoring the target."""
    simplest = recorded_fault_traits(fault.fault).options_for_replica("one")
    return all(fault.options.get(option) == value for option, value in simplest.items() if option != "target")


def clip_faults(spec: RunSpec) -> RunSpec:
    """Remove the faults that start after the end of the run, and shorten those that last beyond its end."""
    assert spec.scenario is not None
    end = spec.duration_seconds
    faults = [
        fault if fault.until_seconds <= end else updated(fault, until_seconds=end)
        for fault in spec.scenario.faults
        if fault.at_seconds < end
    ]
    return updated(spec, scenario=updated(spec.scenario, faults=faults))


# Replicas and processes


def processes_in_order(scenario: ScenarioSpec) -> list[int]:
    """Return the numbers of all client processes, ordered by the time of their first operation."""
    operations = scenario.operations_by_time()
    return list(dict.fromkeys(operation.process for operation in operations))


def keep_replicas(scenario: ScenarioSpec, replicas: Sequence[str]) -> ScenarioSpec:
    """Remove all replicas except `replicas` from a scenario.

    Operations for a removed replica are sent to the first replica instead. A fault that has a target is kept only if
    that target is the name of a remaining replica.
    """
    kept = set(replicas)
    operations = [
        operation if operation.replica in kept else updated(operation, replica=replicas[0])
        for operation in scenario.operations
    ]
    faults = [fault for fault in scenario.faults if fault.options.get("target", replicas[0]) in kept]
    messages = {name: delivery for name, delivery in scenario.messages.items() if _endpoints(name) <= kept | {"client"}}
    return updated(scenario, operations=operations, faults=faults, messages=messages)


def swap_replicas(scenario: ScenarioSpec, first: str, second: str) -> ScenarioSpec:
    """Swap the names of two replicas in all operations, faults and messages of a scenario."""
    names = {first: second, second: first}
    operations = [
        updated(operation, replica=names.get(operation.replica, operation.replica)) for operation in scenario.operations
    ]
    faults = [
        updated(fault, options=replace_targets(fault.options, lambda name: names.get(name, name)))
        for fault in scenario.faults
    ]
    messages = {_rename_endpoints(name, names): delivery for name, delivery in scenario.messages.items()}
    return updated(scenario, operations=operations, faults=faults, messages=messages)


# Times


def start_at(scenario: ScenarioSpec, begin: float) -> ScenarioSpec:
    """Remove everything before the time `begin` from a scenario, and shift the rest so that `begin` becomes time 0."""
    later = updated(
        scenario,
        operations=[operation for operation in scenario.operations if operation.at_seconds >= begin],
        faults=[fault for fault in scenario.faults if fault.until_seconds > begin],
        messages={
            name: delivery
            for name, delivery in scenario.messages.items()
            if (sent := sent_seconds(name)) is not None and sent >= begin
        },
    )
    return change_times(later, lambda time: max(0.0, time - begin))


def shorten_pauses(scenario: ScenarioSpec, max_seconds: float) -> Callable[[float], float]:
    """Return a function that maps old times to new times, such that no idle period is longer than `max_seconds`.

    old times    0  1  6  7
    new times    0  1  2  3      for max_seconds=1
    """
    times = sorted(
        {0.0}
        | {operation.at_seconds for operation in scenario.operations}
        | {time for fault in scenario.faults for time in (fault.at_seconds, fault.until_seconds)}
        | {time for name in scenario.messages if (time := sent_seconds(name)) is not None}
    )
    cuts = [
        (later, later - earlier - max_seconds) for earlier, later in pairwise(times) if later - earlier > max_seconds
    ]
    return lambda time: time - sum(seconds for begin, seconds in cuts if time >= begin)


def change_times(scenario: ScenarioSpec, new_time: Callable[[float], float]) -> ScenarioSpec:
    """Apply the function `new_time` to the times of all operations, faults and messages of a scenario."""
    operations = [
        updated(operation, at_seconds=round(new_time(operation.at_seconds), 6)) for operation in scenario.operations
    ]
    faults = [
        updated(
            fault,
            at_seconds=round(new_time(fault.at_seconds), 6),
            until_seconds=round(new_time(fault.until_seconds), 6),
        )
        for fault in scenario.faults
    ]
    messages = {_change_sent_time(name, new_time): delivery for name, delivery in scenario.messages.items()}
    return updated(scenario, operations=operations, faults=faults, messages=messages)


# Names of messages


def message_type(name: str) -> str:
    """Return the type in a message's name, such as `accept` for `n1->n2 accept 3`."""
    return name.split(" ")[1]


def sent_seconds(name: str) -> float | None:
    """Return the send time in a message's name, or None if the name identifies the message by position."""
    time = name.rpartition(" ")[2]
    return float(time[1:].partition("+")[0]) if time.startswith("@") else None


def _endpoints(name: str) -> set[str]:
    """Return the sender and receiver in a message's name, such as `{n1, n2}` for `n1->n2 accept 3`."""
    return set(name.split(" ", 1)[0].replace("<-", "->").split("->"))


def _rename_endpoints(name: str, new_names: Mapping[str, str]) -> str:
    link, _, rest = name.partition(" ")
    return f"{'->'.join(new_names.get(end, end) for end in link.split('->'))} {rest}"


def _change_sent_time(name: str, new_time: Callable[[float], float]) -> str:
    sent = sent_seconds(name)
    if sent is None:
        return name
    kind, _, time = name.rpartition(" ")
    _, plus, earlier = time.partition("+")
    # Round down, because the name matches the first message that is sent at or after this time.
    return f"{kind} @{new_time(sent) - 5e-7:.6f}{plus}{earlier}"


def minimize_by_group(
    items: Sequence[Item], group: Callable[[Item], Any], is_enough: Callable[[list[Item]], bool]
) -> None:
    """Apply delta debugging to whole groups of items. Nothing is returned: `is_enough` must store the items that it
    accepts.
    """
    groups = list(dict.fromkeys(map(group, items)))

    def are_enough(kept: list[Any]) -> bool:
        names = set(kept)
        return is_enough([item for item in items if group(item) in names])

    if len(groups) > 1:
        minimize(groups, are_enough)


def default_timeouts(spec: RunSpec) -> Iterator[FieldValues]:
    """Yield changes to the spec that reset the timeouts, first without and then with scaling the scenario's times."""
    assert spec.scenario is not None
    options = spec.system.options
    defaults = default_options(spec.system.name)
    times = {
        name: defaults[name]
        for name in options
        if name.endswith("_seconds") and name in defaults and name not in spec.system.stated
    }
    factors = {default / options[name] for name, default in times.items() if options[name] != default and options[name]}
    protocol = updated(spec.system, options={**options, **times})
    for factor in (1.0, max(factors)) if factors else ():
        scenario = change_times(spec.scenario, partial(mul, factor))
        yield {"system": protocol, "scenario": scenario, "duration_seconds": round(spec.duration_seconds * factor, 3)}


def default_sizes(spec: RunSpec) -> Iterator[tuple[str, Any]]:
    """Yield the name and the default of each size option, such as the snapshot interval, that has a random value."""
    defaults = default_options(spec.system.name)
    sizes = protocol_traits(spec.system.name).explored_values.keys() - spec.system.stated
    for name, value in spec.system.options.items():
        if name in sizes and value != defaults.get(name, value):
            yield name, defaults[name]
