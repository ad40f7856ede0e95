"""Looking up a class by a built-in name, by an entry point of an installed package, or as `package.module:Class`."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.models import MODELS
from rashomon.common.fault_catalog import FAULTS, make_fault
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.machines import MACHINES
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import Registry, UnknownName
from tests.support.snapshots import message_contains, message_matches

GROUPS = {
    "rashomon.checkers": CHECKERS,
    "rashomon.machines": MACHINES,
    "rashomon.models": MODELS,
    "rashomon.protocols": PROTOCOLS,
    "rashomon.systems": PROTOCOLS,
    "rashomon.workloads": WORKLOADS,
}


@pytest.fixture
def installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A package `tickets` with an entry point in each group, as pip would install it."""
    (tmp_path / "tickets.py").write_text(
        "from rashomon.faults.processes import Kill\n\n\nclass Tickets:\n    pass\n\n\nclass CutPower(Kill):\n    pass\n"
    )
    info = tmp_path / "tickets-1.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Metadata-Version: 2.1\nName: tickets\nVersion: 1.0\n")
    lines = [
        f"[{group}]\ntickets = tickets:Tickets\nbroken = tickets:Gone\nraft = tickets:Tickets\n" for group in GROUPS
    ]
    lines.append("[rashomon.faults]\ncut-power = tickets:CutPower\n")
    (info / "entry_points.txt").write_text("\n".join(lines))
    monkeypatch.syspath_prepend(tmp_path)


def fresh(registry: Registry) -> Registry:
    """Return a copy of the registry that has not yet looked for installed packages."""
    return Registry(registry.kind, registry.paths, registry.groups)


@pytest.mark.slow
@pytest.mark.usefixtures("installed")
@pytest.mark.parametrize("group", GROUPS)
def test_classes_of_installed_packages_are_found_by_name(group: str) -> None:
    registry = fresh(GROUPS[group])
    assert group in registry.groups
    assert "tickets" in registry and "tickets" in list(registry)
    assert registry["tickets"].__name__ == "Tickets"
    assert len(registry) == len(list(registry)) == len({*registry.paths, "tickets", "broken", "raft"})


@pytest.mark.usefixtures("installed")
def test_a_built_in_name_cannot_be_replaced() -> None:
    assert fresh(PROTOCOLS)["raft"].__name__ == "Raft"


@pytest.mark.slow
@pytest.mark.usefixtures("installed")
def test_an_entry_point_that_cannot_be_imported_is_reported_in_one_sentence() -> None:
    with pytest.raises(
        UnknownName,
        check=message_contains(snapshot(r"cannot import checker 'tickets:Gone': module 'tickets' has no attribute")),
    ):
        fresh(CHECKERS)["broken"]


@pytest.mark.slow
@pytest.mark.usefixtures("installed")
def test_a_misspelled_name_gets_a_suggestion() -> None:
    with pytest.raises(
        UnknownName, check=message_contains(snapshot("unknown workload 'tickts': did you mean 'tickets'"))
    ):
        fresh(WORKLOADS)["tickts"]


@pytest.mark.usefixtures("installed")
def test_faults_are_found_in_the_same_way() -> None:
    faults = fresh(FAULTS)
    assert "cut-power" in faults
    assert faults["tickets:CutPower"] is faults["cut-power"]
    with pytest.raises(UnknownName, check=message_contains(snapshot("'tickets:Tickets' is not a fault"))):
        make_fault("tickets:Tickets", {})


def test_any_class_can_be_named_by_its_module() -> None:
    assert CHECKERS["tests.support.made_up_checkers:AlwaysValid"].name == "always-valid"
    with pytest.raises(UnknownName, check=message_contains(snapshot("cannot import checker 'nowhere:Checker'"))):
        CHECKERS["nowhere:Checker"]


def test_a_file_name_in_place_of_a_module_is_pointed_out() -> None:
    with pytest.raises(
        UnknownName, check=message_contains(snapshot("name the module instead of its file: store:Store"))
    ):
        CHECKERS["./store.py:Store"]


def test_a_module_with_an_error_is_reported_in_one_sentence(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "with_an_error.py").write_text("def (\n")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(
        UnknownName,
        check=message_matches(snapshot(r"cannot import checker 'with_an_error:Checker' \(SyntaxError: invalid")),
    ):
        CHECKERS["with_an_error:Checker"]


@pytest.mark.parametrize("registry", [CHECKERS, MACHINES, PROTOCOLS, WORKLOADS], ids=lambda registry: registry.kind)
def test_lists_are_in_alphabetical_order(registry: Registry) -> None:
    assert list(registry.paths) == sorted(registry.paths)
