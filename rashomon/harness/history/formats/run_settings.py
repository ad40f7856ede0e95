"""Reads what the directory of a Rashomon, Jepsen or Maelstrom run says about the test that recorded its history."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats.directories import START_TIME, is_history_of_run
from rashomon.harness.history.formats.text import open_text

_HEAD_CHARACTERS = 1 << 16
_WORKLOAD = re.compile(r"^[ {]:workload :([\w-]+)", re.MULTILINE)
_CONSISTENCY_MODELS = re.compile(r"^[ {]:consistency-models\s+[(\[]([\w\s:-]*)", re.MULTILINE)


class RunSettings(NamedTuple):
    """The settings of the test that recorded a history, as far as they are known."""

    workload: str = ""
    """The name of the workload, or the name of a Jepsen test, which often contains it."""
    consistency_models: tuple[str, ...] = ()
    """The consistency models that the test required of transactions."""


def read_run_settings(history: Path) -> RunSettings:
    """Return the settings in `run.yaml`, in the test that `jepsen.log` prints first, or in the name `store/TEST/TIME`."""
    if is_history_of_run(history):
        from rashomon.harness.yaml_document import read_document  # slow to import

        with suppress(BadInput, KeyError, TypeError):
            return RunSettings(str(read_document(history.parent / "run.yaml").data["workload"]["name"]))
        return RunSettings()
    directory, head = Path(os.path.realpath(history.parent)), ""
    with suppress(OSError):
        if (directory / "jepsen.log").is_file() and history.name in ("history.edn", "history.txt", "jepsen.log"):
            with open_text(directory / "jepsen.log") as file:
                head = file.read(_HEAD_CHARACTERS)
    workload, models = _WORKLOAD.search(head), _CONSISTENCY_MODELS.search(head)
    test_name = directory.parent.name if START_TIME.match(directory.name) else ""
    return RunSettings(
        workload[1] if workload else test_name, tuple(re.findall(r"[\w-]+", models[1] if models else ""))
    )
