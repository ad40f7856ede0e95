"""Saves the replicas' logs of a run whose process was killed, before the cluster is removed.

The guard of a local cluster does this, because it has the secrets that the logs must not show.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Any

from rashomon.faults.cluster import ClusterError
from rashomon.secrets.redact import copy_redacted

LOGS = "logs"
"""The key of `ClusterRecord.facts` with the directory in which the cluster's run saves the logs."""
logs_of_run: ContextVar[str] = ContextVar("logs_of_run", default="")


@contextmanager
def rescuing_logs_to(directory: Path) -> Iterator[None]:
    """Record `directory` as the place for the logs of the clusters that start within the block."""
    token = logs_of_run.set(str(directory.absolute()))
    try:
        yield
    finally:
        logs_of_run.reset(token)


def lacks_logs(facts: Mapping[str, Any]) -> bool:
    """Return whether a cluster's run still exists, and has no logs."""
    logs: str = facts.get(LOGS, "")
    return bool(logs) and Path(logs).parent.is_dir() and not Path(logs).exists()


def rescue_logs(facts: Mapping[str, Any], data: Path, save_others: Callable[[Path], None] | None = None) -> None:
    """Save the logs of a cluster's processes, which are in `data`. `save_others` adds further logs to a directory."""
    if not lacks_logs(facts):
        return
    logs = Path(facts[LOGS])
    draft = logs.with_suffix(".unfinished")
    with suppress(OSError):
        draft.mkdir(exist_ok=True)
        for log in data.glob("*.log"):
            copy_redacted(log, draft / log.name)
        if save_others:
            with suppress(ClusterError):
                save_others(draft)
        draft.rename(logs)
