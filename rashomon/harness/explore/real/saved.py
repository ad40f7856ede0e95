"""Writes the files of a search on real replicas.

results/<campaign>/<time>-explore/explore-real.json     the `SearchState`, from which the next invocation resumes
results/<campaign>/<time>-explore/finding-1.yaml        a campaign that reproduces the first finding
"""

from __future__ import annotations

import json
from pathlib import Path

import yaml

from rashomon.harness.explore.real.search import RealFinding, SearchState
from rashomon.harness.explore.saved_searches import write_search_file

STATE = "explore-real.json"


def campaign_path(directory: Path, number: int) -> Path:
    """Return the path of the campaign file for the finding with index `number`, counted from 0."""
    return directory / f"finding-{number + 1}.yaml"


def save_state(directory: Path, state: SearchState) -> None:
    """Write the search state and a campaign file for each finding. Raises `RunFailed` if a file cannot be written."""
    for number, finding in enumerate(state.findings):
        write_search_file(campaign_path(directory, number), _campaign_text(finding))
    write_search_file(directory / STATE, state.model_dump_json(indent=1) + "\n")


def _campaign_text(finding: RealFinding) -> str:
    best = finding.best
    campaign = {
        "name": best.entry["name"],
        "description": f"{', '.join(finding.anomalies)}: {finding.reproduction}",
        **best.entry,
        "seeds": best.showed or best.entry["seeds"],
        "expect": "violation",
        "until_violation": True,
    }
    # The round trip through JSON copies shared objects, which YAML would otherwise write as aliases.
    plain = json.loads(json.dumps(campaign))
    return yaml.safe_dump(plain, sort_keys=False, default_flow_style=None, allow_unicode=True, width=120)
