"""Lets the later runs of a search allow what a finding has shown, if it would otherwise recur in all of them.

    finding                                              later runs
    a stale read without a fault                         consistency: eventual
    an isolation anomaly without a fault                 levels: {serializable: snapshot-isolation}
    no recovery after the loss of a file of the set-up   synced_setup: true
    an accepted failed start that names a file           synced_files: [postmaster.pid]

The finding remains, and its own runs keep the original promise. The run that showed it is tried again.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from rashomon.checking.checkers.causal import Causal
from rashomon.checking.checkers.guarantees import (
    READS_CURRENT,
    REPLICAS_RECOVER,
    UPDATES_OF_STALE_VALUES,
    guarantee_of,
)
from rashomon.checking.checkers.isolation.models import MODEL_OF, MODELS
from rashomon.checking.checkers.isolation.of_runs import Isolation
from rashomon.checking.checkers.isolation.sql_runs import PARTS, indexes_of
from rashomon.checking.checkers.linearizable.checker import Linearizable
from rashomon.checking.checkers.result import Finding
from rashomon.checking.history.sql_levels import level_on_standby
from rashomon.harness.diagnosis.acceptance.entries import FAILED_START, file_pattern
from rashomon.harness.run_result import RunResult
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import EVENTUAL
from rashomon.search.real.choice import Allowances
from rashomon.search.real.subject import Subject


def needed_allowances(case: RunSpec, result: RunResult) -> Allowances:
    """Return what later runs have to allow, so that they do not show the findings of this run again."""
    diagnosed = [(finding, finding.diagnosis) for finding in result.findings if finding.diagnosis]
    early = [finding for finding, diagnosis in diagnosed if not (diagnosis.faults or diagnosis.is_effect)]
    has_stale_value = any(
        guarantee_of(finding.anomaly) == READS_CURRENT or finding.anomaly in UPDATES_OF_STALE_VALUES
        for finding in early
        if finding.checker in (Linearizable.name, Causal.name)
    )
    files = {file_pattern(item.behavior) for item in result.accepted if item.behavior.kind == FAILED_START}
    failures = (diagnosis for _, diagnosis in diagnosed if diagnosis.guarantee == REPLICAS_RECOVER)
    suspects = {number for diagnosis in failures for number in diagnosis.fault_numbers}
    has_failed_for_setup = any(
        (fault.number in suspects or "" in files) and any(map(fault.setup_files, fault.targets))
        for fault in result.injections
    )
    levels: dict[str, str] = {}
    for setting, required, broken in _broken_levels(case, result, early):
        weaker = (model for model in MODELS if MODEL_OF[levels.get(setting, required)].implies(model))
        if held := [model for model in weaker if not any(model.implies(MODEL_OF[name]) for name in broken)]:
            levels[setting] = max(held).name
    return Allowances(EVENTUAL if has_stale_value else "", levels, has_failed_for_setup, tuple(filter(None, files)))


def _broken_levels(case: RunSpec, result: RunResult, early: list[Finding]) -> Iterator[tuple[str, str, list[str]]]:
    """Yield each key of `levels` that these findings violate, with its required model and the weakest broken models."""
    proofs = [
        indexes_of(finding)
        for finding in early
        if finding.checker == Isolation.name and finding.anomaly != "lost write"
    ]
    statistics = result.statistics(Isolation.name)
    for part in statistics.get(PARTS, ()):
        if any(anomaly["operations"] in proofs for anomaly in part["anomalies"]):
            setting = level_on_standby(part["level"]) if part["has_standby_reads"] else part["level"]
            yield setting, part["required"], part["broken"]
    if proofs and PARTS not in statistics and "isolation" in case.system.options:
        required = statistics["demanded"]
        yield str(case.system.options["isolation"]), required, statistics.get("broken", [required])


def combine_allowances(subject: Subject, known: Allowances, needed: Allowances) -> Allowances:
    """Return what both allow. A promise stays if the campaign chooses the checks, or cannot be run with the weaker one."""
    files = tuple(sorted({*known.synced_files, *needed.synced_files}))
    known = replace(known, synced_setup=known.synced_setup or needed.synced_setup, synced_files=files)
    levels = dict(known.levels)
    for setting, level in needed.levels.items():
        if MODEL_OF[levels.get(setting, level)].implies(MODEL_OF[level]):  # a run may have begun before the last change
            levels[setting] = level
    weaker = subject.allowing(replace(known, consistency=known.consistency or needed.consistency, levels=levels))
    choices = [weaker.new_choice(name, options[0], 1) for name, options in weaker.workloads.items()]
    chooses_checks = subject.entry.get("checks", {}).keys() & {"checkers", "options"}
    return known if chooses_checks or not choices or any(map(weaker.why_impossible, choices)) else weaker.allowances
