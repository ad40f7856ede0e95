"""Validates the triggers that inject a fault at a step of a request."""

from __future__ import annotations

from rashomon.faults.cluster import CLIENT
from rashomon.faults.targets import did_you_mean
from rashomon.harness.clusters.capabilities import uses_network_namespaces
from rashomon.harness.fault_catalog import fault_traits
from rashomon.harness.spec.run import RunSpec, Trigger
from rashomon.harness.systems.system import System


def step_problem(case: RunSpec, system: System, trigger: Trigger) -> str:
    """Return why the case cannot use this trigger, which has a `step`, or "" if it can."""
    if not (case.cluster_kind.runs_on_this_machine and uses_network_namespaces(case.cluster, system)):
        return "the steps of a request can be watched only in a local cluster with network namespaces: use `at_seconds`"
    if case.scenario is not None or case.clients.idle:
        return "a trigger with `step` needs the clients of a workload: remove the trigger"
    for stream in case.nemesis.streams:
        if stream.trigger is None or not stream.trigger.step or len(stream.choices) > 1:
            return "faults with a `step` need the requests for themselves: move other faults and `mix` to another case"
        fault = stream.choices[0].fault
        if (step := fault_traits(fault).loses_step) not in (None, stream.trigger.step):
            return f"{fault} loses a {step}: write `step: {step}`"
    services = system.services(case.replicas)
    known = [CLIENT, *case.replica_names, *services.targets, *services.others]
    for key, end in (("from", trigger.from_), ("to", trigger.to)):
        if end and end not in known and not services.resolve(end):
            hint = did_you_mean(end, known) or f"use one of {', '.join(dict.fromkeys(known))}"
            return f"the trigger's `{key}` names no service or replica ({end!r}): {hint}"
    return ""
