"""Adds to the findings that follow a kill what is needed to check them without Rashomon: see `CrashEvidence`."""

from __future__ import annotations

import math
import tarfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from tempfile import TemporaryDirectory

from rashomon.checking.checkers.result import CheckResult, CrashEvidence, Finding, KeptFiles
from rashomon.checking.checkers.run.liveness import CRASHED, NO_PROGRESS
from rashomon.checking.history.faults import RecordedInjection
from rashomon.common.text import list_first
from rashomon.harness.clusters.disks.restart_files import RestartArchive
from rashomon.harness.diagnosis.fault_kinds import faults_behind
from rashomon.secrets.redact import redact

_DIRECTORY = "crashes"
_PACKED = "crashes.tar.gz"
"""One archive, because a replica chooses the names of its files, and a CI server rejects names such as `localhost:8000`."""
_MAX_STATES = 4
_MAX_ENTRIES = 2


def with_crash_evidence(
    checks: Sequence[CheckResult], faults: Sequence[RecordedInjection], archive: RestartArchive, directory: Path
) -> list[CheckResult]:
    """Return the checks with evidence for their findings. Files are kept only for the first of each anomaly and cause."""
    try:
        with TemporaryDirectory() as temporary:
            explained = _with_evidence(checks, faults, archive, cache(partial(_save, archive, Path(temporary))))
            if (unpacked := Path(temporary, _DIRECTORY)).exists():
                (directory / _PACKED).touch(0o600)
                with tarfile.open(directory / _PACKED, "w:gz", compresslevel=1) as packed:
                    packed.add(unpacked, _DIRECTORY)
        return explained
    except OSError as error:
        with suppress(OSError):
            (directory / _PACKED).unlink()  # the results may need the space
        return _with_evidence(
            checks, faults, archive, partial(_not_kept, f"they could not be written ({error.strerror})")
        )


def _with_evidence(
    checks: Sequence[CheckResult],
    faults: Sequence[RecordedInjection],
    archive: RestartArchive,
    keep: Callable[[int, str], KeptFiles],
) -> list[CheckResult]:
    kinds: set[tuple[str, str]] = set()

    def with_evidence(finding: Finding) -> Finding:
        if not (finding.operations or finding.anomaly in (CRASHED, NO_PROGRESS)):
            return finding
        outages = _Outages(finding, faults)
        kind = finding.anomaly, finding.explanation.cause_kind if finding.explanation else ""
        restarts = [] if kind in kinds else outages.restarts(archive)
        kept = [keep(*restart) for restart in restarts if archive.get(*restart)]
        if kept:
            kinds.add(kind)
        states = [
            *outages.describe_partial_files(),
            *outages.describe_direct_writes(),
            *outages.describe_replacements(),
            *outages.describe_entries(),
        ]
        return replace(finding, crash=CrashEvidence(states, kept)) if states or kept else finding

    return [
        replace(check, findings=list(map(with_evidence, check.findings))) if check.verdict == "violation" else check
        for check in checks
    ]


class _Outages:
    """The faults around the end of a proof. The damage was done between its last two operations."""

    def __init__(self, finding: Finding, faults: Sequence[RecordedInjection]) -> None:
        self._crashed = finding.replica_exit.replica if finding.replica_exit else ""
        self._keys = {str(operation["key"]) for operation in finding.operations if "key" in operation}
        calls = sorted(operation.get("call") or 0 for operation in finding.operations)
        returns = [operation.get("return") or 0 for operation in finding.operations]
        end = max([*calls, *returns], default=finding.prefix_end or math.inf)
        self._since = calls[-2] if len(calls) > 1 else end
        self._earlier = [fault for fault in faults if fault.begun_at <= end and self._replicas(fault)]
        self._behind = faults_behind(self._earlier, self._since, end)

    def _replicas(self, fault: RecordedInjection) -> list[str]:
        return [replica for replica in fault.targets if self._crashed in ("", replica)]

    def restarts(self, archive: RestartArchive) -> list[tuple[int, str]]:
        """Return the first and the last kill between those operations, or else the last before, with their replicas."""
        kills = [fault for fault in self._behind if any(archive.get(fault.number, name) for name in fault.targets)]
        between = [fault for fault in kills if fault.began >= self._since]
        chosen = [*between[:1], *between[1:][-1:]] or kills[-1:]
        return [(fault.number, replica) for fault in chosen for replica in self._replicas(fault)]

    def describe_partial_files(self) -> list[str]:
        """Describe the nearest partly written files. An earlier one counts too, because a store may append behind it."""
        losses = [fault for fault in self._earlier if any(map(fault.partial_files, self._replicas(fault)))]
        before = [fault for fault in losses if fault.began < self._since]
        sentences = [
            f"{fault.title} left {replica}'s {file.describe(name)}. {file.describe_file_systems()}"
            for fault in (*before[-1:], *losses[len(before) :][:1])
            for replica in self._replicas(fault)
            for name, file in fault.partial_files(replica).items()
        ]
        if len(sentences) > _MAX_STATES:
            sentences[_MAX_STATES:] = ["The evidence of the faults lists more partly written files."]
        return sentences

    def describe_direct_writes(self) -> list[str]:
        """Say if a power loss between those operations discarded writes that some disks would have kept."""
        sentences = [
            f"{fault.title} discarded direct writes to {replica}'s {name}, which only a disk with a volatile cache loses."
            for fault in self._earlier
            if fault.began >= self._since
            for replica in self._replicas(fault)
            for name in fault.direct_files(replica)
        ]
        return sentences[:1]

    def _nearest_power_loss(self) -> list[RecordedInjection]:
        """Return the first power loss between those operations, or else the last before, if there is any."""
        losses = [fault for fault in self._behind if fault.is_power_loss]
        return [fault for fault in losses if fault.began >= self._since][:1] or losses[-1:]

    def describe_replacements(self) -> list[str]:
        """Say if the nearest power loss discarded data that ext4 would have stored before a rename."""
        sentences = [
            f"{fault.title} discarded the data with which {replica}'s {list_first(names, _MAX_ENTRIES)} had replaced another "
            "file by a rename, without a sync. XFS can lose such data. ext4 keeps it, or else the replaced file, unless it "
            "is mounted with `noauto_da_alloc`."
            for fault in self._nearest_power_loss()
            for replica in self._replicas(fault)
            if (names := fault.emptied_replacements(replica))
        ]
        return sentences[:1]

    def describe_entries(self) -> list[str]:
        """Name the directory entries that the nearest power loss undid."""
        sentences = []
        for fault in self._nearest_power_loss():
            for replica in self._replicas(fault):
                entries = list(fault.undone_entries(replica).values())
                if entries := [entry for entry in entries if any(key in entry for key in self._keys)] or entries:
                    sentences.append(
                        f"{fault.title} undid {replica}'s {list_first(entries, _MAX_ENTRIES)}. "
                        "Until the directory is synced, ext4 can lose such a change."
                    )
        return sentences[:1]


def _save(archive: RestartArchive, directory: Path, kill: int, replica: str) -> KeptFiles:
    files = archive.get(kill, replica)
    assert files is not None
    if files.problem:
        return _not_kept(files.problem, kill, replica)
    name = f"{_DIRECTORY}/{kill}-{replica}"
    (directory / _DIRECTORY).mkdir(0o700, exist_ok=True)
    return KeptFiles(replica, kill, name, redact(files.command), files.save(directory / name), archive=_PACKED)


def _not_kept(problem: str, kill: int, replica: str) -> KeptFiles:
    return KeptFiles(replica, kill, remarks=[f"The files of {replica} after fault #{kill} were not kept: {problem}."])
