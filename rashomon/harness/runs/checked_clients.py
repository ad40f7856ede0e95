"""Which clients of described systems have passed `rashomon check-client` in their present form, and which have failed it."""

from __future__ import annotations

import json
from pathlib import Path

from rashomon.harness.clusters.records import state_folder
from rashomon.harness.files import write_atomically
from rashomon.harness.sources import is_described, source_of
from rashomon.harness.spec import Named

PASSED = "checked-clients-4"
"""The folder of marks. The number is that of the check: a client that has passed an easier one is checked again."""
FAILED = f"{PASSED}-failed"
"""The folder of those that have a mistake: a JSON list in each, the workload and the sentence that names the mistake."""


def mark_of(system: str, folder: str = PASSED) -> Path:
    """Return the file that exists if the client has passed the check, or failed it."""
    found = source_of(system).find()
    assert found is not None  # its campaign was read
    path = state_folder() / folder
    path.mkdir(exist_ok=True)
    return path / found[1]


def mark_passed(system: str) -> None:
    mark_of(system).touch()
    mark_of(system, FAILED).unlink(missing_ok=True)


def mark_failed(system: str, workload: Named, sentence: str) -> None:
    write_atomically(mark_of(system, FAILED), json.dumps([_stated(workload), sentence]))


def known_failure(system: str, workload: Named) -> str | None:
    """Return the mistake that the last check of the client has found with this workload, if its files are still the same."""
    try:
        stated, sentence = json.loads(mark_of(system, FAILED).read_text("utf-8"))
    except (OSError, ValueError):
        return None
    return str(sentence) if stated == _stated(workload) else None


def _stated(workload: Named) -> str:
    return json.dumps([workload.name, {name: workload.options.get(name) for name in sorted(workload.stated)}])


def has_passed(system: str) -> bool:
    return is_described(system) and source_of(system).find() is not None and mark_of(system).exists()
