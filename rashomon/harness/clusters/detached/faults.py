"""`rashomon fault` and `rashomon heal`: finds the cluster, and passes the request to the cluster's controller."""

from __future__ import annotations

import sys
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rashomon.common.errors import BadInput
from rashomon.faults.traits import OptionsByName
from rashomon.harness.clusters.detached.commands import Say, select_cluster
from rashomon.harness.clusters.detached.controller_client import FaultSummary, NotDelivered, send_request
from rashomon.harness.clusters.detached.kinds import DetachedKind
from rashomon.harness.clusters.process_ids import is_alive
from rashomon.harness.clusters.records import ClusterRecord, records

_DELIVERY_SECONDS = 90.0
"""How long to retry while a controller is starting or exiting."""


def inject(kind: str | None, name: str, options: OptionsByName, say: Say) -> FaultSummary:
    """Inject a fault into the cluster of this kind, or of any kind if `kind` is None."""
    import_path = [str(Path(path).absolute()) for path in sys.path]
    return _send(kind, {"inject": name, "options": options, "import_path": import_path}, say)[0]


def heal(kind: str | None, number: int | None, say: Say) -> list[FaultSummary]:
    """Heal the fault with this number, or all faults if `number` is None. Returns the healed faults."""
    return _send(kind, {"heal": number}, say)


def _send(kind: str | None, request: Mapping[str, Any], say: Say) -> list[FaultSummary]:
    try:
        detached_kind, record = select_cluster(kind, say, changes_it=True)
    except BadInput:
        _reject_during_run(None)
        raise
    deadline = time.monotonic() + _DELIVERY_SECONDS
    while True:
        _reject_during_run(detached_kind, record)
        try:
            faults: list[FaultSummary] = send_request(detached_kind.ensure_controller(record), request)
        except NotDelivered:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.2)
        else:
            return faults


def _reject_during_run(kind: DetachedKind | None, record: ClusterRecord | None = None) -> None:
    """Raise `BadInput` if a run is using the selected cluster, or if the user probably means the cluster of a run."""
    is_own = kind is not None and (record is None or record.is_from_here)
    for run in records():
        if run.owner is None or run.controller is not None or not is_alive(run.owner):
            continue
        is_shared = kind is not None and kind.is_shared and run.kind == kind.name
        if is_shared or (not is_own and run.is_from_here):
            raise BadInput(
                f"a run is using the {run.kind} cluster, or the cluster is still starting (process {run.owner.pid}): "
                "wait for that command to end, because a fault by hand would invalidate the verdict of a run"
            )
