"""Helpers for the invariants of protocols that contain replicated groups (see `rashomon.node.protocols.group`)."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any

from rashomon.harness.invariants.invariants import InvariantsContext
from rashomon.harness.invariants.replicated_log import LogInvariants
from rashomon.node.machine import Machine
from rashomon.node.protocol import Record

Entry = Callable[[str, dict[str, Any], Any, bool], None]
"""A callback that receives a command's name, its arguments, its result, and whether it changed the state."""


def with_entry_callback(invariants: type[LogInvariants], on_entry: Entry) -> type[LogInvariants]:
    """Return a subclass of `invariants` that calls `on_entry` when a committed command is executed for the first time."""

    class WithEntryCallback(invariants):  # type: ignore[misc, valid-type]
        def execute(self, index: int, client: str, sequence: int, operation: Any) -> None:
            if self.clients.has_executed(client, sequence):
                return
            is_new = self.state.execute(operation).effect is not None
            super().execute(index, client, sequence, operation)
            on_entry(operation["f"], operation["value"], self.results[client, sequence][1], is_new)

    return WithEntryCallback


def group_context(
    outer: InvariantsContext, members: Sequence[str], machine: type[Machine], options: Any
) -> InvariantsContext:
    """Return the context for the invariants of one group. It omits the workload's model and the clocks, which do not
    apply.
    """
    replicas = tuple(members)
    return InvariantsContext(
        outer.protocol, machine, options, replicas, replicas, outer.on_violation, outer.on_expected_state
    )


def records_of(group: str, records: Iterable[Record]) -> list[Record]:
    return [record for record in records if record.get("group") == group]
