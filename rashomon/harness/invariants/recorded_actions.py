"""Judges the invariants of a protocol after a run on real replicas, from the files in which they wrote what they did."""

from __future__ import annotations

import heapq
import itertools
import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from rashomon.harness.invariants.monitor import InvariantMonitor
from rashomon.harness.invariants.observations import InvariantChecker
from rashomon.harness.invariants.service import model_of
from rashomon.harness.spec import RunSpec
from rashomon.node.bugs import with_bugs
from rashomon.node.machine import Operation
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Outcome, Request


def judge_acts(spec: RunSpec, files: Mapping[str, Path], until_ns: int) -> InvariantChecker:
    """Judge what all replicas did up to a time of the machine's monotonic clock; `rashomon.node.acts` describes the files.

    `until_ns` must be before the first file was copied: else a later one may tell what follows from the missing end of another.
    """
    machine, protocol = MACHINES[spec.machine], with_bugs(spec.system.name, spec.system.bugs)
    invariants = InvariantChecker(machine.is_query, machine.weakly_durable)
    options = protocol.Options.model_validate(spec.system.options)
    model = model_of(spec.workload.name)
    judge = InvariantMonitor(protocol, machine, options, spec.replica_names, invariants, model, spec.first_members)
    starts = itertools.count(1)
    offsets: dict[str, int] = {}  # every start of a replica counts its tokens from 1; the invariants need unique ones
    for time_ns, replica, line in heapq.merge(*(_lines(replica, path) for replica, path in files.items())):
        if time_ns > until_ns or "end" in line:
            break
        if "acts" in line:
            judge.judge(time_ns, replica, [_act(offsets.get(replica, 0), *act) for act in line["acts"]])
        elif "request" in line:
            judge.request(replica, _request(offsets.get(replica, 0), *line["request"]))
        elif "start" in line:
            offsets[replica] = next(starts) << 40
            judge.start(time_ns, replica, line["start"])
        elif "clock" in line:
            judge.clock_changed(replica, *line["clock"])
        elif "wiped" in line or "newcomer" in line:
            judge.wiped(time_ns, replica, "newcomer" in line)
    return invariants


class _ActionLine(dict[str, Any]):
    """A line of a file. Lines are never compared, also if their times and replicas are equal."""

    def __lt__(self, other: object) -> bool:
        return False


def _lines(replica: str, path: Path) -> Iterator[tuple[int, str, _ActionLine]]:
    with path.open("rb") as file:
        for text in file:
            try:
                line = _ActionLine(json.loads(text))
            except ValueError:  # torn by a kill: nothing of it has left the replica
                continue
            yield line["time"], replica, line


def _act(offset: int, what: str, peer: str, content: Any, more: Any) -> tuple[str, str, Any, Any]:
    """The act as `rashomon.harness.invariants.monitor` describes it, with values instead of texts."""
    if what == "reply":
        (type, result), position = more
        return what, peer, _request(offset, *content), (Outcome(type, result), position)
    return what, peer, content, more


def _request(offset: int, client: str, sequence: int, operation: Operation, token: int) -> Request:
    return Request(client, sequence, operation, offset + token)
