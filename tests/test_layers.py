"""Names in registries (`package.module:Class`) keep to the layers, as imports do; and short commands import little."""

from __future__ import annotations

import ast
import re
import subprocess
import sys
import tomllib
from functools import cache
from pathlib import Path
from typing import TypeGuard

import pytest

from tests.support import ROOT
from tests.support.structure import sources

NAME = re.compile(r"(rashomon\.[a-z_.]+):[A-Za-z_]\w*")
OPTIONAL_PARTS = ("rashomon.flows.", "rashomon.simulation.", "rashomon.start_lines.")
UPWARD_NAMES = {
    "rashomon.harness.extensions": OPTIONAL_PARTS,
    "rashomon.harness.workloads": ("rashomon.flows.workload", "rashomon.simulation.workloads."),
    "rashomon.checking.checkers": ("rashomon.flows.checkers.checker",),
}
"""The only modules that may name classes of a higher layer, each with the beginnings of those names."""


@cache
def layers() -> dict[str, dict[str, int]]:
    """For each package that has layers, how high each of its modules and packages stands."""
    with (ROOT / "pyproject.toml").open("rb") as file:
        contracts = tomllib.load(file)["tool"]["importlinter"]["contracts"]
    return {
        contract["containers"][0]: {
            name: height
            for height, names in enumerate(reversed(contract["layers"]))
            for name in re.split(r" [|:] ", names)
        }
        for contract in contracts
        if contract.get("exhaustive")
    }


def points_upward(module: str, target: str) -> bool:
    """Return whether `target` stands above `module`, or next to it in another package."""
    for container, heights in layers().items():
        if module.startswith(f"{container}.") and target.startswith(f"{container}."):
            here, there = (name.removeprefix(f"{container}.").partition(".")[0] for name in (module, target))
            if here != there:
                return heights[there] >= heights[here]
    return False


def declares_invariants(node: ast.AST) -> TypeGuard[ast.Assign]:
    return isinstance(node, ast.Assign) and ast.unparse(node.targets[0]) == "invariants_class"


def named_classes() -> list[tuple[str, str]]:
    """Every module, and each module that one of its strings names together with a class.

    A protocol's `invariants_class` is exempt: only the harness imports that path, so the protocol doesn't depend on it.
    """
    found = []
    for path, source in sources().items():
        module = f"rashomon/{path}".removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        nodes = list(ast.walk(ast.parse(source)))
        exempt = {node.value for node in nodes if declares_invariants(node)}
        for node in nodes:
            if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in exempt:
                match = NAME.fullmatch(node.value)
                if match:
                    found.append((module, match[1]))
    return found


@pytest.mark.lint
def test_registries_name_only_classes_of_their_own_or_a_lower_layer() -> None:
    names = named_classes()
    assert len(names) > 50
    for module, target in names:
        if not target.startswith(UPWARD_NAMES.get(module, ())):
            assert not points_upward(module, target), f"{module} names {target}"


@pytest.mark.lint
@pytest.mark.parametrize(
    ("module", "target", "is_upward"),
    [
        ("harness.runs.run", "simulation.runs.simulated", True),
        ("faults.cluster_kinds", "harness.runs", True),
        ("flows.workload", "simulation.runs", True),
        ("simulation.maelstrom", "simulation.runs.programs", True),
        ("checking.checkers", "harness.report.page", True),
        ("cli.main", "flows.phases", False),
        ("harness.report.page", "checking.checkers", False),
    ],
)
def test_an_upward_name_is_recognized(module: str, target: str, is_upward: bool) -> None:
    assert points_upward(f"rashomon.{module}", f"rashomon.{target}") == is_upward


@pytest.mark.long
def test_protocols_can_be_imported_without_the_harness() -> None:
    program = "import sys; from rashomon.node.protocols import PROTOCOLS; list(PROTOCOLS.values()); print(*sys.modules)"
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert "rashomon.node.protocols.raft" in ran.stdout.split()
    assert "rashomon.harness" not in ran.stdout.split()


OF_RUNS = """
docker flask jinja2 multiprocessing pebble pydantic pysat requests toxiproxy urllib3 waitress yaml
rashomon.checking.checkers.linearizable.explain rashomon.harness.clusters.cluster rashomon.search
rashomon.harness.report rashomon.harness.runs rashomon.harness.spec.run rashomon.harness.workloads rashomon.node.protocol
"""
CHECK = (
    "from rashomon import check; assert check([{'f': 'write', 'value': 1, 'call': 0, 'return': 1}]).verdict == 'valid'"
)
COMMAND = "from rashomon.cli.main import main; main(['check', 'one.csv'], standalone_mode=False)"
TRANSACTION = """{"type": "invoke", "process": 0, "f": "txn", "value": [["append", 1, 7], ["r", 1, null]]}
{"type": "ok", "process": 0, "f": "txn", "value": [["append", 1, 7], ["r", 1, [7]]]}
"""


@pytest.mark.long
@pytest.mark.parametrize(
    ("code", "unneeded"),
    [
        ("import rashomon", "rashomon.harness rashomon.node"),
        (CHECK, f"{OF_RUNS} click numpy rich"),
        (COMMAND, f"{OF_RUNS} numpy"),
        (COMMAND.replace("one.csv", "one.jsonl"), f"{OF_RUNS} scipy"),
    ],
    ids=["import", "function", "command", "transactions"],
)
def test_a_check_imports_only_what_it_needs(tmp_path: Path, code: str, unneeded: str) -> None:
    (tmp_path / "one.csv").write_text("f,value,result,call,return\nwrite,5,,0,1\n")
    (tmp_path / "one.jsonl").write_text(TRANSACTION)
    program = f"import sys\ntry:\n  {code}\nexcept SystemExit as end:\n  assert not end.code\nprint(*sys.modules)"
    ran = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert set(ran.stdout.split()) & set(unneeded.split()) == set()


@pytest.mark.long
@pytest.mark.parametrize(
    ("arguments", "unneeded"),
    [
        (["list", "faults"], "requests urllib3 rashomon.harness.campaign rashomon.harness.workloads"),
        (["run", "lost-write", "--dry-run"], "jinja2 rashomon.harness.report rashomon.harness.runs"),
    ],
    ids=["list", "dry-run"],
)
def test_commands_that_run_nothing_skip_slow_imports(tmp_path: Path, arguments: list[str], unneeded: str) -> None:
    assert modules_of_command(" ".join(arguments), tmp_path) & set(unneeded.split()) == set()


@pytest.mark.long
def test_a_run_without_containers_or_transactions_imports_none_of_their_packages(tmp_path: Path) -> None:
    program = (
        "import sys; from rashomon.cli.main import main\n"
        "try: main(['run', 'lost-write', '--cluster', 'simulated', '--only', 'primary-backup'])\n"
        "except SystemExit as end: assert not end.code\n"
        "print(*sys.modules, file=sys.stderr)"
    )
    ran = subprocess.run([sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=True)
    assert set(ran.stderr.split()) & {"docker", "psycopg", "pymysql", "pysat"} == set()


def modules_of_command(command: str, directory: Path) -> set[str]:
    """Run a command that must succeed, and return the modules that it has imported."""
    call = f"from rashomon.cli.main import main; main({command.split()}, standalone_mode=False)"
    program = f"import sys; {call}; print(*sys.modules, file=sys.stderr)"
    ran = subprocess.run([sys.executable, "-c", program], cwd=directory, capture_output=True, text=True)
    assert ran.returncode == 0, ran.stderr
    return set(ran.stderr.splitlines()[-1].split())


@pytest.mark.long
def test_a_run_imports_numpy_only_to_check_transactions() -> None:
    program = "import sys, rashomon.cli.campaign; assert 'numpy' not in sys.modules"
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.long
def test_commands_for_a_running_cluster_import_nothing_that_starts_a_cluster(tmp_path: Path) -> None:
    unneeded = {*OF_RUNS.split(), "asyncio", "numpy", "rich", "rashomon.checking.checkers"}
    modules_of_command("up primary-backup --cluster local --replicas 3", tmp_path)
    try:
        # The options of a fault are a pydantic model.
        assert modules_of_command("fault partition --target n3", tmp_path) & unneeded == {"pydantic"}
        for command in ("status", "status --address leader", "heal"):
            assert modules_of_command(command, tmp_path) & unneeded == set(), command
    finally:
        modules_of_command("down --cluster local", tmp_path)


@pytest.mark.long
def test_finding_the_containers_imports_nothing_that_starts_a_cluster() -> None:
    program = "import sys, rashomon.harness.clusters.hosts.docker.layout; print(*sys.modules)"
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    assert set(ran.stdout.split()) & set(OF_RUNS.split()) <= {"docker", "requests", "toxiproxy", "urllib3", "yaml"}
