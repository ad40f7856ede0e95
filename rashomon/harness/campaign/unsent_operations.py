"""Finds the operations of a system description that are never sent, so that a verdict is not mistaken to cover them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from pathlib import Path

from rashomon.common.errors import BadInput
from rashomon.common.text import join_names
from rashomon.harness.campaign.defaults import functions_of
from rashomon.harness.spec.run import Named, RunSpec
from rashomon.harness.systems.class_client import ClassClient
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.system import System
from rashomon.harness.workloads import HARNESS_WORKLOADS, WORKLOADS, make_workload, workloads_with_operation


def check_operation_names(name: str, system: System, workloads: Sequence[Named]) -> Iterator[str]:
    """Reject a described operation that neither a built-in workload nor the campaign's `workloads` use.

    For the method of a client class, which other code may call, yield a warning instead.
    """
    names = {workload.name for workload in workloads}
    client = system.client_interface
    if client is None or not names or not names <= WORKLOADS.paths.keys():
        return  # a custom workload may send any operation
    described = client.described_operations
    used = _operations_of(names)
    unused = described - used - {str(workload.options.get("function")) for workload in workloads}
    if not unused:
        return  # without importing every workload
    supported = [f"`{operation}`" for operation in sorted(used - (client.methods or described))]
    advice = f"rename it if it means {' or '.join(supported)}, or remove it" if supported else "remove it"
    for operation in sorted(unused - _operations_of(HARNESS_WORKLOADS)):
        if not workloads_with_operation(operation):
            sentence = f"{name}: `{operation}` is never sent, because no workload has such an operation: {advice}"
            if not isinstance(client, ClassClient):
                raise BadInput(sentence)
            yield sentence


def describe_unsent_operations(spec: RunSpec, system: System, sent: Collection[str]) -> list[str]:
    """Return a phrase for each described operation that a run has not sent. The last phrase says how to send them."""
    client = system.client_interface
    if client is None or spec.scenario or not sent:
        return []
    unsent = client.described_operations.difference(sent)
    if Path(spec.system.name).parent == BUILTIN_SYSTEMS_DIRECTORY:  # its other methods serve other workloads
        unsent &= _operations_of([spec.workload.name])
    if not unsent:
        return []
    options = make_workload(spec).options
    phrases = [f"`{operation}`" for operation in sorted(unsent)]
    if disabled := [f"`{operation}: 1`" for operation in sorted(unsent) if getattr(options, operation, None) == 0]:
        phrases[-1] += f"; add {join_names(disabled)} to the workload's options"
    return phrases


def _operations_of(workloads: Iterable[str]) -> set[str]:
    return {function for name in workloads for function in (*functions_of(name), *WORKLOADS[name].operation_needs)}
