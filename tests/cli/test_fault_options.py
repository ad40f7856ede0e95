"""`rashomon fault NAME` derives its options from the fault's option model."""

from __future__ import annotations

from typing import Any, Literal

import pytest
from click.testing import CliRunner

from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import FAULTS
from rashomon.faults.fault import FaultOptions
from rashomon.faults.processes import Kill
from rashomon.harness.clusters.detached import faults as detached_faults


class VariedOptions(FaultOptions):
    label: str | None = None
    share: float = 0.5
    level: Literal[1, 2] = 1
    replicas: list[str] = []
    is_hard: bool = True


class Varied(Kill):
    Options = VariedOptions


@pytest.fixture(autouse=True)
def no_clean_up(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("rashomon.harness.clusters.cleanup.clean_up", list)


@pytest.mark.slow
def test_the_help_of_each_fault_lists_its_options() -> None:
    for name in FAULTS.paths:
        result = CliRunner().invoke(main, ["fault", name, "--help"], prog_name="rashomon")
        assert result.output.startswith(f"Usage: rashomon fault {name} [OPTIONS]")
        assert all(f"--{key.replace('_', '-')} " in result.output for key in FAULTS[name].Options.model_fields)
        assert ("--target alone implies --shape isolate" in result.output) == (name == "partition")


def test_only_the_stated_options_are_sent_with_their_types(monkeypatch: pytest.MonkeyPatch) -> None:
    requests = []

    def inject(kind: str | None, name: str, options: dict[str, Any], say: object) -> None:
        requests.append((kind, options))
        raise BadInput("not injected")

    monkeypatch.setattr(detached_faults, "inject", inject)
    stated = ["--label", "no", "--share", "0.1", "--level", "2", "--replicas", "[n1, n2]", "--no-is-hard"]
    for arguments in (["--cluster", "local"], stated, ["--replicas", "[n1"]):
        result = CliRunner().invoke(main, ["fault", f"{__name__}:Varied", *arguments])
        assert result.exit_code == 3
    assert "'[n1' is not a value such as" in result.stderr
    assert requests == [
        ("local", {}),
        (None, {"label": "no", "share": 0.1, "level": 2, "replicas": ["n1", "n2"], "is_hard": False}),
    ]
