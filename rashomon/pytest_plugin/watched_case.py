"""Fails a test with the `campaign` marker that would pass without regard to its case's verdict."""

from __future__ import annotations

from typing import Any

from rashomon.api.campaigns import CampaignCase
from rashomon.common.errors import UnexpectedVerdict
from rashomon.harness.run_result import RunResult
from rashomon.harness.runs.campaign_results import CampaignResults

_VERDICT_ATTRIBUTES = frozenset(
    {"verdict", "as_expected", "anomalies", "findings", "findings_total", "checks", "unmet"}
)


class WatchedCase(CampaignCase):
    """The case that one test receives. It remembers the results of its runs."""

    def __init__(self, case: CampaignCase) -> None:
        vars(self).update(vars(case))
        self._case = case
        self._runs: list[_WatchedResult] = []

    def run(self) -> CampaignResults:
        __tracebackhide__ = True  # for pytest
        results = self._case.run()
        runs = [_WatchedResult(**vars(run)) for run in results.runs]
        self._runs += runs
        return CampaignResults([*runs], results.client_bugs)

    def assert_tested(self) -> None:
        """Raise `UnexpectedVerdict` unless the case has run, and each run is as expected or was examined by the test."""
        __tracebackhide__ = True  # for pytest
        if not self._runs:
            raise UnexpectedVerdict(
                f"{self.name}: the test ended without a result of its case: call `rashomon_case.run().assert_as_expected()`"
            )
        if unexamined := [run for run in self._runs if not hasattr(run, "was_examined")]:
            CampaignResults([*unexamined]).assert_as_expected()


class _WatchedResult(RunResult):
    """A result that gets the attribute `was_examined` when its verdict is read."""

    __slots__ = ("was_examined",)  # keeps it out of `vars`

    def __getattribute__(self, name: str) -> Any:
        if name in _VERDICT_ATTRIBUTES:
            object.__setattr__(self, "was_examined", True)
        return super().__getattribute__(name)

    def __post_init__(self) -> None:
        super().__post_init__()
        if hasattr(self, "was_examined"):  # the base class may have read the verdict
            object.__delattr__(self, "was_examined")

    def __repr__(self) -> str:
        return repr(RunResult(**vars(self)))  # printing a result does not examine it
