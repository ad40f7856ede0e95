"""Watches which files a system uses, to notice a new version, and to decide whether several of its clusters may run at once."""

from __future__ import annotations

import threading
from dataclasses import dataclass, field
from pathlib import Path

from rashomon.harness.clusters.tracing.used_files import UsedFiles, why_no_tracing
from rashomon.harness.errors import BadInput
from rashomon.harness.explore.real.display import SearchDisplay
from rashomon.harness.explore.real.loaded_files import (
    OBSERVED_SECONDS,
    directory_to_observe,
    observe_files,
    select_loaded_files,
    shared_files,
)
from rashomon.harness.explore.real.preliminary import PreliminaryCluster
from rashomon.harness.explore.real.search import Search
from rashomon.harness.explore.real.trials import Trial


@dataclass
class SystemFileUse:
    """Executes at most one watched run for each system. If that run fails, the next invocation tries again."""

    display: SearchDisplay
    search: Search
    results: Path
    interrupt: threading.Event
    is_trusted: bool
    """Whether the user has asked for several clusters, which then run even if their files cannot be watched."""
    cluster: PreliminaryCluster = field(default_factory=PreliminaryCluster)
    is_separate: dict[int, bool] = field(default_factory=dict)
    """By the index of the system, whether its clusters cannot disturb each other."""
    _used_by_subject: dict[int, UsedFiles | None] = field(default_factory=dict)

    def note_loaded_files(self, trial: Trial) -> None:
        """Store which files the system of a run loads, unless the search knows that."""
        loaded = self.search.state.loaded_files
        here = directory_to_observe(self.search.subjects[trial.subject])
        if here is None or trial.subject in loaded or trial.subject in self._used_by_subject:
            return
        if used := self._used_files(trial):
            loaded[trial.subject] = select_loaded_files(used, here, self.results)
        elif problem := why_no_tracing():
            self.display.remark(f"A change of the programs may go unnoticed: {problem}")

    def allows_other_clusters(self, trial: Trial) -> bool:
        """Return whether the system of a run may have several clusters. No cluster may be running."""
        if trial.subject not in self.is_separate:
            self.is_separate[trial.subject] = self._has_separate_files(trial)
        return self.is_separate[trial.subject]

    def require_known_files(self, trial: Trial) -> None:
        """Raise `BadInput` unless the programs of a system are known, and its clusters can share a worker."""
        subject = self.search.subjects[trial.subject]
        knows_programs = directory_to_observe(subject) is None or trial.subject in self.search.state.loaded_files
        if not (knows_programs and subject.system.has_private_files):
            start = f"{subject.name} cannot run on other machines, because"
            if (shared := self._shared_files(trial)) is None:
                if self.interrupt.is_set():
                    return
                reason = why_no_tracing() or "the watched run failed"
                raise BadInput(f"{start} the files of its replicas are unknown ({reason}): try it without --executor")
            if shared:
                raise BadInput(
                    f"{start} a replica wrote {shared[0]} outside its directory: fix that, or remove --executor"
                )
        self.is_separate[trial.subject] = True

    def may_share_files(self, trial: Trial) -> bool:
        """Return whether rare code could use a file that the watched run has not shown. Built-in systems use none."""
        subject = self.search.subjects[trial.subject]
        return not (subject.system.has_private_files or subject.is_builtin)

    def _has_separate_files(self, trial: Trial) -> bool:
        subject = self.search.subjects[trial.subject]
        if not subject.has_movable_clusters:
            return False
        if not self.may_share_files(trial):
            return True
        if (shared := self._shared_files(trial)) is not None:
            if shared:
                self.display.remark(
                    f"One cluster runs at a time, because a replica wrote outside its directory: {shared[0]}"
                )
            return not shared
        if not (self.is_trusted or self.interrupt.is_set()):
            self.display.remark(
                "One cluster runs at a time, because the files of the replicas could not be watched with strace. If they "
                "stay in the replicas' directories, pass --jobs N."
            )
        return self.is_trusted

    def _shared_files(self, trial: Trial) -> list[Path] | None:
        """Return the files that a replica wrote outside its directory, or None if no run could be watched."""
        description = self.search.subjects[trial.subject].description_file
        assert description is not None
        used = self._used_files(trial)
        return shared_files(used, description.parent) if used else None

    def _used_files(self, trial: Trial) -> UsedFiles | None:
        if trial.subject not in self._used_by_subject:
            self._used_by_subject[trial.subject] = None if why_no_tracing() else self._watch(trial)
        return self._used_by_subject[trial.subject]

    def _watch(self, trial: Trial) -> UsedFiles | None:
        with self.display.progress(trial, OBSERVED_SECONDS) as progress:
            return observe_files(self.search.plans[trial.subject], trial.choice, self.cluster, progress, self.interrupt)
