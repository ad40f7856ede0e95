"""Words and figures that are derived from a `RunResult`, for its report, the campaign's page, the home page and CI servers."""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal

from rashomon.checking.checkers.run.requirements.assessment import REQUIREMENTS
from rashomon.checking.checkers.text.finding_lines import is_same_sentence
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.flow_trials import FLOWS
from rashomon.faults.cluster_kinds import CLUSTER_KINDS
from rashomon.harness.campaign.case_names import split_case
from rashomon.harness.report.run_directory import read_results, read_spec
from rashomon.harness.report.text import as_number, as_sentences, name_with_options, plain_text
from rashomon.harness.run_result import LogWarning, RunResult

Status = Literal["valid", "violation", "unknown", "failed", "running", "incomplete", "damaged"]
"""The verdict of a run, or the reason why it has none: it could not be executed (`failed`), it is still `running`, its
process ended without results (`incomplete`), or its results cannot be read (`damaged`).
"""


@dataclass(frozen=True)
class ListedRun:
    """A run directory in a list of runs. The run may have no results."""

    result: RunResult
    """The result, prepared by `for_display`. If it could not be read, its `reason` says why."""
    status: Status
    tries_next_seed: bool = False
    """Whether the run only missed a violation that its campaign goes on to seek with the next seed (`until_violation`)."""


def read_listed_run(directory: Path) -> ListedRun:
    """Read the result of a stored run, even if the run is incomplete."""
    problems: list[str] = []
    result = read_results(directory, problems)
    spec = {}
    missed_violation = result.expect == "violation" and not result.as_expected
    # Parsing YAML takes most of the time, and complete results repeat nearly all settings that a list needs.
    if missed_violation or not (result.campaign and result.case and result.system.name):
        spec = read_spec(directory, [])[0]
        result = read_results(directory, [], spec)
    if problems:
        status: Status = "damaged" if (directory / "results.json").exists() else "incomplete"
        return ListedRun(for_display(replace(result, reason=problems[0])), status)
    is_decided = result.verdict == "violation" and result.expectation.is_decided_by(result.anomalies)
    tries_next_seed = spec.get("until_violation") is True and not (is_decided or result.error)
    return ListedRun(for_display(result), status_of(result), tries_next_seed)


def for_display(result: RunResult) -> RunResult:
    """Return the result with its strings and lists of strings escaped and shortened. Nested records are unchanged.

    Names that the result lacks are taken from its directory.
    """
    directory = result.directory
    values: dict[str, Any] = {
        **vars(result),
        "campaign": result.campaign or directory.parent.name,
        "case": result.case or directory.name,
        "cluster": result.cluster or "–",
        "nemesis": result.nemesis or "–",
        "replay": result.replay or f"rashomon replay {shlex.quote(str(directory))}",
    }
    for name, value in values.items():
        if value and isinstance(value, str):
            values[name] = plain_text(value, 2000)
        elif value and isinstance(value, list) and isinstance(value[0], str):
            values[name] = as_sentences(value)
    return type(result)(**values)


def flow_notes(result: RunResult, statistic: str = "note") -> list[str]:
    """Return what the `flows` checker has ignored, inferred or accepted, and what else it has noticed."""
    return as_sentences(result.statistics(FLOWS).get(statistic))


def status_of(result: RunResult) -> Status:
    """Return the verdict, or `failed` if the run could not be executed."""
    return "failed" if result.error else result.verdict


def outcome_line(result: RunResult) -> str:
    """Return one line that says what happened: the headline, or else why the run has no verdict."""
    headline = "" if result.verdict == "unknown" else result.headline
    return first_line(result.error or headline or result.reason)


def reason_lines(result: RunResult, headline: str) -> list[str]:
    """Return the lines of the verdict's reason, except a line that only repeats `headline`."""
    return [line for line in result.reason.split("\n") if not is_same_sentence(line, headline)]


def system_name(result: RunResult) -> str:
    """Return a run's system with the options that its case states. `result` is prepared by `for_display`."""
    parts = split_case(result.case)
    is_usual_name = parts.workload.partition("(")[0] == name_with_options(result.workload.name)
    return parts.system if is_usual_name else name_with_options(result.system.name, bugs=result.system.bugs)


def seed_text(result: RunResult) -> str:
    return "–" if result.seed is None else str(result.seed)


def verified_faults(result: RunResult) -> str:
    """Return how many faults had a measured effect, such as `2 of 3`. Empty if no fault was injected."""
    return f"{result.faults.verified} of {result.faults.injected}" if result.faults and result.faults.injected else ""


def success_fraction(result: RunResult) -> float | None:
    measured = as_number(result.statistics("availability").get("success_fraction"))
    total = result.operations.total
    return measured if measured is not None else result.operations.ok / total if total else None


def longest_outage(result: RunResult) -> float | None:
    return as_number(result.statistics("availability").get("longest_unavailable_seconds"))


def failover_time(result: RunResult) -> str:
    """Return the longest failover time, such as `1.14 s`. Empty unless the run's counts show that a takeover ended it."""
    return f"{result.failover_seconds or 0:.2f} s" if result.failover and result.counts else ""


def limits_sentence(result: RunResult) -> str:
    """Return the summary of the `requirements` checker, unless a finding or the verdict's reason already gives it."""
    checks = (check for check in result.checks if check.checker == REQUIREMENTS and not check.findings)
    return next((check.sentence for check in checks if check.sentence != result.reason), "")


def shrink_command(result: RunResult) -> str:
    """Return the command that shrinks a run. Empty if the run has no finding, does not repeat, or is already shrunk."""
    if (
        not result.findings
        or result.divergence
        or result.case.endswith(" shrunk")
        or result.cluster not in CLUSTER_KINDS
    ):
        return ""
    kind = result.system.cluster_kind(result.cluster)
    return shlex.join(["rashomon", "shrink", str(result.directory)]) if kind.is_deterministic else ""


def silent_sentence(result: RunResult) -> str:
    """Return a sentence such as `n3 served no operation after healing`. Empty if no such replica was recorded."""
    replicas = as_sentences(result.silent_replicas)
    return f"{', '.join(replicas)} served no operation after healing" if replicas else ""


def warning_sentences(warnings: Iterable[LogWarning]) -> list[str]:
    """Format each warning as a sentence: `n1, n2 logged 14 times, first at 3.2 s, after kill n3: peer is unreachable`."""
    sentences = []
    for kind in warnings:
        count = kind.count
        faults = as_sentences(kind.faults)
        times = "once" if count == 1 else f"{count:,} times"
        if kind.may_be_more:
            times += " or more"
        if count != 1:
            times += ", first"
        after = f"after {' and '.join(faults)}" if faults else "before any fault"
        sentences.append(
            f"{', '.join(as_sentences(kind.replicas))} logged {times} at "
            f"{kind.first_seconds:.1f} s, {after}: {plain_text(kind.text)}"
        )
    return sentences
