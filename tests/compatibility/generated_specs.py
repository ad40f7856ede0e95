"""Computes digests of the runs that seeds generate. After raising `GENERATOR_VERSION`, store the new digests with:

python -m tests.compatibility.generated_specs

If the current version has not been released yet, it need not be raised again: remove `generated_specs.json` first.
"""

from __future__ import annotations

import hashlib
import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from rashomon.cli.explore_servers import load_server_cases
from rashomon.harness.campaign.load import load_campaign
from rashomon.simulation.generate.run import GENERATOR_VERSION, generate_run
from tests.compatibility.subjects import write_campaign

STORED = Path(__file__).with_suffix(".json")
_SEEDS = range(1, 21)
_CASES: dict[str, dict[str, Any]] = {
    "protocol": {"faults": {"all": ["partition", "kill", "pause", "clock"]}},
    "program": {
        "faults": {"all": ["partition", "kill", "pause"]},
        "workloads": "lin-kv",
        # What a trial run would learn.
        "explore": {"message_types": ["append", "vote"], "leader_events": ["send append"], "election_seconds": 1.0},
    },
    "http server": {},
}


def digests() -> dict[str, str]:
    """Return a digest of the first seeds' runs for each kind of subject."""
    return {subject: digest_of(subject) for subject in _CASES}


def digest_of(subject: str) -> str:
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary).resolve()
        campaign = write_campaign(directory, subject, **_CASES[subject])
        cases = load_server_cases(campaign, None) if "server" in subject else load_campaign(campaign)
        # A new key at its default does not change a run, and `system` has paths of this machine.
        runs = [
            generate_run(case, seed).model_dump(mode="json", exclude_defaults=True, exclude={"system": {"command"}})
            for case in cases
            for seed in _SEEDS
        ]
    text = json.dumps(runs, sort_keys=True).replace(str(directory), "")
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def main() -> None:
    current = {"generator_version": GENERATOR_VERSION, "digests": digests()}
    stored = json.loads(STORED.read_text()) if STORED.exists() else current
    if stored != current and stored["generator_version"] == GENERATOR_VERSION:
        sys.exit("seeds generate other runs: first raise GENERATOR_VERSION in rashomon/simulation/generate/run.py")
    STORED.write_text(json.dumps(current, indent=2) + "\n")


if __name__ == "__main__":
    main()
