"""The facts that the home page shows about a run or an exploration. They are plain data, so that they can be cached."""

from __future__ import annotations

import os
import re
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from typing import Annotated, Literal
from urllib.parse import quote

from pydantic import Field

from rashomon.harness.campaign.case_names import SHRUNK
from rashomon.harness.diagnosis.consistency import ConsistencyTable
from rashomon.harness.report.summary import Status
from rashomon.harness.run_result import RunGuarantees

EntryKind = Literal["run", "exploration", "self-test"]

_LAST_TIME = datetime(9000, 1, 1, tzinfo=UTC).timestamp()


@dataclass(frozen=True)
class ExploredCase:
    """The outcome of one case of an exploration."""

    case: str
    status: Status
    as_expected: bool
    sentence: str
    saved_runs: tuple[str, ...] = ()
    """The names of the run directories that the exploration saved for this case. They are next to its own directory."""
    anomalies: tuple[str, ...] = ()
    valid_seeds: tuple[int, int] = (0, 0)
    """The start and end of a range of seeds whose randomized runs were all valid."""
    valid_regression_seeds: tuple[int, ...] = ()
    """The seeds that failed in earlier explorations, and whose runs were valid in this one."""
    outdated_seeds: tuple[int, ...] = ()
    """The seeds that generated other runs when they failed. They clear no finding."""


@dataclass(frozen=True)
class ResultEntry:
    """A run or an exploration. All strings are plain text."""

    path: str
    """The directory, relative to the results directory."""
    started: Annotated[float, Field(ge=0, le=_LAST_TIME)]
    """The start time, in seconds since the epoch."""
    status: Status
    headline: str
    kind: EntryKind = "run"
    case: str = ""
    as_expected: bool = False
    expected: str = ""
    note: str = ""
    """A sentence that qualifies the verdict, for example because the run was interrupted."""
    system: str = ""
    workload: str = ""
    cluster: str = ""
    faults: str = ""
    verified_faults: str = ""
    seed: str = ""
    figures: str = ""
    """The numbers of operations, the longest outage and the duration, in one line."""
    anomalies: tuple[str, ...] = ()
    settings: str = ""
    """A hash of the size and options of a run. It tells a randomized run from an ordinary run of the same name."""
    tries_next_seed: bool = False
    cases: tuple[ExploredCase, ...] = ()
    guarantees: RunGuarantees | None = None
    """What a run contributes to the consistency report of its campaign."""
    consistency: tuple[ConsistencyTable, ...] = ()
    """The consistency report of an exploration."""

    @property
    def campaign(self) -> str:
        """The campaign's directory, relative to the results directory. Empty if it is the results directory itself."""
        return self.path.rpartition("/")[0]

    @property
    def name(self) -> str:
        return self.path.rpartition("/")[2]

    @property
    def url(self) -> str:
        return directory_url(self.path)

    @property
    def is_unexpected(self) -> bool:
        return not self.as_expected and self.status != "running"

    @property
    def is_shrunk(self) -> bool:
        return self.case.endswith(SHRUNK)

    @property
    def has_special_name(self) -> bool:
        """Whether the name of the case says more than the system, the workload, the faults and the seed."""
        usual = f"{self.system}, {self.workload}, {self.faults}, seed {self.seed}"
        return self.case != usual and not self.cases

    @property
    def is_comparable(self) -> bool:
        return self.kind == "run" and self.status in ("valid", "violation", "unknown", "failed")

    @cached_property
    def text(self) -> str:
        """The text that a search looks at."""
        parts = (self.status, self.kind, self.headline, self.note, self.case, self.system, self.workload, self.cluster)
        cases = (case.case for case in self.cases)
        return "\n".join((*parts, self.faults, f"seed {self.seed}", self.path, *self.anomalies, *cases)).casefold()


def directory_url(path: str) -> str:
    """Return the URL of a directory, given its path relative to the results directory."""
    return f"/{quote(os.fsencode(path))}/" if path else "/"


def start_time(directory: Path, stored: object = None) -> float:
    """Return a start time: the stored ISO 8601 time, or else the time in the directory's name, or else its last change."""
    stamp = re.match(r"\d{8}T\d{6}", directory.name)
    for text in (stored, stamp and stamp.group()):
        try:
            time = datetime.fromisoformat(str(text))
            seconds = time.replace(tzinfo=time.tzinfo or UTC).timestamp()
        except (ValueError, OverflowError):
            continue
        if 0 <= seconds <= _LAST_TIME:
            return seconds
    return min(max(directory.stat().st_mtime, 0), _LAST_TIME)
