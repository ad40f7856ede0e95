"""Which parts a run has, and when they act."""

from __future__ import annotations

import threading
from contextlib import contextmanager, suppress

import pytest

from rashomon.common.errors import RunFailed
from rashomon.harness.runs.parts import parts_of
from rashomon.harness.runs.real_part import RealRunPart
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.systems.by_name import system_of
from tests.support.fake_service import FakeClusterWithService
from tests.support.specs import spec_of


def names_of_parts(**keys):
    spec = spec_of(**keys)
    return {type(part).__name__ for part in parts_of(spec, system_of(spec))}


@pytest.mark.parametrize(
    ("keys", "part"),
    [
        ({"workload": {"name": "register", "options": {"ballast_mib": 1}}}, "Ballast"),
        ({"workload": {"name": "register", "options": {"scene_seconds": 1}}}, "SceneRuns"),
        ({"require": {"failover_seconds": 3}}, "MachineWatch"),
        ({"must_read": ["x"]}, "RequiredOperations"),
        ({"patient_final_reads": True}, "ProbeAfterHealing"),
        ({"checks": {"assertions": ["no orphans"]}}, "AssertionCheck"),
    ],
)
def test_a_key_adds_its_part(keys, part):
    assert names_of_parts(**keys) - names_of_parts() == {part}


def test_a_simulated_run_has_no_part_that_needs_real_replicas():
    spec = spec_of(cluster="simulated")
    assert not any(isinstance(part, RealRunPart) for part in parts_of(spec, system_of(spec)))


def record_steps(tmp_path, monkeypatch, failing_step=None):
    """Execute a run with a single part. Return the part's calls, and the phases between them in capitals."""
    steps = []

    def record(step):
        steps.append(step)
        if step == failing_step:
            raise RunFailed("this is a test")

    class Recorder(RealRunPart):
        def before_start(self):
            record("before_start")

        def after_start(self):
            record("after_start")

        def before_work(self, run):
            run.cleanup.callback(record, "cleanup")
            record("before_work")

        @contextmanager
        def during_work(self, run):
            record("enter")
            yield
            record("exit")

        def after_recovery(self, run):
            record("after_recovery")

        def after_final_reads(self, run):
            record("after_final_reads")

        def after_phases(self, run):
            record("after_phases")

        def after_stop(self):
            record("after_stop")

    class Progress(NoProgress):
        def phase(self, name):
            record(name.upper())

    monkeypatch.setattr("rashomon.harness.runs.real.parts_of", lambda spec, system: [Recorder(spec, system)])
    with suppress(RunFailed):
        run(spec_of(), tmp_path, Progress(), threading.Event(), lambda *arguments: FakeClusterWithService(3))
    return steps[: steps.index("CHECKING")]


@pytest.mark.long
def test_a_part_acts_between_the_phases(tmp_path, monkeypatch):
    assert record_steps(tmp_path, monkeypatch) == [
        *("SETTING UP", "before_start", "after_start", "before_work"),
        *("enter", "WORKING", "HEALING", "exit"),
        *("RECOVERING", "after_recovery"),
        *("FINAL READS", "after_final_reads", "after_phases"),
        *("cleanup", "STOPPING", "after_stop"),
    ]


@pytest.mark.slow
def test_a_part_is_stopped_after_a_failure(tmp_path, monkeypatch):
    assert record_steps(tmp_path, monkeypatch, "enter")[-4:] == ["enter", "cleanup", "STOPPING", "after_stop"]
