"""`rashomon run` says what to do if the campaign of a finding is valid."""

from __future__ import annotations

import io
from types import SimpleNamespace

import pytest
from rich.console import Console

from rashomon.cli.run import _suggest_more_tries


@pytest.mark.parametrize(
    ("verdict", "is_finding", "is_simulated", "is_suggested"),
    [
        ("valid", True, False, True),
        ("violation", True, False, False),
        ("valid", False, False, False),
        ("valid", True, True, False),
    ],
)
def test_a_finding_in_real_time_may_need_several_tries(verdict, is_finding, is_simulated, is_suggested):
    case = SimpleNamespace(until_violation=is_finding, cluster_kind=SimpleNamespace(is_simulated=is_simulated))
    out = Console(file=io.StringIO())
    _suggest_more_tries(out, [case], [{"verdict": verdict, "directory": "results/a b"}])
    assert ("rashomon replay 'results/a b' --times 10" in out.file.getvalue()) == is_suggested
