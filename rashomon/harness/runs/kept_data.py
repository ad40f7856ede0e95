"""Keeps the replicas' directories and the traffic of a run that is not valid, for `--keep-data`.

The cluster is gone before the verdict is known. The directories are therefore always saved, with hard links where
possible, and removed again if the run is valid.
"""

from __future__ import annotations

import os
import shutil
import stat
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from pathlib import Path

from rashomon.faults.cluster import ClusterError
from rashomon.faults.parallel import in_parallel
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.runs.results import RunRecord

_DATA = "data"
_PCAP = "traffic.pcap"
_is_wanted = ContextVar("keeps_data", default=False)


@contextmanager
def keeping_data() -> Iterator[None]:
    """Keep the data of the failed runs that start within the block."""
    token = _is_wanted.set(True)
    try:
        yield
    finally:
        _is_wanted.reset(token)


def keeps_data() -> bool:
    return _is_wanted.get()


def save_data(cluster: RealCluster, record: RunRecord) -> None:
    """Kill the replicas and save their directories, if that is wanted and the directories are on this machine."""
    if not _is_wanted.get():
        return
    try:
        directories = {replica: cluster.host.paths(replica)[1] for replica in cluster.replicas}
    except ClusterError:
        return
    try:
        in_parallel(cluster.kill, cluster.replicas)
        (record.directory / _DATA).mkdir(mode=0o700)  # unlike logs, the files are not redacted
        for replica, directory in directories.items():
            copy_regular_files(directory, record.directory / _DATA / replica)
    except (OSError, ClusterError) as error:
        shutil.rmtree(record.directory / _DATA, ignore_errors=True)  # the results may need the space
        record.note(f"the replicas' directories could not be kept: {error}")


def keep_data_if_failed(record: RunRecord) -> None:
    """Remove the saved directories if the run is valid. Otherwise save the traffic too, and say where the files are."""
    if not _is_wanted.get():
        return
    data = record.directory / _DATA
    pcap = record.directory / _PCAP
    if record.results().verdict == "valid":
        shutil.rmtree(data, ignore_errors=True)
        return
    kept = [f"the replicas' directories are kept in {data}"] if data.exists() else []
    if record.recording is not None:
        try:
            record.recording.write_pcap(pcap)
            kept.append(f"the traffic is kept in {pcap}")
        except OSError as error:
            pcap.unlink(missing_ok=True)  # the results may need the space
            record.note(f"the traffic could not be kept: {error}")
    if kept:
        record.notes.insert(0, ", and ".join(kept))
    else:
        record.note("--keep-data kept nothing: it needs replicas that Rashomon started as processes or containers")


def copy_regular_files(source: Path, target: Path) -> None:
    """Copy a directory without its symbolic links, sockets and pipes, which a run directory must not contain."""
    for parent, _, names in os.walk(source):
        directory = target / Path(parent).relative_to(source)
        directory.mkdir()
        for file in (Path(parent, name) for name in names):
            if stat.S_ISREG(file.lstat().st_mode):
                try:
                    (directory / file.name).hardlink_to(file)
                except OSError:  # another file system
                    shutil.copy2(file, directory)
