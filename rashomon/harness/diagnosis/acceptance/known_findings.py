"""Applies the entries of `accept` that name the file of a finding.

Such an entry accepts whole findings, and a finding can hide others: a checker may report only a few keys, and the conditions of
`valid` are not checked after a violation. The run is therefore checked again without what was accepted, until nothing more is.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from copy import deepcopy
from dataclasses import replace
from functools import cache, cached_property

from rashomon.checking.checkers.checker import Checker, CheckOptions
from rashomon.checking.checkers.diagnosis import AcceptedDamage, Behavior
from rashomon.checking.checkers.guarantees import DATA_GUARANTEES
from rashomon.checking.checkers.models.model import Model
from rashomon.checking.checkers.result import CheckResult, Finding
from rashomon.checking.checkers.run.conditions import NOT_RECOVERED, WAITED_FOR_DATA, Conditions, condition_event
from rashomon.checking.checkers.text.finding_text import first_line
from rashomon.checking.history.events import Event
from rashomon.harness.campaign.checks import checker_names, checkers_of_values, run_checkers
from rashomon.harness.diagnosis.acceptance.entries import FINDING, covering_entry
from rashomon.harness.diagnosis.acceptance.run import RunAcceptance, Statuses
from rashomon.harness.diagnosis.facts import map_findings, with_facts
from rashomon.harness.diagnosis.record import diagnose
from rashomon.harness.diagnosis.symptoms import cause_rule_of, symptom_of
from rashomon.harness.run_result import RunResult
from rashomon.harness.spec.accept import Symptom
from rashomon.harness.spec.run import RunSpec

Explain = Callable[[Sequence[CheckResult]], list[CheckResult]]
"""Adds the causes that only the recorded traffic shows."""


class KnownFindings(RunAcceptance):
    """Applies all entries of `accept` to a run."""

    def __init__(self, spec: RunSpec, history: Sequence[Event], statuses: Statuses, explain: Explain = list) -> None:
        super().__init__(spec, history, statuses)
        self._explain = explain
        self._omitted_keys: set[str | None] = set()
        self._damaged_keys: set[str | None] = set()
        """The keys whose data an accepted finding has lost or corrupted."""
        self._settled: dict[str, CheckResult] = {}
        """By name, the results of the checkers that have nothing but accepted findings."""

    def check(self, checkers: Sequence[Checker], options: CheckOptions) -> list[CheckResult]:
        """Return the results of `run_checkers` without the accepted findings."""
        history = self._history
        self.choose_keys(checkers, options)
        if not self._spec.accepts_findings:
            return run_checkers(checkers, history, options, self)
        while True:
            results = run_checkers(deepcopy(checkers), history, options, self)  # a checker may keep its findings
            results = diagnose(self._explain(with_facts(results)), self._run)
            remaining = self._without_known(results)
            violations = [result for result in results if result.verdict == "violation"]
            settled = [new for old, new in zip(results, remaining, strict=True) if old.findings and not new.findings]
            if keys := self._keys_to_omit(results, remaining, options):
                self._omitted_keys |= keys
            elif by_name := {result.checker: result for result in settled if result.checker != Conditions.name}:
                self._settled |= by_name
            elif settled and all(result.verdict != "violation" for result in remaining):
                history = _with_condition_met(history, violations[0].unmet)
            else:
                return remaining

    def revise(self, history: Sequence[Event]) -> Sequence[Event]:
        revised = super().revise(history)
        return (
            [event for event in revised if event.get("key") not in self._omitted_keys]
            if self._omitted_keys
            else revised
        )

    def sift(self, results: Sequence[CheckResult]) -> list[CheckResult]:
        return [self._settled.get(result.checker, result) for result in super().sift(results)]

    def _has_removed_operations(self) -> bool:
        return bool(self._omitted_keys) or super()._has_removed_operations()

    def _keys_to_omit(
        self, results: Sequence[CheckResult], remaining: Sequence[CheckResult], options: CheckOptions
    ) -> set[str | None]:
        """Return the keys with only accepted findings, if the other keys can be checked without them."""
        if options.model is None or type(options.model).partition is not Model.partition:
            return set()
        names = checkers_of_values(checker_names(self._spec))
        keys = {finding.key for result in results if result.checker in names for finding in result.findings}
        keys -= {finding.key for result in remaining for finding in result.findings}
        checked = {event.get("key") for event in self._history} - self._omitted_keys - {None}
        return keys & checked if checked - keys else set()

    def _without_known(self, results: Sequence[CheckResult]) -> list[CheckResult]:
        findings = [finding for result in results if result.verdict == "violation" for finding in result.findings]
        effects = list(filter(self._is_effect, findings))
        known = [finding for finding in findings if finding not in effects and self._accept_known(finding)]
        damage = [finding for finding in findings if finding not in effects and _damages_data(finding)]
        self._damaged_keys.update(finding.key for finding in damage if finding in known)
        if self._damaged_keys:
            # If there is new damage too, that damage fails the run, and only the effects on its own keys belong to it.
            new_keys = {finding.key for finding in damage if finding not in known}
            if new_keys:
                unconfirmed = (result for result in results if result.unmet == WAITED_FOR_DATA)
                effects += (finding for result in unconfirmed for finding in filter(self._is_effect, result.findings))
            known += [finding for finding in effects if finding.key not in new_keys]
        return [_without(result, known) for result in results]

    def _is_effect(self, finding: Finding) -> bool:
        assert finding.diagnosis is not None
        if finding.anomaly == NOT_RECOVERED:  # wrong data does not keep a replica from responding
            return False
        # A replica with wrong data also lacks the right data.
        return finding.diagnosis.is_effect or (finding.checker == Conditions.name and finding.key in self._damaged_keys)

    def _symptom_of(self, finding: Finding) -> Symptom:
        diagnosis = finding.diagnosis
        assert diagnosis is not None
        cause = diagnosis.cause.kind if diagnosis.cause else ""
        return symptom_of(diagnosis, cause, cause_rule_of(diagnosis), self._spec.workload.name)

    def _accept_known(self, finding: Finding) -> bool:
        symptom = self._symptom_of(finding)
        if entry := covering_entry(self._spec.accept, symptom):
            self._accepted_findings[finding.sentence] = AcceptedDamage(
                entry=str(entry),
                reason=entry.reason,
                behavior=Behavior(kind=FINDING, name=symptom.anomaly, parts=[str(entry)]),
                count=1,
                **symptom.model_dump(exclude={"anomaly", "workload"}),
            )
        return entry is not None


class StoredKnownFindings(KnownFindings):
    """Applies `accept` to a stored run. The traffic that showed the causes is gone, so they are taken from its results."""

    def __init__(
        self, spec: RunSpec, history: Sequence[Event], statuses: Statuses, results: Callable[[], RunResult]
    ) -> None:
        super().__init__(spec, history, statuses, self._with_stored_causes)
        self._results = cache(results)

    @cached_property
    def _finding_by_sentence(self) -> dict[str, Finding]:
        return {finding.sentence: finding for finding in self._results().findings}

    def _with_stored_causes(self, checks: Sequence[CheckResult]) -> list[CheckResult]:
        return map_findings(lambda finding: self._finding_by_sentence.get(finding.sentence, finding), checks)

    def _symptom_of(self, finding: Finding) -> Symptom:
        """The results lack the accepted findings, but have their symptoms. A cause may have ruled out some of the faults."""
        symptom = super()._symptom_of(finding)
        if finding.sentence in self._finding_by_sentence or covering_entry(self._spec.accept, symptom):
            return symptom
        for damage in (damage for damage in self._results().accepted if damage.behavior.kind == FINDING):
            facts = {name: getattr(damage, name) for name in ("faults", "were_all_down", "cause", "cause_rule")}
            stored = symptom.model_copy(update=facts)
            is_possible = damage.guarantee == symptom.guarantee and {*damage.faults} <= {*symptom.faults}
            if is_possible and covering_entry(self._spec.accept, stored):
                return stored
        return symptom


def _damages_data(finding: Finding) -> bool:
    return finding.diagnosis is not None and finding.diagnosis.guarantee in DATA_GUARANTEES


def _without(result: CheckResult, known: Sequence[Finding]) -> CheckResult:
    others = [finding for finding in result.findings if finding not in known]
    if len(others) == len(result.findings):
        return result
    if others:
        return replace(result, sentence=first_line(others[0].sentence), findings=others)
    if result.statistics.get("undecided_keys"):
        return CheckResult(result.checker, "unknown", "all findings are accepted, but some keys were not checked")
    return replace(result, verdict="valid", sentence="all findings are accepted", findings=[], gone="", unmet=None)


def _with_condition_met(history: Sequence[Event], condition: str | None) -> list[Event]:
    return [
        {**condition_event(event["condition"], None), "time": event["time"], "index": event["index"]}
        if "anomaly" in event and event.get("condition") == condition
        else event
        for event in history
    ]
