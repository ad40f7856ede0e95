"""Reads and writes the files of a search on real replicas.

results/<campaign>/<time>-explore/explore-real.json     the `SearchState`, from which the next invocation resumes
results/<campaign>/<time>-explore/finding-1.yaml        a campaign that reproduces the first finding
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
from rashomon.harness.runs.directories import campaign_directory, referenced_files
from rashomon.harness.sources import files_of_system, source_of

STATE = "explore-real.json"


def fingerprint(subjects: Sequence[Subject]) -> str:
    """Return a hash of the cases, their systems' files, and the programs that those files refer to as `$HERE/server`."""
    cases = [[subject.entry, [case.case for case in subject.cases]] for subject in subjects]
    digest = hashlib.sha256(json.dumps(cases, default=str).encode())
    for description in filter(None, [source_of(subject.cases[0].system.name).copied_file for subject in subjects]):
        for file in files_of_system(description):
            digest.update(file.read_bytes())
        for file in [file for file in referenced_files(description) if file.is_file()]:
            digest.update(f"{file.stat().st_size} {file.stat().st_mtime_ns}".encode())
    return digest.hexdigest()


def find_state(results: Path, campaign: str, fingerprint: str) -> tuple[Path, SearchState] | None:
    """Return the directory and state of the latest readable search with this fingerprint, or None if there is none."""
    for path in sorted(campaign_directory(results, campaign).glob(f"*/{STATE}"), key=lambda path: path.parent.name)[
        ::-1
    ]:
        with suppress(OSError, ValidationError):
            state = SearchState.model_validate_json(path.read_bytes())
            if state.fingerprint == fingerprint:
                return path.parent, state
    return None


def campaign_path(directory: Path, number: int) -> Path:
    """Return the path of the campaign file for the finding with index `number`, counted from 0."""
    return directory / f"finding-{number + 1}.yaml"


def save_state(directory: Path, state: SearchState) -> None:
    """Write the search state and a campaign file for each finding. Raises `RunFailed` if a file cannot be written."""
    try:
        for number, finding in enumerate(state.findings):
            write_atomically(campaign_path(directory, number), _campaign_text(finding))
        write_atomically(directory / STATE, state.model_dump_json(indent=1) + "\n")
    except OSError as error:
        raise RunFailed(f"cannot write in {directory} ({error.strerror}): free some space") from error


def _campaign_text(finding: RealFinding) -> str:
    best = finding.best
    campaign = {
        "name": best.entry["name"],
        "description": f"{', '.join(finding.anomalies)}: reproduced in {len(best.showed)} of {best.tried} runs",
        **best.entry,
        "seeds": best.showed or best.entry["seeds"],
        "expect": "violation",
        "until_violation": True,
    }
    # The round trip through JSON copies shared objects, which YAML would otherwise write as aliases.
    plain = json.loads(json.dumps(campaign))
    return yaml.safe_dump(plain, sort_keys=False, default_flow_style=None, allow_unicode=True, width=120)
