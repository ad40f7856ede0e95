"""The functions that a workload calls are sampled once for each configuration."""

from __future__ import annotations

import pytest

from rashomon.harness.campaign.defaults import called_functions
from rashomon.harness.workloads.register import Register

pytestmark = pytest.mark.slow


def test_a_sample_is_reused_until_the_options_change(monkeypatch: pytest.MonkeyPatch) -> None:
    options = {"cas": 1, "odd_values": 0}
    assert called_functions("register", options) == {("read", 1), ("write", 2), ("cas", 3)}
    options["cas"] = 0
    assert called_functions("register", options) == {("read", 1), ("write", 2)}

    monkeypatch.setattr(Register, "plan", lambda *_: pytest.fail("the workload was sampled again"))
    assert called_functions("register", dict(options)) == {("read", 1), ("write", 2)}
