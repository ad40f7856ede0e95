"""Checks the invariants of a protocol after a run on real replicas, from the logs of their actions."""

from __future__ import annotations

import heapq
import itertools
import json
from collections.abc import Iterator, Mapping
from operator import itemgetter
from pathlib import Path
from typing import Any

from rashomon.harness.invariants.monitor import InvariantMonitor
from rashomon.harness.invariants.observations import InvariantChecker
from rashomon.harness.invariants.service import model_of
from rashomon.harness.spec.run import RunSpec
from rashomon.node.machine import Operation
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Outcome, Protocol, Request


def check_recorded_actions(
    spec: RunSpec, protocol: type[Protocol], files: Mapping[str, Path], until_ns: int
) -> InvariantChecker:
    """Replay the replicas' action logs up to `until_ns` (monotonic clock) and check the invariants.

    `until_ns` must precede the copying of the first log. Otherwise a log that was copied later could contain the effect of an
    action that is missing from one copied earlier. Raises `InvariantsBug`.
    """
    machine = MACHINES[spec.machine]
    invariants = InvariantChecker(machine.is_query, machine.weakly_durable)
    options = protocol.Options.model_validate(spec.system.options)
    model = model_of(spec.workload.name)
    monitor = InvariantMonitor(protocol, machine, options, spec.replica_names, invariants, model, spec.initial_members)
    starts = itertools.count(1)
    offsets: dict[str, int] = {}  # request tokens restart at 1 with each incarnation, but must be unique here
    logs = [action_lines(replica, path) for replica, path in files.items()]
    for time_ns, replica, line in heapq.merge(*logs, key=itemgetter(0, 1)):
        if time_ns > until_ns or "end" in line:
            break
        offset = offsets.get(replica, 0)
        if "acts" in line:
            monitor.check_actions(time_ns, replica, [_parse_action(offset, *action) for action in line["acts"]])
        elif "request" in line:
            monitor.request(replica, _request(offset, *line["request"]))
        elif "start" in line:
            offsets[replica] = next(starts) << 40
            monitor.start(time_ns, replica, line["start"])
        elif "clock" in line:
            monitor.clock_changed(replica, *line["clock"])
        elif "wiped" in line or "newcomer" in line:
            monitor.wiped(time_ns, replica, "newcomer" in line)
    monitor.raise_if_buggy()
    return invariants


def action_lines(replica: str, path: Path) -> Iterator[tuple[int, str, dict[str, Any]]]:
    """Yield the time, the replica and the content of each complete line of an action log."""
    with path.open("rb") as file:
        for text in file:
            try:
                line = json.loads(text)
            except ValueError:  # a kill cut this line short, before any of its output left the replica
                continue
            yield line["time"], replica, line


def _parse_action(offset: int, kind: str, peer: str, content: Any, details: Any) -> tuple[str, str, Any, Any]:
    """Convert a recorded action to the tuple that `InvariantMonitor` expects, with decoded values instead of JSON strings."""
    if kind == "reply":
        (type, result), position = details
        return kind, peer, _request(offset, *content), (Outcome(type, result), position)
    return kind, peer, content, details


def _request(offset: int, client: str, sequence: int, operation: Operation, token: int) -> Request:
    return Request(client, sequence, operation, offset + token)
