"""The interface between a search and the runs of flows. `rashomon.flows.search_runs` implements it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.checking.history.flow_trials import FindingKey
from rashomon.harness.extensions import FLOWS_EXTENSION, load_part
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.real import MakePhases
from rashomon.search.real.choice import RunChoice
from rashomon.search.real.state import Purpose, SearchState
from rashomon.search.real.subject import Subject
from rashomon.search.real.trials import RunOutcome, Trial


class FlowSearch:
    """The `TargetedSearch` for races and half-done requests. This base class has no runs."""

    purposes: tuple[Purpose, ...] = ("flow",)
    reserved_share = 0.0
    """The share of the search's time that is kept for checking the trials of the last run."""

    def __init__(self, subjects: Sequence[Subject], state: SearchState) -> None:
        pass

    def trials(self) -> Iterator[Trial]:
        return iter(())

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        pass

    def skip_earlier_runs(self) -> None:
        """Leave out the runs that an earlier invocation has finished with a verdict."""

    def describe_untried(self) -> Iterator[str]:
        """Yield sentences about the flows and recordings that the search has not finished."""
        return iter(())

    def share_time(self, trial: Trial, seconds_left: float, runs_left: float) -> tuple[MakePhases, float]:
        """Return phases that end a run with its share of the time, and the seconds that the run may take."""
        raise NotImplementedError

    @staticmethod
    def fit_choice(saved: RunChoice, subject: Subject) -> RunChoice:
        """Return the saved run of a flow as a run of `subject`. Raises `ValueError` if the campaign does not allow it."""
        raise NotImplementedError

    @staticmethod
    def complete_outcome(outcome: RunOutcome, result: RunResult, printed: Sequence[FindingKey]) -> RunOutcome:
        """Add the findings and the progress of a flow's run. The `printed` findings come first."""
        raise NotImplementedError


def flow_search_class(has_flows: bool) -> type[FlowSearch]:
    return load_part(FLOWS_EXTENSION.search) if has_flows else FlowSearch
