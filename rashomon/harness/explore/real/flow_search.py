"""The interface between a search and the runs of flows. `rashomon.flows.search_runs` implements it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rashomon.harness.explore.real.state import Purpose, SearchState
from rashomon.harness.explore.real.subject import Subject
from rashomon.harness.explore.real.trials import RunOutcome, Trial
from rashomon.harness.extensions import FLOWS_EXTENSION, load_part
from rashomon.harness.history.flow_trials import FindingKey
from rashomon.harness.run_result import RunResult


class FlowSearch:
    """The `TargetedSearch` for races and half-done requests. This base class has no runs."""

    purposes: tuple[Purpose, ...] = ("flow",)

    def __init__(self, subjects: Sequence[Subject], state: SearchState) -> None:
        self.minutes_left_by_key: dict[str, int] = {}
        """The estimated time for the rest of the recordings that this invocation has left unfinished."""

    def trials(self) -> Iterator[Trial]:
        return iter(())

    def record(self, trial: Trial, outcome: RunOutcome) -> None:
        pass

    def skip_earlier_runs(self) -> None:
        """Leave out the runs that an earlier invocation has finished with a verdict."""

    @staticmethod
    def complete_outcome(outcome: RunOutcome, result: RunResult, printed: Sequence[FindingKey]) -> RunOutcome:
        """Add the findings and the progress of a flow's run. The `printed` findings come first."""
        return outcome


def flow_search_class(has_flows: bool) -> type[FlowSearch]:
    return load_part(FLOWS_EXTENSION.search) if has_flows else FlowSearch
