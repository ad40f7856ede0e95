"""The files of a search among real runs: its state, from which the next call goes on, and a campaign for each finding.

results/<campaign>/<time>-explore/explore-real.json     see `rashomon.harness.explore.real.search.SearchState`
results/<campaign>/<time>-explore/finding-1.yaml
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import yaml
from pydantic import ValidationError

from rashomon.harness.errors import RunFailed
from rashomon.harness.explore.real.search import RealFinding, SearchState
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.files import write_atomically
from rashomon.harness.runs.directories import campaign_folder, files_beside
from rashomon.harness.sources import files_of_system

STATE = "explore-real.json"


def fingerprint(subjects: Sequence[Subject]) -> str:
    """Return a text that changes if the cases do, a file of their systems, or a program that these name as `$HERE/server`."""
    cases = [[subject.entry, [case.case for case in subject.cases]] for subject in subjects]
    digest = hashlib.sha256(json.dumps(cases, default=str).encode())
    for description in [Path(subject.cases[0].system.name) for subject in subjects]:
        for file in files_of_system(description):
            digest.update(file.read_bytes())
        for file in [file for file in files_beside(description) if file.is_file()]:
            digest.update(f"{file.stat().st_size} {file.stat().st_mtime_ns}".encode())
    return digest.hexdigest()


def find_state(results: Path, campaign: str, fingerprint: str) -> tuple[Path, SearchState] | None:
    """Return the folder and the state of the latest search that has this fingerprint, and can be read."""
    for path in sorted(campaign_folder(results, campaign).glob(f"*/{STATE}"), key=lambda path: path.parent.name)[::-1]:
        with suppress(OSError, ValidationError):
            state = SearchState.model_validate_json(path.read_bytes())
            if state.fingerprint == fingerprint:
                return path.parent, state
    return None


def campaign_path(folder: Path, number: int) -> Path:
    """Return the campaign of a finding; `number` counts from 0."""
    return folder / f"finding-{number + 1}.yaml"


def save_state(folder: Path, state: SearchState) -> None:
    """Write the state and the campaigns. Raises `RunFailed` if that fails."""
    try:
        for number, finding in enumerate(state.findings):
            write_atomically(campaign_path(folder, number), _campaign_text(finding))
        write_atomically(folder / STATE, state.model_dump_json(indent=1) + "\n")
    except OSError as error:
        raise RunFailed(f"cannot write in {folder} ({error.strerror}): free some space") from error


def _campaign_text(finding: RealFinding) -> str:
    best = finding.best
    campaign = {
        "name": best.entry["name"],
        "description": f"{', '.join(finding.anomalies)}: shown again in {len(best.showed)} of {best.tried} runs",
        **best.entry,
        "seeds": best.showed or best.entry["seeds"],
        "expect": "violation",
        "until_violation": True,
    }
    # By way of JSON no two values are the same object, which YAML would write as an alias.
    plain = json.loads(json.dumps(campaign))
    return yaml.safe_dump(plain, sort_keys=False, default_flow_style=None, allow_unicode=True, width=120)
