"""Observes which files the replicas of a system execute and load, so that a resumed search notices a new version.

A short run without a verdict has the workload, the maintenance tasks and a restart. Of the files that it uses, these count:

- all code, wherever it is: executables, libraries, scripts, modules, and the sources of a build;
- the other files of the project that are only read, such as a configuration.

A file that any replica writes is data or a log, and so are its neighbors in a subdirectory, unless they are code. One or two
written files, such as a PID file and a log, make data only of the neighbors with the same suffix.

If the replicas cannot be watched, as without `strace`, all code and configuration of the project counts, and so do the other
files that Git tracks.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from rashomon.common.errors import BadInput, RashomonError
from rashomon.common.files import is_code
from rashomon.common.yaml_document import read_document
from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.executables.private_files import KERNEL_DIRECTORIES
from rashomon.harness.clusters.used_files import UsedFiles
from rashomon.harness.engine.phases import ProgressDisplay
from rashomon.harness.runs.run import run
from rashomon.harness.systems.compose.configuration import read_text
from rashomon.search.real.choice import RunChoice
from rashomon.search.real.plan import Plan
from rashomon.search.real.playbook import PATTERNS
from rashomon.search.real.preliminary import PreliminaryCluster
from rashomon.search.real.programs import digest_program, files_in, is_skipped, project_of
from rashomon.search.real.state import LoadedFiles
from rashomon.search.real.subject import Subject
from rashomon.search.saved_searches import digest_file
from rashomon.secrets.settings import CONFIGURATION

OBSERVED_SECONDS = 2
_RECOVERY_SECONDS = 2
_RESTART = "all are restarted"
_RESTART_SECONDS = 1.25
_MAX_FILES = 5000
_MIN_DATA_FILES = 3  # a PID file and a log may be next to a configuration
_DIGEST_LENGTH = 16  # the saved search stays small
_PROGRAM_HEADERS = (b"\x7fELF", b"#!")
_ALIAS_OF_HERE = "/tmp/rashomon-here"
"""The value that `executables/inside.py` gives `$HERE` if the programs cannot use the real path."""
_COMPILED_MODULES = "__pycache__"


def directory_to_observe(subject: Subject) -> Path | None:
    """Return the directory of the user's description, or None if its replicas are not local processes of the run."""
    description = subject.description_file
    traits = subject.system.traits
    if description is None or subject.is_builtin or traits.is_attached or not traits.has_local_files:
        return None
    return description.parent


def observe_files(
    plan: Plan, choice: RunChoice, cluster: PreliminaryCluster, progress: ProgressDisplay, interrupt: threading.Event
) -> UsedFiles | None:
    """Execute the short run, and return None if it fails. `choice` is the model for a system that has only flows."""
    subject = plan.subject
    if subject.workloads:
        choice = plan.without_faults(subject.first_workload)
        choice = replace(choice, has_maintenance=subject.allows_maintenance, is_value_test=True)
    choice = replace(choice, seconds=OBSERVED_SECONDS, recovery_seconds=_RECOVERY_SECONDS)
    ((fault, options),) = PATTERNS[_RESTART].faults.items()
    restarting = choice.with_faults(_RESTART, [{fault: {**options, "at_seconds": [_RESTART_SECONDS]}}])
    may_restart = subject.allowed(fault, {}) is not None and not subject.why_impossible(restarting)
    with (
        TemporaryDirectory(prefix="rashomon-run-") as directory,
        suppress(RashomonError, ClusterError),
        closing(cluster),
    ):
        case = subject.case(restarting if may_restart else choice)
        if not (cluster.is_traced and subject.workloads):  # flows expect an empty store
            cluster.close()
        run(case, Path(directory, "run"), progress, interrupt, cluster.creator_for(case))
        return None if interrupt.is_set() else cluster.stop_and_list_files()
    return None


def select_loaded_files(used: UsedFiles, here: Path, results: Path) -> LoadedFiles:
    """Return the digests of the files that count. `here` is the directory of the description."""
    project = project_of(here)
    executed, read, inspected = (
        set(filter(os.path.isfile, _real_paths(paths, here))) for paths in (used.executed, used.read, used.inspected)
    )
    written = set(_real_paths(used.written, here))  # a new file exists only in the cluster's private view
    data = [path for path in used.written if path.parent not in (here, project)]
    written_by_directory = Counter(path.parent for path in data)
    data_kinds = {(path.parent, path.suffix) for path in data}
    results = results.resolve()

    def is_input(path: Path) -> bool:
        parents = [
            parent for parent in path.parents if parent.is_relative_to(project) and not here.is_relative_to(parent)
        ]
        is_own = path.is_relative_to(project) and not any(is_skipped(parent, results) for parent in parents)
        is_data = written_by_directory[path.parent] >= _MIN_DATA_FILES or (path.parent, path.suffix) in data_kinds
        return is_own and not is_data

    def name_of(path: Path) -> str:
        if path.is_relative_to(project):
            return _relative_name(path, here)
        return path.name if shutil.which(path.name) == str(path) else str(path)

    loaded = {*executed, *(path for path in read if _has_program_header(path) or is_input(path))}
    loaded |= {path for path in read | inspected if path.suffix and is_code(path)}
    paths = sorted(loaded - written, key=lambda path: (not path.is_relative_to(project), path not in executed, path))
    return LoadedFiles(
        digests={name_of(path): digest_file(path)[:_DIGEST_LENGTH] for path in paths[:_MAX_FILES]},
        written=sorted(os.path.relpath(path, here) for path in written if path.is_relative_to(project)),
    )


def select_project_files(here: Path, results: Path) -> LoadedFiles:
    """Return the digests of the files that count if the replicas cannot be watched. Those below `here` come first."""
    project = project_of(here)
    paths = dict.fromkeys([*files_in(here, results), *files_in(project, results)])
    tracked = _tracked_files(project)
    recognized = [path for path in paths if is_code(path) or _is_configuration(path)]
    candidates = dict.fromkeys([*recognized, *(path for path in paths if path in tracked)])
    own = [path for path in candidates if path.is_file() and not _is_campaign(path)]
    digests = {_relative_name(path, here): digest_file(path)[:_DIGEST_LENGTH] for path in own[:_MAX_FILES]}
    return LoadedFiles(digests=digests, is_observed=False)


def _tracked_files(project: Path) -> set[Path]:
    """Return the files that Git tracks. There are none outside a checkout, or without Git."""
    command = ["git", "ls-files", "-z", "--recurse-submodules"]
    try:
        names = subprocess.run(command, cwd=project, capture_output=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        return set()
    return {project / os.fsdecode(name) for name in names.split(b"\0") if name}


def _is_configuration(path: Path) -> bool:
    has_variables = "env" in path.name.split(".")[1:]
    return has_variables or bool(CONFIGURATION.fullmatch(path.suffix))


def _is_campaign(path: Path) -> bool:
    """Return whether a file is a campaign, such as a saved finding."""
    with suppress(BadInput):
        if not is_code(path) and "systems" in read_text(path):  # parsing all files would be slow
            data = read_document(path).data
            return isinstance(data, dict) and "systems" in data
    return False


def _relative_name(path: Path, here: Path) -> str:
    return os.path.join(os.curdir, os.path.relpath(path, here))  # noqa: PTH118 (a path would drop the dot)


def _real_paths(paths: set[Path], here: Path) -> Iterator[Path]:
    """Yield the paths in directories outside the cluster, which has been removed, except those of the kernel and of caches."""
    for seen in paths:
        path = here / seen.relative_to(_ALIAS_OF_HERE) if seen.is_relative_to(_ALIAS_OF_HERE) else seen
        is_volatile = any(map(path.is_relative_to, KERNEL_DIRECTORIES)) or path.parent.name == _COMPILED_MODULES
        if not is_volatile and os.path.isdir(path.parent):  # noqa: PTH112 (it never raises)
            yield path


def _has_program_header(path: Path) -> bool:
    with suppress(OSError), path.open("rb") as file:
        return file.read(4).startswith(_PROGRAM_HEADERS)
    return False


def changed_files(loaded: LoadedFiles, here: Path) -> list[str]:
    """Return the names of the files with another content. A missing file may only be missing on this machine."""
    return [
        os.path.normpath(name)
        for name, digest in loaded.digests.items()
        if (current := digest_program(name, here)) and current[:_DIGEST_LENGTH] != digest
    ]
