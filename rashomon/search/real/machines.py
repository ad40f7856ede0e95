"""The places where a search in real systems executes several runs at once: this machine, or the workers of an executor."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Protocol

from rashomon.common.errors import BadInput, RunFailed
from rashomon.common.files import PACKAGE_DIRECTORY, locked
from rashomon.harness.campaign.requirements import check_requirements
from rashomon.harness.clusters.cleanup import clean_up
from rashomon.harness.clusters.used_files import why_no_tracing
from rashomon.harness.runs.archive import pack_run, unpack_run
from rashomon.harness.runs.directories import referenced_files
from rashomon.harness.runs.known_commands import remember_scripts
from rashomon.harness.sources import files_of_system
from rashomon.harness.spec.run import RunSpec
from rashomon.search.capacity import Capacity
from rashomon.search.executor import Caller, RemoteExecutor
from rashomon.search.real.execution import RunReport, RunRequest, execute_in_worker
from rashomon.search.real.loaded_files import directory_to_observe
from rashomon.search.real.outcomes import after_announcement
from rashomon.search.real.programs import digest_program, digest_programs
from rashomon.search.real.search import Search
from rashomon.search.real.state import LoadedFiles
from rashomon.search.real.subject import Subject
from rashomon.search.real.trials import RunOutcome, Trial
from rashomon.search.saved_searches import Digests
from rashomon.search.worker_processes import WorkerProcesses


class ClusterMachines(Protocol):
    has_unknown_load: bool
    """Whether even the search's only run may have other clusters next to it."""

    def prepare(self, trial: Trial, caller: Caller) -> None:
        """Raise `BadInput` if the machines cannot run the system of a trial."""

    def has_room(self, running: int) -> bool:
        """Return whether another cluster may start now."""

    def expected_clusters(self) -> float:
        """Estimate the average number of clusters that run at once."""

    def execute(self, request: RunRequest, caller: Caller) -> RunOutcome:
        """Execute a run in another process."""


class LocalMachine:
    has_unknown_load = False

    def __init__(self, workers: WorkerProcesses, capacity: Capacity, search: Search) -> None:
        self._workers = workers
        self._capacity = capacity
        self._has_movable_clusters = any(subject.has_movable_clusters for subject in search.subjects)

    def prepare(self, trial: Trial, caller: Caller) -> None:
        pass

    def has_room(self, running: int) -> bool:
        return self._capacity.has_room()

    def expected_clusters(self) -> float:
        return self._capacity.expected_clusters() if self._has_movable_clusters else 1

    def execute(self, request: RunRequest, caller: Caller) -> RunOutcome:
        return self._workers.call(partial(execute_in_worker, request), caller)


class RemoteMachines:
    has_unknown_load = True

    def __init__(self, executor: RemoteExecutor, search: Search) -> None:
        self._executor = executor
        self._search = search
        self._system_by_subject: dict[int, RemoteSystem] = {}

    def prepare(self, trial: Trial, caller: Caller) -> None:
        if trial.subject in self._system_by_subject:
            return
        subject = self._search.subjects[trial.subject]
        loaded = self._search.state.loaded_files.get(trial.subject)
        is_known = loaded is not None and loaded.is_observed
        if not is_known and directory_to_observe(subject) and not caller.interrupt.is_set():
            raise BadInput(
                f"{subject.name} cannot run on other machines, because the files of its replicas are unknown "
                f"({why_no_tracing() or 'the watched run failed'}): try it without --executor"
            )
        system = RemoteSystem(self._executor, subject, loaded)
        system.check_workers(caller)
        self._system_by_subject[trial.subject] = system

    def has_room(self, running: int) -> bool:
        return running < self._executor.jobs

    def expected_clusters(self) -> float:
        return self._executor.jobs

    def execute(self, request: RunRequest, caller: Caller) -> RunOutcome:
        return self._system_by_subject[request.trial.subject].execute(request, caller)


@dataclass(frozen=True)
class _Installation:
    """What a machine needs for the runs of a system."""

    cases: list[RunSpec]
    files: Digests
    """By absolute path, or by the name of a program on the `PATH`."""
    programs: Digests


class RemoteSystem:
    """Executes the runs of one system through a `RemoteExecutor`."""

    def __init__(self, executor: RemoteExecutor, subject: Subject, loaded: LoadedFiles | None) -> None:
        description = subject.description_file
        assert description is not None
        names = [str(path) for path in (*files_of_system(description), *referenced_files(description))]
        for name in loaded.digests if loaded else ():
            if not Path(name).is_relative_to(PACKAGE_DIRECTORY):  # the executor compares Rashomon, wherever it is
                names.append(str(description.parent / name) if "/" in name else name)
        files = {name: digest for name in names if (digest := digest_program(name))}
        cases = list(subject.cases)
        self._installation = _Installation(cases, files, digest_programs(cases[:1], Path()))
        self._executor = executor

    def check_workers(self, caller: Caller) -> None:
        """Raise `BadInput` if one of the current workers cannot run the system. Later ones are checked by `execute`."""
        self._executor.call_everywhere(partial(_check_machine, self._installation), caller)

    def execute(self, request: RunRequest, caller: Caller) -> RunOutcome:
        """Execute a run on any worker, and fill its directory on this machine."""
        kinds = set()

        def report(message: RunReport) -> None:
            kinds.add(message.kind)
            caller.report(message)

        remember_scripts(request.case)
        with locked(request.directory):
            function = partial(_execute_and_pack, self._installation, request)
            outcome, archive = self._executor.call(function, replace(caller, report=report))
            try:
                unpack_run(archive, request.directory)
            except RunFailed as error:
                failure = RunOutcome("failed", f"{error}; its verdict was {outcome.verdict}", outcome.folder)
                return after_announcement(failure) if outcome.verdict == "violation" else failure
        if "violation" in kinds and outcome.verdict == "valid":
            return RunOutcome("failed", "its worker was lost, and a repeat on another worker was valid", outcome.folder)
        if "violation" in kinds and outcome.verdict == "unknown" and outcome.set_aside != "missing":
            return replace(outcome, set_aside=None, failed_after_violation=True)  # this may be such a repeat too
        return outcome


# On the workers

_checked: list[_Installation] = []


def _check_machine(installation: _Installation, caller: Caller) -> None:
    if installation in _checked:
        return
    for name, digest in installation.files.items():
        _require_same(name, digest, digest_program(name))
    check_requirements(installation.cases)
    programs = digest_programs(installation.cases[:1], Path())
    for name, digest in installation.programs.items():
        _require_same(name, digest, programs.get(name))
    clean_up()  # a killed worker leaves the files of its clusters
    _checked.append(installation)


def _require_same(name: str, expected: str, found: str | None) -> None:
    if found != expected:
        problem = "has another version of" if found else "lacks"
        raise BadInput(f"it {problem} {name}: install the same file at the same path on all machines")


def _execute_and_pack(installation: _Installation, request: RunRequest, caller: Caller) -> tuple[RunOutcome, bytes]:
    _check_machine(installation, caller)
    with TemporaryDirectory(prefix="rashomon-run-") as parent:
        directory = Path(parent, request.directory.name)
        outcome = execute_in_worker(replace(request, directory=directory), caller)
        archive = pack_run(directory, request.directory)

    def moved(text: str) -> str:
        return text.replace(str(directory), str(request.directory))

    sentences = {number: moved(sentence) for number, sentence in outcome.sentences.items()}
    return replace(outcome, folder=str(request.directory), reason=moved(outcome.reason), sentences=sentences), archive
