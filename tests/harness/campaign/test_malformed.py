"""Campaign files whose structure is wrong: the error names the line and the problem."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign


def error_of(directory: Path, text: str) -> str:
    path = directory / "trial.yaml"
    path.write_text(text)
    with pytest.raises(BadInput) as caught:
        load_campaign(path)
    return str(caught.value).replace(f"{directory}/", "")


def test_a_workload_that_is_a_number(tmp_path: Path) -> None:
    assert error_of(tmp_path, "systems: raft\nworkloads: [3]") == snapshot(
        "trial.yaml:2: a workload is a name, or a name with options such as `register: {processes_per_key: 3}`"
    )


def test_a_mix_that_is_not_a_list(tmp_path: Path) -> None:
    assert error_of(tmp_path, "systems: raft\nfaults: {storm: [{mix: 3}]}") == snapshot(
        "trial.yaml:2: `mix` is a list of faults"
    )


@pytest.mark.slow
def test_a_schedule_inside_a_mix(tmp_path: Path) -> None:
    assert error_of(tmp_path, "systems: raft\nfaults: {storm: [{mix: [pause, kill: {every_seconds: 2}]}]}") == snapshot(
        "trial.yaml:2: every_seconds belongs next to `mix`, not inside it"
    )


def test_a_clock_fault_that_changes_nothing(tmp_path: Path) -> None:
    assert error_of(tmp_path, "systems: raft\nfaults: {clock: {offset_seconds: 0, rate: 1}}") == snapshot(
        "trial.yaml:2: fault 'clock', `offset_seconds: 0` with `rate: 1` leaves the clock unchanged: set either to another value"
    )


def test_a_merge_key_without_a_mapping(tmp_path: Path) -> None:
    assert error_of(tmp_path, "systems: raft\nclients: {<<: 3}") == snapshot(
        "trial.yaml:2: `<<` takes the keys of another mapping: write `<<: *name`"
    )


@pytest.mark.long
def test_lists_that_are_nested_too_deeply(tmp_path: Path) -> None:
    assert error_of(tmp_path, "systems: " + "[" * 1000 + "]" * 1000) == snapshot(
        "trial.yaml: the YAML is nested too deeply"
    )
