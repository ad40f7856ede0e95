"""Finds the history in a directory that Rashomon, Jepsen or Maelstrom wrote, and the settings of its test.

Jepsen and Maelstrom write this tree, in which `latest` and `current` are symbolic links:

    store/latest, store/current
    store/TEST/latest, store/TEST/current
    store/TEST/20260302T100000.000Z/history.edn, history.txt, results.edn, jepsen.log
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.checking.history.formats.text import open_text
from rashomon.common.errors import BadInput
from rashomon.common.files import exists_or_raise, reject_links

RUN_HISTORY = "history.jsonl"
_JEPSEN_HISTORIES = ("history.edn", "history.txt")
"""The names of Jepsen's history files, in order of preference. Only `history.edn` has timestamps."""
_MAELSTROM_FILES = ("node-logs", "net-journal", "messages.svg")
"""The names that only Maelstrom writes next to a history."""
_LINKS = ("latest", "current")
START_TIME = re.compile(r"\d{8}T\d{6}(?:\.\d+)?(?:Z|[+-]\d\d(?::?\d\d)?)?")
"""Matches the timestamp at the start of the directory name of a Jepsen run."""
_HEAD_CHARACTERS = 1 << 16
_WORKLOAD = re.compile(r"^[ {]:workload :([\w-]+)", re.MULTILINE)
_CONSISTENCY_MODELS = re.compile(r"^[ {]:consistency-models\s+[(\[]([\w\s:-]*)", re.MULTILINE)


def is_history_of_run(path: Path) -> bool:
    """Return whether the file is the history in the directory of a Rashomon run."""
    return path.name == RUN_HISTORY and (path.parent / "run.yaml").is_file()


def is_history_of_maelstrom(path: Path) -> bool:
    """Return whether the file is in the directory of a Maelstrom run."""
    return not is_history_of_run(path) and any(os.path.lexists(path.parent / name) for name in _MAELSTROM_FILES)


def find_history(path: Path) -> Path:
    """Return the history file for `path`: the path itself if it is not a directory, or else the history inside it.

    If a directory has several Jepsen runs, the latest is chosen. Raises `BadInput` if the directory has no history.
    """
    try:
        if not exists_or_raise(path) or not path.is_dir():
            return path
        if exists_or_raise(path / RUN_HISTORY):
            reject_links(path)
            return path / RUN_HISTORY
        run = _latest_run(path)
        if history := jepsen_history_in(run):
            return history
        if (run / "jepsen.log").is_file():
            raise BadInput(
                f"{run}: this Jepsen run has neither history.edn nor history.txt: to check the operations that it logged, "
                f"pass the file {run / 'jepsen.log'}"
            )
    except OSError as error:
        raise BadInput(f"{path}: can't be read ({error.strerror})") from error
    raise BadInput(
        f"{run}: this directory has no {RUN_HISTORY}, {' or '.join(_JEPSEN_HISTORIES)}: name a "
        "file, the directory of a run, or a store directory of Jepsen or Maelstrom"
    )


def jepsen_history_in(directory: Path) -> Path | None:
    """Return the history in the directory of one Jepsen run, or None if it has none."""
    return next((directory / name for name in _JEPSEN_HISTORIES if (directory / name).is_file()), None)


def _latest_run(directory: Path) -> Path:
    """Return the latest Jepsen run in `store` or `store/TEST`, or else the directory itself.

    In a copied store, the `latest` links are often missing or dangling. The latest run is then determined from the
    directory names.
    """
    if jepsen_history_in(directory):
        return directory
    for name in _LINKS:
        link = directory / name
        if jepsen_history_in(link) or (link / "jepsen.log").is_file():
            return link
    runs = [run for pattern in ("*/", "*/*/") for run in directory.glob(pattern) if START_TIME.match(run.name)]
    return max(runs, key=lambda run: (_start_time(run), run.name), default=directory)


def _start_time(run: Path) -> datetime:
    """Return when a Jepsen run started, according to its name. A name without a time zone is taken as UTC."""
    if name := START_TIME.match(run.name):
        with suppress(ValueError):
            start = datetime.fromisoformat(name[0])
            return start if start.tzinfo else start.replace(tzinfo=UTC)
    return datetime.min.replace(tzinfo=UTC)


class RunSettings(NamedTuple):
    """The settings of the test that recorded a history, as far as they are known."""

    workload: str = ""
    """The name of the workload, or the name of a Jepsen test, which often contains it."""
    consistency_models: tuple[str, ...] = ()
    """The consistency models that the test required of transactions."""
    sql_options: dict[str, Any] | None = None
    """The options of the checker `isolation`, if the run is that of an SQL cluster."""


def read_run_settings(history: Path) -> RunSettings:
    """Return the settings in `run.yaml`, in the test that `jepsen.log` prints first, or in the name `store/TEST/TIME`."""
    if is_history_of_run(history):
        from rashomon.common.yaml_document import read_document  # slow to import

        settings = RunSettings()
        with suppress(BadInput, KeyError, TypeError):
            run = read_document(history.parent / "run.yaml").data
            settings = RunSettings(str(run["workload"]["name"]))
            if (options := run["checks"]["options"]["isolation"])["sql"]:
                return settings._replace(sql_options=options)
        return settings
    directory = Path(os.path.realpath(history.parent))
    head = ""
    with suppress(OSError):
        if (directory / "jepsen.log").is_file() and history.name in ("history.edn", "history.txt", "jepsen.log"):
            with open_text(directory / "jepsen.log") as file:
                head = file.read(_HEAD_CHARACTERS)
    workload, models = _WORKLOAD.search(head), _CONSISTENCY_MODELS.search(head)
    test_name = directory.parent.name if START_TIME.match(directory.name) else ""
    return RunSettings(
        workload[1] if workload else test_name, tuple(re.findall(r"[\w-]+", models[1] if models else ""))
    )
