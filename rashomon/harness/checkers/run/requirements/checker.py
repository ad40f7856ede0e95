"""Checks each limit of `require`, and combines the results into a verdict.

The statistics list every limit with its measurement, in the unit of the limit::

    {"limits": [{"key": "failover_seconds", "applies_to": "all", "limit": 3.0, "measured": 1.14, "verdict": "valid",
                 "sentence": "the longest wait for a write after a fault took 1.140 s"}]}
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from pydantic import Field

from rashomon.harness.checkers.checker import Checker, CheckerTraits, CheckOptions
from rashomon.harness.checkers.options import CheckerOptions
from rashomon.harness.checkers.result import CheckResult, worst
from rashomon.harness.checkers.run.liveness import SCRIPT_FAILED
from rashomon.harness.checkers.run.requirements.assessment import REQUIREMENTS, Assessment, ObservedRun, RequiredLimit
from rashomon.harness.checkers.run.requirements.efficiency import (
    assess_max_stable_latency,
    assess_median_stable_latency,
    assess_messages,
)
from rashomon.harness.checkers.run.requirements.rates import assess_latency, assess_success_rate
from rashomon.harness.checkers.run.requirements.recovery import assess_recovery
from rashomon.harness.checkers.run.requirements.waits import assess_failover, assess_outage
from rashomon.harness.history.events import Event, recorded_by_harness
from rashomon.harness.spec.require import RequireSpec

_ASSESS_BY_KEY = {
    "failover_seconds": assess_failover,
    "outage_seconds": assess_outage,
    "p95_ms": assess_latency,
    "success_rate": assess_success_rate,
    "msgs_per_op": assess_messages,
    "stable_latency_median_ms": assess_median_stable_latency,
    "stable_latency_max_ms": assess_max_stable_latency,
}


class RequirementsOptions(CheckerOptions):
    leader_role: str | None = Field(
        default=None,
        description="the role of the replica that a fault must hit to test a failover; by default, the system's leader role",
    )


class Requirements(Checker):
    """Checks the limits on failover time, outages, latency, success rate, recovery and efficiency that a campaign sets
    under `require`.

    This checker runs whenever a case has limits. A broken limit is a violation. The verdict is `unknown` if no fault
    tested a limit, if clients sent too few operations to decide, or if the machine itself was too slow.
    """

    name = REQUIREMENTS
    question = "Did the run meet the campaign's limits on failover time, outages, latency and success rate?"
    Options = RequirementsOptions
    traits = CheckerTraits(measures_performance=True)

    def check(self, history: Sequence[Event], options: CheckOptions) -> CheckResult:
        if not options.require:
            return self._unknown("there is no limit: add one, as in `require: {failover_seconds: 3}`")
        if event := next(recorded_by_harness(history, SCRIPT_FAILED), None):
            return self._unknown(f"the limits cannot be verified, because {event['value']}")
        assessed = list(_assess(ObservedRun(history, options, self.options.leader_role), options.require))
        verdict = worst(assessment.verdict for _, _, assessment in assessed)
        sentences = [
            f"{name} cannot be verified: {assessment.sentence}" if verdict == "unknown" else assessment.sentence
            for name, _, assessment in assessed
            if assessment.verdict == verdict
        ]
        sentence = f"all limits are met: {'; '.join(sentences)}" if verdict == "valid" else sentences[0]
        findings = [assessment.finding for _, _, assessment in assessed if assessment.finding]
        limits = [
            {**limit, "measured": assessment.measured, "verdict": assessment.verdict, "sentence": assessment.sentence}
            for _, limit, assessment in assessed
        ]
        return CheckResult(self.name, verdict, sentence, findings, {"limits": limits})


def _assess(run: ObservedRun, require: RequireSpec) -> Iterator[tuple[str, dict[str, Any], Assessment]]:
    """Yield each limit as a campaign writes it and as the statistics list it, together with its assessment."""
    for limit in map(RequiredLimit._make, require.numeric_limits()):
        entry = {"key": limit.key, "applies_to": limit.scope, "limit": limit.value}
        yield str(limit), entry, _ASSESS_BY_KEY[limit.key](run, limit)
    if require.all_replicas_recover:
        entry = {"key": "all_replicas_recover", "applies_to": "all", "limit": True}
        yield "`all_replicas_recover`", entry, assess_recovery(run)
