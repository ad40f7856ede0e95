"""An error in the traits of a user's class is rejected when the campaign is loaded."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon import FaultOptions, FaultTraits, ProtocolTraits, ProtocolVariant, TargetIsolation, WorkloadTraits
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import FAULTS
from rashomon.faults.processes import Kill
from rashomon.harness.campaign.check_traits import find_problems, traits_problem
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.workloads import WORKLOADS
from rashomon.harness.workloads.register import Register
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.raft import Raft

KEYS = {Raft: "systems", Kill: "faults", Register: "workloads"}

INVALID_TRAITS = {
    "a dict": (Kill, {"category": "crash"}, snapshot("must be a `FaultTraits(...)`")),
    "another record": (Raft, FaultTraits(), snapshot("must be a `ProtocolTraits(...)`")),
    "category": (
        Kill,
        FaultTraits(category="network"),
        snapshot(
            "`category`: Input should be 'link', 'message', 'packet', 'crash', 'restart', 'pause', 'clock', 'disk', 'membership', 'promotion' or 'client' (got 'network')"
        ),
    ),
    "misspelled value": (
        Kill,
        FaultTraits(option_values={"target": ("leadr",)}),
        snapshot("`option_values`: unknown target 'leadr' (the replicas are n1 to n5): did you mean 'leader'?"),
    ),
    "missing comma": (
        Kill,
        FaultTraits(option_values={"target": "leader"}),
        snapshot("`option_values`: the values of 'target' must be a list with at least one element, not 'leader'"),
    ),
    "no values": (
        Kill,
        FaultTraits(option_values={"target": ()}),
        snapshot("`option_values`: the values of 'target' must be a list with at least one element, not ()"),
    ),
    "one duration": (
        Kill,
        FaultTraits(trigger_seconds=0.5),
        snapshot("`trigger_seconds`: Input should be a valid tuple (got 0.5)"),
    ),
    "class for instance": (
        Kill,
        FaultTraits(isolation=TargetIsolation),
        snapshot(
            "`isolation`: Input should be an instance of TargetIsolation (got <class 'rashomon.faults.traits.TargetIsolation'>)"
        ),
    ),
    "misspelled option": (
        Raft,
        ProtocolTraits(option_values={"windw": (1,)}),
        snapshot("`option_values`: unknown option 'windw': did you mean 'window'?"),
    ),
    "one message": (
        Raft,
        ProtocolTraits(trigger_messages="vote"),
        snapshot("`trigger_messages`: 'str' instances are not allowed as a Sequence value (got 'vote')"),
    ),
    "variant": (
        Raft,
        ProtocolTraits(cost_variants=[ProtocolVariant({"window": -1})]),
        snapshot("`cost_variants`: 'window' cannot be -1: Input should be greater than or equal to 1"),
    ),
    "braces": (
        Raft,
        ProtocolTraits(availability_note="with {window: 1}"),
        snapshot(
            "`availability_note` may contain only `{replay_seconds}` and one numbered field per variant: write other braces twice"
        ),
    ),
    "workload": (
        Register,
        WorkloadTraits(option_values={"read": (-1,)}),
        snapshot("`option_values`: 'read' cannot be -1: Input should be greater than or equal to 0"),
    ),
}


def define(monkeypatch: pytest.MonkeyPatch, base: type, name: str, traits: object) -> str:
    """Add a subclass to this module, and return its path. Registries cache classes, so each needs another name."""
    monkeypatch.setattr(
        sys.modules[__name__], name, type("Mine", (base,), {"traits": traits, "__module__": __name__}), False
    )
    return f"{__name__}:{name}"


@pytest.mark.parametrize("error", INVALID_TRAITS)
def test_invalid_traits_are_rejected(monkeypatch: pytest.MonkeyPatch, error: str) -> None:
    base, traits, expected = INVALID_TRAITS[error]
    path = define(monkeypatch, base, error.title().replace(" ", ""), traits)
    with pytest.raises(BadInput) as raised:
        parse_campaign({"cluster": "simulated", "systems": "raft", KEYS[base]: path}, Path("mine.yaml"))
    assert str(raised.value).partition("Mine.traits: ")[2] == expected


def test_a_triggered_fault_needs_a_target() -> None:
    class Untargeted(Kill):
        Options = FaultOptions
        traits = FaultTraits(trigger_seconds=(0.1, 0.2))

    assert traits_problem(Untargeted) == snapshot(
        "Untargeted.traits: `trigger_seconds` requires the fault to have the option `target`, which is used to aim it at a replica"
    )


def test_an_unrelated_attribute_is_accepted() -> None:
    for value in ("quick", {"color": "red"}, ["category"]):
        assert traits_problem(type("Mine", (Kill,), {"traits": value, "__module__": __name__})) is None


@pytest.mark.slow
def test_the_built_in_traits_are_valid() -> None:
    parts = [registry[name] for registry in (PROTOCOLS, FAULTS, WORKLOADS) for name in registry.paths]
    assert [(part.__name__, problem) for part in parts for problem in find_problems(part)] == []


@pytest.mark.long
def test_cost_measures_the_variants_of_a_users_protocol(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    path = define(monkeypatch, Raft, "Narrow", ProtocolTraits(cost_variants=[ProtocolVariant({"window": 1})]))
    result = CliRunner().invoke(main, ["cost", "--systems", path, "--results", str(tmp_path)])
    assert result.exit_code == 0, result.output
    assert "window=1" in result.output


@pytest.mark.parametrize("command", [["cost", "--systems"], ["availability", "--system"]], ids=lambda words: words[0])
def test_the_studies_reject_invalid_traits(monkeypatch: pytest.MonkeyPatch, command: list[str]) -> None:
    path = define(monkeypatch, Raft, f"Wrong{command[0]}", ProtocolTraits(availability_note="{7}"))
    result = CliRunner().invoke(main, [*command, path])
    assert (result.exit_code, "Mine.traits" in result.output) == (3, True), result.output
