"""The results of an exploration: the file `explore.json`.

The file is one JSON object::

    {"format": 1, "campaign", "started": ISO 8601 in UTC, "seconds": real time, "jobs": number of processes,
     "interrupted": true or false, "runs": total of all cases, "virtual_seconds": total of all runs,
     "verdict": the worst verdict of the cases, "as_expected": true or false,
     "consistency": a table for each case, see rashomon.harness.diagnosis.consistency,
     "cases": [{"case", "expect", "verdict", "as_expected", "reason": one sentence,
                "expected_anomalies", "tolerated_anomalies", "mismatch": as in results.json,
                "first_seed", "runs", "proving": runs with enough operations, "violations": runs with a finding,
                "set_aside": the number of runs for each reason in rashomon.harness.outcome.SET_ASIDE,
                "virtual_seconds", "next_seed": where the next exploration resumes,
                "reserved_until": where another exploration begins while this one is running,
                "regression_seeds": [{"seed": a seed that failed before, "verdict": its verdict now, or null}],
                "outdated_seeds": the regression seeds that generated other runs when they failed,
                "failing_seeds": the seeds that failed now, "digests": see rashomon.search.saved_searches,
                "generator": the version of the rules that turn a seed into a run; 1 if it is missing,
                "findings": [{"checker", "anomaly", "sentence", "seed", "runs": runs with this finding,
                              "folder": directory of the saved run,
                              "problem": why the run could not be saved or reproduced, or null,
                              "divergence": how a second run of a program differed, or null,
                              "repeat", "shrink": shell commands, or null if the run does not repeat}],
                "undecided_total", "undecided": [{"seed", "why"}],
                "failed_total", "failed": [{"seed", "why"}],
                "coverage": see rashomon.simulation.explore.coverage}]}
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import datetime
from pathlib import Path
from typing import Any

from rashomon.harness.diagnosis.consistency import consistency_as_json
from rashomon.search.saved_searches import write_search_file
from rashomon.simulation.explore.exploration import CaseResult, DistinctFinding, Exploration
from rashomon.simulation.explore.save import replay_command, shrink_command
from rashomon.simulation.generate.run import GENERATOR_VERSION

FORMAT = 1
_SEEDS_WITHOUT_LIMIT = 10_000_000
"""The number of seeds that an exploration reserves if only its time is limited."""

_JsonObject = dict[str, Any]


def as_json(exploration: Exploration, campaign: str, started: datetime) -> _JsonObject:
    """Return the content of `explore.json` for an exploration."""
    cases = exploration.cases
    return {
        "format": FORMAT,
        "campaign": campaign,
        "started": started.isoformat(timespec="milliseconds"),
        "seconds": round(exploration.seconds, 3),
        "jobs": exploration.jobs,
        "interrupted": exploration.interrupted,
        "runs": exploration.total_runs,
        "virtual_seconds": round(exploration.virtual_seconds, 3),
        "verdict": exploration.outcome().verdict,
        "as_expected": all(case.tally.as_expected for case in cases),
        "consistency": consistency_as_json(exploration.consistency_tables()),
        "cases": [_case_as_json(case, exploration.budget.runs or _SEEDS_WITHOUT_LIMIT) for case in cases],
    }


def _case_as_json(case: CaseResult, max_runs: int) -> _JsonObject:
    tally = case.tally
    return {
        "case": case.spec.case,
        "expect": case.spec.expect,
        "verdict": tally.verdict,
        "as_expected": tally.as_expected,
        "expected_anomalies": list(case.spec.expected_anomalies),
        "tolerated_anomalies": list(case.spec.tolerated_anomalies),
        "mismatch": tally.mismatch,
        "reason": case.reason,
        "first_seed": case.first_seed,
        "next_seed": case.next_seed,
        "reserved_until": case.first_seed + max_runs + sum(seed >= case.first_seed for seed in case.regression_seeds),
        "regression_seeds": [
            {"seed": seed, "verdict": case.regression_verdicts.get(seed)} for seed in case.regression_seeds
        ],
        "outdated_seeds": list(case.outdated_seeds),
        "failing_seeds": case.failing_seeds,
        "digests": case.digests,
        "generator": GENERATOR_VERSION,
        "runs": case.runs,
        "proving": tally.runs - tally.counts["failed"] - tally.set_aside.total(),
        "set_aside": dict(tally.set_aside),
        "violations": tally.counts["violation"],
        "virtual_seconds": round(case.virtual_seconds, 3),
        "findings": [_finding_as_json(finding) for finding in case.findings.values()],
        "undecided_total": tally.counts["unknown"],
        "undecided": _seeds_as_json(case.undecided),
        "failed_total": tally.counts["failed"],
        "failed": _seeds_as_json(case.failed),
        "coverage": case.coverage.as_json(),
    }


def _finding_as_json(finding: DistinctFinding) -> _JsonObject:
    directory = None if finding.divergence else finding.directory
    return {
        "checker": finding.kind.checker,
        "anomaly": finding.kind.anomaly,
        "sentence": finding.sentence,
        "seed": finding.seed,
        "runs": finding.runs,
        "folder": finding.directory,
        "divergence": finding.divergence,
        "problem": finding.problem,
        "repeat": None if directory is None else replay_command(directory),
        "shrink": None if directory is None else shrink_command(directory),
    }


def _seeds_as_json(seeds: Sequence[tuple[int, str]]) -> list[_JsonObject]:
    return [{"seed": seed, "why": reason} for seed, reason in seeds]


def write(directory: Path, summary: _JsonObject) -> Path:
    """Write `explore.json` and return its path. Raises `RunFailed` if that fails."""
    return write_search_file(directory / "explore.json", json.dumps(summary, indent=1, ensure_ascii=False) + "\n")
