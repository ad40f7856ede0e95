"""Repeats alone the runs whose outcome may be due to the search itself.

The load of other clusters cannot excuse a wrong order of operations, but it can cause a stall, a crash or a failed start. Such
a result counts only if it recurs alone, or belongs to a known finding.

One clean repeat dismisses a stall. Any other violation may be a rare race, so its run stays `unknown` until it recurs.

After the last of `--runs`, a few repeats may still settle doubts. The first violation ends them, and the next
invocation has the rest.
"""

from __future__ import annotations

from dataclasses import replace

from rashomon.checking.checkers.guarantees import DATA_GUARANTEES
from rashomon.harness.diagnosis.symptoms import kind_of
from rashomon.harness.run_result import Damage
from rashomon.search.real.choice import RunChoice
from rashomon.search.real.findings import add_known_damage, damage_of, new_damage
from rashomon.search.real.sightings import rank_of
from rashomon.search.real.state import SearchState
from rashomon.search.real.trials import RunOutcome, Trial

ATTEMPTS = 4
_MAX_RUNS_AFTER_BUDGET = 4
_TO_BE_REPEATED = "to be repeated without other clusters: "


class Confirmations:
    def __init__(self, state: SearchState) -> None:
        self._state = state
        self.pending: list[Trial] = []
        """The runs that have to be repeated alone, with fewer clients or with the full wait."""
        self._verdicts_after_budget: list[str] | None = None
        for index, run in enumerate(state.runs):
            if run.due_repeat is not None:
                confirms = index if run.doubted or run.set_aside == "postponed" else None
                trial = Trial("confirmation", run.subject, run.due_repeat, number=index, confirms=confirms)
                self.add(replace(trial, attempt=run.due_attempt))

    def after_budget(self) -> Trial | None:
        """Return the next repeat that may exceed the budget, beginning with the worst doubt."""
        verdicts = self._verdicts_after_budget = self._verdicts_after_budget or []
        if "violation" in verdicts or len(verdicts) >= _MAX_RUNS_AFTER_BUDGET:
            return None
        runs = self._state.runs
        doubts = [(trial, damage) for trial in self.pending for damage in runs[_repeated_run(trial)].doubted]
        if doubts:
            return min(doubts, key=lambda doubt: rank_of(doubt[1]))[0]
        return next((trial for trial in self.pending if not verdicts or _repeated_run(trial) == len(runs) - 1), None)

    def postpone(self) -> None:
        """Leave the pending repeats to the next invocation. Meanwhile, only doubted damage keeps the verdict `unknown`."""
        runs = self._state.runs
        for run in runs:
            run.due_repeat = None
        for trial in self.pending:
            run = runs[_repeated_run(trial)]
            run.due_repeat, run.due_attempt = trial.choice, trial.attempt
            if trial.confirms is not None and not run.doubted:
                run.set_aside = "postponed"

    def discount(self, trial: Trial, outcome: RunOutcome) -> RunOutcome:
        """Return what counts of the outcome of a run next to other clusters."""
        outcome = replace(outcome, is_overloaded=False)  # later runs keep their load
        if (
            outcome.verdict == "valid"
            or outcome.set_aside in ("faults", "missing", "untracked", "accepted")
            or outcome.failed_after_violation
        ):
            return outcome
        shown = damage_of(trial, outcome)
        if shown and not new_damage(self._state, trial, shown):
            return outcome
        doubted: list[Damage] = []
        if outcome.verdict == "violation" and outcome.anomalies:
            proved = outcome.order_anomalies
            confirmed = [damage for damage in shown if damage.is_confirmed]
            doubted = [damage for damage in new_damage(self._state, trial, confirmed) if damage.anomaly not in proved]
            if not doubted:
                return outcome
            if proved:
                guarantees = outcome.guarantees and replace(outcome.guarantees, tests=[], passed={})
                return replace(outcome, anomalies=proved, set_aside="load", guarantees=guarantees, doubted=doubted)
        reason = _TO_BE_REPEATED + outcome.reason
        return replace(
            outcome, verdict="unknown", reason=reason, anomalies=(), set_aside="load", guarantees=None, doubted=doubted
        )

    def add(self, trial: Trial) -> None:
        self.pending.append(replace(trial, needs_machine=True))

    def remove(self, trial: Trial) -> None:
        """Note that a run has ended."""
        if trial in self.pending:
            self.pending.remove(trial)

    def record(self, trial: Trial, outcome: RunOutcome, repeated: RunChoice | None) -> bool:
        """Update the doubts after the latest run, and return whether it will be repeated.

        `repeated` is the run that replaces it, if it had too much load.
        """
        runs = self._state.runs
        if self._verdicts_after_budget is not None and (trial.confirms is not None or trial.purpose == "confirmation"):
            self._verdicts_after_budget.append(outcome.verdict)
        if repeated is not None:
            runs[-1].set_aside = None  # the doubt stands until the run has been repeated
            self.add(replace(trial, choice=repeated, confirms=len(runs) - 1))
        original = None if trial.confirms is None else runs[trial.confirms]
        worst = original.doubted[:1] if original else []
        self._settle_doubts(trial, outcome)
        if original is None:
            return repeated is not None
        if outcome.verdict in ("valid", "violation") or repeated is not None:
            original.dismiss_stall()
        if not original.doubted:
            original.set_aside = "load"
        elif original.doubted[:1] == worst and repeated is None and trial.attempt < ATTEMPTS:
            self.add(replace(trial, attempt=trial.attempt + 1))
            return True
        return repeated is not None

    def drop_known(self) -> None:
        """Cancel the repeats of the runs whose damage the findings explain by now."""
        state = self._state
        for trial in list(self.pending):
            index = _repeated_run(trial)
            run = state.runs[index]
            awaits_data = trial.confirms is None and run.set_aside != "earlier"
            unconfirmed = [
                seen.damage for seen in state.sightings if seen.run == index and not seen.damage.is_confirmed
            ]
            if run.doubted and not new_damage(state, trial, run.doubted):
                add_known_damage(state, trial, index, run.reason.removeprefix(_TO_BE_REPEATED))
                run.doubted = []
                run.set_aside = "load"
                self.pending.remove(trial)
            elif awaits_data and not new_damage(state, trial, unconfirmed):
                self.pending.remove(trial)

    def _settle_doubts(self, trial: Trial, outcome: RunOutcome) -> None:
        """Remove the doubts about the damage that counts in the latest run. The sources propose the doubted runs again."""
        shown = [damage for damage in damage_of(trial, outcome) if damage.is_confirmed]
        for index, run in enumerate(self._state.runs[:-1]):
            if run.subject != trial.subject or not run.doubted:
                continue
            is_same = _is_alike if index == trial.confirms else _is_in_same_cells
            run.doubted = [damage for damage in run.doubted if not any(is_same(damage, other) for other in shown)]
            if not run.doubted:
                run.set_aside = "load"
                self.pending = [waiting for waiting in self.pending if waiting.confirms != index]


def _repeated_run(trial: Trial) -> int:
    return trial.number if trial.confirms is None else trial.confirms


def _is_alike(first: Damage, second: Damage) -> bool:
    """Return whether one bug may have caused both, if their runs have the same faults."""
    has_same_kind = kind_of(first) == kind_of(second) or {first.guarantee, second.guarantee} <= {*DATA_GUARANTEES}
    return has_same_kind and (first.cause == second.cause or not (first.cause and second.cause))


def _is_in_same_cells(first: Damage, second: Damage) -> bool:
    return _is_alike(first, second) and (first.guarantee, first.faults) == (second.guarantee, second.faults)
