"""Remembers which clients of external systems passed or failed their checks, until their files change."""

from __future__ import annotations

import json
from collections.abc import Sequence
from pathlib import Path

from rashomon.common.files import write_atomically
from rashomon.harness.campaign.checks import checkers_of_values
from rashomon.harness.clusters.records import state_directory
from rashomon.harness.sources import is_description_path, source_of
from rashomon.harness.spec.run import Named, RunSpec

PASSED = "checked-clients-4"
"""The name of the directory that holds an empty marker file for each client that passed the check.

The number is the version of the check. Increase it when the check becomes stricter, so that all clients are checked
again.
"""
FAILED = f"{PASSED}-failed"
"""The name of the directory with a JSON file for each client that failed the check: `[workload, bug description]`."""
PASSED_ON_CLUSTER = "checked-on-cluster-1"
"""Like `PASSED`, for the short check on a healthy cluster, if that check has written to every replica of several."""
_PASSED_ON_ONE = f"{PASSED_ON_CLUSTER}-one"
_NEEDS_PEERS = f"{PASSED}-needs-peers"
_VIRTUAL = "-virtual"
"""Ends the names of these directories for checks in virtual time. Such a check has fewer operations, so its success does not
count for real time. A failure in real time may be due to the machine's load, so it does not count for virtual time.
"""


def marker_file(system: str, directory: str = PASSED) -> Path:
    """Return the path of the file that records a client's check. Pass `FAILED` to get the file that records a failure.

    The file is named after a hash of the system's files, so a changed client has no marker.
    """
    source = source_of(system).find()
    assert source is not None  # the campaign that names this system was already loaded
    path = state_directory() / directory
    path.mkdir(exist_ok=True)
    return path / source[1]


def _marker(result: str, in_virtual_time: bool) -> str:
    return result + _VIRTUAL if in_virtual_time else result


def mark_passed(system: str, in_virtual_time: bool = False) -> None:
    marker_file(system, _marker(PASSED, in_virtual_time)).touch()
    marker_file(system, FAILED + _VIRTUAL).unlink(missing_ok=True)
    if not in_virtual_time:
        marker_file(system, FAILED).unlink(missing_ok=True)


def mark_failed(
    system: str, workload: Named, sentence: str, in_virtual_time: bool = False, *, checkers: Sequence[str] = ()
) -> None:
    write_atomically(
        marker_file(system, _marker(FAILED, in_virtual_time)),
        json.dumps([_workload_key(workload, checkers), sentence]),
    )


def known_failure(
    system: str, workload: Named, in_virtual_time: bool = False, *, checkers: Sequence[str] = ()
) -> str | None:
    """Return the description of the bug that the client's last check found, or None.

    The result is also None if that check used another workload or other checkers, or if the system's files have changed since.
    """
    try:
        stated, sentence = json.loads(marker_file(system, _marker(FAILED, in_virtual_time)).read_text("utf-8"))
    except (OSError, ValueError):
        return None
    return str(sentence) if stated == _workload_key(workload, checkers) else None


def _workload_key(workload: Named, checkers: Sequence[str]) -> str:
    options = {name: workload.options.get(name) for name in sorted(workload.stated)}
    return json.dumps([workload.name, options, *checkers_of_values(checkers)])


def has_passed(system: str, in_virtual_time: bool = False) -> bool:
    if not is_description_path(system) or source_of(system).find() is None:
        return False
    return marker_file(system).exists() or (in_virtual_time and marker_file(system, PASSED + _VIRTUAL).exists())


def mark_passed_on_cluster(case: RunSpec) -> None:
    marker_file(case.system.name, PASSED_ON_CLUSTER if meets_followers(case) else _PASSED_ON_ONE).touch()


def has_passed_on_cluster(case: RunSpec) -> bool:
    directories = [PASSED_ON_CLUSTER] if meets_followers(case) else [PASSED_ON_CLUSTER, _PASSED_ON_ONE]
    return any(marker_file(case.system.name, directory).exists() for directory in directories)


def meets_followers(case: RunSpec) -> bool:
    """Return whether the clients of a case write to every replica, and there are several."""
    return case.replicas > 1 and case.clients.mode == "pinned"


def mark_needs_peers(system: str) -> None:
    """Remember that a single replica does not work, because finding that out takes long."""
    marker_file(system, _NEEDS_PEERS).touch()


def needs_peers(system: str) -> bool:
    return marker_file(system, _NEEDS_PEERS).exists()
