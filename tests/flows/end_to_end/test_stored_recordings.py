"""The stored runs of recordings can be repeated. They need containers, unlike the tests in `tests/compatibility/`."""

from __future__ import annotations

import pytest

from tests.compatibility.stored_runs import image_variables, unpack
from tests.compatibility.test_stored_runs import RUNS, replayed_verdict
from tests.support.wired import require_networks

pytestmark = [pytest.mark.docker(images=False), pytest.mark.long]


@pytest.mark.parametrize("run", [run for run in RUNS if run.is_recording], ids=str)
def test_the_search_of_a_recording_is_repeated(run, tmp_path, monkeypatch):
    require_networks()
    unpack(run.archive, tmp_path)
    monkeypatch.chdir(tmp_path)
    for variable, image in image_variables().items():
        monkeypatch.setenv(variable, image)
    assert replayed_verdict(run) == run.verdict
