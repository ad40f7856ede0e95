"""Known exceptions to the structure that ARCHITECTURE.md describes. The lists may only shrink, and must be kept current."""

from __future__ import annotations

import re
from collections import Counter
from graphlib import TopologicalSorter

import pytest

from rashomon.harness import word_lists
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.system import System
from tests.support import structure

pytestmark = pytest.mark.lint

# The number of lines of generic code that test for a specific part, by kind of part and file.
SPECIAL_CASES = {
    ("fault", "simulation/selftest/attribution.py"): 1,  # the liveness check kills replicas
    ("fault", "simulation/shrink/to_scenario.py"): 1,  # `kill` as a step of a trace
    ("workload", "harness/runs/client_diagnosis.py"): 1,  # a set is easily mistaken for a counter
    # These decide by a system's name, before it is loaded or where it must not be loaded.
    ("system", "harness/campaign/load.py"): 1,
    ("system", "harness/report/page.py"): 1,
    ("system", "harness/runs/checked_clients.py"): 1,
    ("system", "harness/sources.py"): 1,
    # Code that exists only for systems that are described in YAML.
    ("system", "cli/check_client.py"): 1,
    ("system", "search/analysis/tested_system.py"): 1,  # only such a system has a description to show
    # Programs that speak Maelstrom's protocol.
    ("programs", "faults/real_disks.py"): 1,
    ("programs", "faults/responses.py"): 1,
    ("programs", "faults/restarts.py"): 1,
    ("programs", "harness/campaign/checks.py"): 2,
    ("programs", "cli/case.py"): 1,
    ("programs", "cli/explore.py"): 1,
    ("programs", "cli/run.py"): 1,
    ("programs", "cli/shrink.py"): 2,
    ("programs", "search/real/variants.py"): 1,
    ("programs", "simulation/explore/subject_kinds.py"): 1,
    ("programs", "harness/runs/run.py"): 1,
    ("programs", "simulation/simulator/programs/clock_choice.py"): 2,
    ("programs", "cli/explore_simulated.py"): 1,
    ("programs", "harness/extensions.py"): 1,
    # Servers in virtual time.
    ("servers", "faults/messages.py"): 1,
    ("servers", "harness/campaign/checks.py"): 1,
    ("servers", "harness/campaign/defaults.py"): 1,
    ("servers", "harness/campaign/validate.py"): 2,
    ("servers", "cli/explore.py"): 1,
    ("servers", "cli/explore_servers.py"): 1,
    ("servers", "cli/replay.py"): 2,
    ("servers", "cli/run.py"): 1,
    ("servers", "cli/shrink.py"): 5,
    ("servers", "search/dask_executor.py"): 1,
    ("servers", "simulation/shrink/to_scenario.py"): 2,
    ("servers", "simulation/explore/subject_kinds.py"): 1,
    ("servers", "harness/report/run_directory.py"): 1,
    ("servers", "harness/runs/client_check.py"): 2,
    ("servers", "simulation/runs/ordering_from_simulation.py"): 1,
    ("servers", "harness/runs/replay.py"): 1,
    ("servers", "harness/runs/results.py"): 1,
    ("servers", "simulation/simulator/run.py"): 1,
    ("servers", "simulation/simulator/simulation.py"): 1,
    ("servers", "harness/extensions.py"): 1,
    ("servers", "cli/explore_simulated.py"): 4,
    # Programs or servers, as opposed to a protocol class.
    ("executables", "faults/processes.py"): 1,
    ("executables", "harness/campaign/checks.py"): 2,
    ("executables", "harness/campaign/validate.py"): 1,
    ("executables", "cli/shrink.py"): 4,
    ("executables", "harness/engine/phases.py"): 4,
    ("executables", "simulation/explore/exploration.py"): 2,
    ("executables", "simulation/shrink/to_scenario.py"): 1,
    ("executables", "simulation/shrink/variations.py"): 1,
    ("executables", "harness/runs/results.py"): 1,
    ("executables", "simulation/simulator/run.py"): 1,
    ("executables", "cli/explore_simulated.py"): 1,
    # Flows.
    ("flows", "faults/links.py"): 1,
    ("flows", "cli/output/real_findings.py"): 1,
    ("flows", "harness/engine/scenario.py"): 1,
    ("flows", "harness/runs/real.py"): 1,
    ("flows", "harness/extensions.py"): 1,
    # Compose projects.
    ("compose", "faults/corruption.py"): 1,
    ("compose", "faults/disks.py"): 1,
    ("compose", "api/machine.py"): 1,
    ("compose", "harness/campaign/validate.py"): 1,
    ("compose", "search/real/subject.py"): 1,
    ("compose", "harness/clusters/capabilities.py"): 5,
    ("compose", "harness/runner/choice.py"): 1,
}

LONG_FILES = {
    "node/protocols/multi_paxos.py",
    "node/protocols/primary_backup.py",
    "node/protocols/raft.py",
}

# The budget of each top-level package, in syntax nodes. The files directly in `rashomon/` count as "".
MAX_SYNTAX_NODES = {
    "": 429,
    "api": 8_440,
    "checking": 304_242,
    "cli": 64_819,
    "common": 7_702,
    "faults": 56_340,
    "flows": 114_886,
    "harness": 562_854,
    "home": 11_126,
    "init": 94_691,
    "node": 104_174,
    "pytest_plugin": 2_050,
    "search": 88_314,
    "secrets": 13_164,
    "simulation": 163_319,
    "start_lines": 17_411,
    "studies": 8_871,
    "systems": 18_812,
}
MAX_WORD_LISTS = 231
MAX_RUN_SPEC_FIELDS = 42
MAX_SYSTEM_MEMBERS = 59

# Class names that are defined more than once, each time for the same concept.
SHARED_CLASS_NAMES = {
    "the parts that test one service or guarantee, which campaigns can name as module:Class": (
        "Auction Bank Causal Counter KeyValue Lock Log Mailbox Queue Register Set Transactions WriteOnce"
    ),
    "the same seeded bug in several protocols": (
        "AcceptedNotPersisted LocalReads MajorityOffByOne NoIdempotence PromiseNotPersisted RetriesAppliedTwice "
        "SnapshotWithoutClients VersionsByClock"
    ),
    "the same bookkeeping in several protocols": "Candidacy PeerState Progress Proposal",
    "a failed compare-and-set in clients that must each be a single file": "Changed",
}


def test_generic_code_has_only_the_known_special_cases() -> None:
    found = Counter((case.kind, case.path) for case in structure.special_cases())
    assert dict(found) == SPECIAL_CASES, "declare a trait instead; `python -m tests.support.structure` shows the lines"


def test_only_the_known_files_are_long() -> None:
    assert set(structure.long_files()) == LONG_FILES, (
        f"split a file of more than {structure.MAX_LINES} lines by its jobs"
    )


def test_each_package_stays_within_its_budget() -> None:
    excess = structure.nodes_by_package() - Counter(MAX_SYNTAX_NODES)
    assert not excess, (
        "these packages have so many syntax nodes too many: delete or simplify code. Do not raise a budget"
    )


def test_documentation_and_layout_do_not_count_toward_the_budget() -> None:
    documented = '"""A module."""\n# A comment.\nlimits = [\n    1,\n    2,\n]\n"""An attribute."""'
    assert (
        structure.count_nodes(documented)
        == structure.count_nodes("x = [1, 2]")
        < structure.count_nodes("x = [1, 2, 3]")
    )


def test_system_gets_no_further_members() -> None:
    members = [name for name in {*dir(System), *System.__annotations__} if not name.startswith("_")]
    assert len(members) <= MAX_SYSTEM_MEMBERS, (
        "add a field to a record in `systems/traits.py`, or define a `typing.Protocol` as in `systems/abilities.py`"
    )


def test_the_spec_of_a_run_gets_no_further_fields() -> None:
    assert len(RunSpec.model_fields) <= MAX_RUN_SPEC_FIELDS, "add the option to a workload, `checks` or `clients`"


def test_classes_share_a_name_only_for_the_same_concept() -> None:
    assert set(structure.shared_class_names()) == set(" ".join(SHARED_CLASS_NAMES.values()).split())


def test_there_is_no_import_cycle() -> None:
    graph = structure.import_graph()
    assert set(TopologicalSorter(graph).static_order()) == set(graph)  # raises `CycleError` with the modules of a cycle


@pytest.mark.parametrize(
    ("kind", "source"),
    [
        ("model", "from rashomon.checking.checkers.models.queue import Queue\ntype(model) is Queue"),
        ("model", "model.name == 'write-once'"),
        ("system", "isinstance(system, ExternalSystem)"),
        ("system", "is_description_path(name)"),
        ("cluster", "spec.cluster in ('local', 'docker')"),
        ("protocol", "{'raft': ('vote', 'append')}"),
        ("workload", "spec.workload.name in ('log', 'set')"),
        ("workload", "_RECORDS = 'records'\n_RECORDS in subject.workloads"),
        ("fault", "('kill', 'wipe')"),
        ("programs", "spec.cluster_kind.runs_programs"),
        ("servers", "spec.cluster_kind.runs_servers"),
        ("executables", "spec.cluster_kind.simulates_executables"),
        ("flows", "WORKLOADS[name].runs_flows"),
        ("compose", "system.needs_docker\nspec.cluster_kind.needs_docker"),
    ],
)
def test_each_kind_of_special_case_is_recognized(kind: str, source: str) -> None:
    assert [case.kind for case in structure.special_cases_in("checking/checkers/new.py", source)] == [kind]


@pytest.mark.parametrize(
    "source",
    [
        "self._is_slow = kind.runs_servers\nself._is_slow",
        "count, is_slow = 0, any(kind.runs_servers for kind in kinds)\nis_slow",
        "def is_fast(kind): return not kind.runs_servers\nis_fast(kind)",
    ],
)
def test_an_alias_of_a_flag_is_recognized(source: str) -> None:
    assert sorted(case.line for case in structure.special_cases_in("checking/checkers/new.py", source)) == [1, 2]


@pytest.mark.parametrize(
    "source",
    [
        "import a.b",
        "from a import b",
        "from a.b import c",
        "import_module('a.b').c()",
        "importlib.import_module('a.b')",
    ],
)
def test_each_kind_of_import_is_recognized(source: str) -> None:
    assert structure.imports_in(source, {"a", "a.b"}) == {"a.b"}


def test_there_are_no_further_lists_of_words() -> None:
    count = sum(len(structure.word_lists_in(source)) for source in structure.sources().values())
    assert count <= MAX_WORD_LISTS, (
        "decide by data or by an experiment; `python -m tests.support.structure` shows the lists"
    )


@pytest.mark.parametrize(
    ("source", "is_list"),
    [
        ("re.compile('(?i)lead|master|primary')", True),
        (r"PART = r'\bfailed|\bdenied|^(?:refused)'", True),
        ("set('lead master primary'.split())", True),
        (r"re.compile(r'\d+|[a-f]+|-')", False),
        ("'| name | kind | default |'", False),
        ("def role():\n    'Matches lead|master|primary.'", False),
    ],
)
def test_a_list_of_words_is_recognized(source: str, is_list: bool) -> None:
    assert bool(structure.word_lists_in(source)) == is_list


def test_the_lists_of_words_that_decide_a_verdict_do_not_grow() -> None:
    patterns = {value for value in vars(word_lists).values() if isinstance(value, re.Pattern)}
    assert len(patterns) == 13
