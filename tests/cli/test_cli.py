"""The command line: output and exit codes."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.checking.checkers import CHECKERS
from rashomon.checking.checkers.models import MODELS
from rashomon.cli.main import COMMANDS, main
from rashomon.common.fault_catalog import FAULTS
from rashomon.harness.clusters import cleanup
from rashomon.harness.spec.run import Named, RunSpec, SystemSpec
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.machines import MACHINES
from rashomon.node.protocols import PROTOCOLS
from tests.support.snapshots import wording


@pytest.fixture(autouse=True)
def private_state_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use a private state directory. Every command cleans up after killed runs, and must not see the runs of other tests."""
    (tmp_path / "state").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "state"))


def rashomon(*arguments: str | Path) -> Result:
    return CliRunner().invoke(main, [str(argument) for argument in arguments])


def write_history(path: Path, *events: dict[str, Any]) -> Path:
    path.write_text("".join(json.dumps({"index": index, **event}) + "\n" for index, event in enumerate(events)))
    return path


def operation(process: int, f: str, value: Any, span: tuple[int, int], **completion: Any) -> list[dict[str, Any]]:
    both = {"process": process, "f": f, "key": "x", "value": value, "replica": "n1"}
    begin, end = span
    return [{"time": begin, "type": "invoke", **both}, {"time": end, "type": "ok", **both, **completion}]


FRESH = [
    *operation(0, "write", 1, (0, 1_000_000)),
    *operation(1, "read", None, (2_000_000, 3_000_000), result=1),
]
STALE = [
    *operation(0, "write", 1, (0, 1_000_000)),
    *operation(0, "write", 2, (2_000_000, 3_000_000)),
    *operation(1, "read", None, (4_000_000, 5_000_000), result=1),
]


@pytest.mark.parametrize("command", ["", *COMMANDS])
def test_the_help_of_every_command_has_examples(command: str) -> None:
    result = rashomon(*command.split(), "--help")
    assert f"rashomon {command}".rstrip() in result.output.partition("\n\n")[2]
    assert result.exit_code == 0
    assert "Usage:" in result.output
    assert len(result.output.splitlines()) > 5


def test_a_misspelt_command_gets_a_suggestion() -> None:
    result = rashomon("chek", "x")
    assert result.exit_code == 3
    assert snapshot("did you mean 'check'?") in wording(result.output)


@pytest.mark.parametrize(
    ("arguments", "part"),
    [
        (["run"], "missing argument"),
        (["run", "x.yaml", "--foo"], "--foo"),
        (["--foo"], "--foo"),
        (["run", "x.yaml", "--replicas", "0"], "--replicas"),
        (["run", "x.yaml", "--duration", "nan"], "nan"),
    ],
)
def test_a_wrong_command_line_is_one_sentence_and_exit_code_3(arguments: list[str], part: str) -> None:
    result = rashomon(*arguments)
    assert result.exit_code == 3
    assert part in result.output
    assert "--help`" in result.output
    assert result.output.startswith("rashomon: ")
    assert len(result.output.splitlines()) == 1


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["list", "fault"], "unknown topic 'fault': did you mean 'faults'?"),
        (["list", "protocols"], "unknown topic 'protocols'"),
        (["list", "flaws"], "unknown topic 'flaws'"),
        (["hunt"], "unknown command 'hunt'"),
        (["selftest", "--flaw", "sync-skipped"], "no such option"),
        (["check", "history.jsonl", "--witness"], "no such option"),
        (["selftest", "--protocol", "raft"], "no such option"),
        (["run", "quickstart", "--time-limit", "5"], "no such option"),
        (["explore", "explore-flaws"], "unknown campaign 'explore-flaws': did you mean 'explore-bugs'?"),
    ],
)
def test_a_misspelled_or_former_name_is_rejected_as_unknown(arguments: list[str], sentence: str) -> None:
    result = rashomon(*arguments)
    assert result.exit_code == 3
    assert result.output.startswith(f"rashomon: {sentence}")
    assert len(result.output.splitlines()) == 1


def test_without_a_command_the_help_is_printed() -> None:
    result = rashomon()
    assert result.exit_code == 0
    assert "Run tests:" in result.output


@pytest.mark.slow
def test_a_built_in_campaign_is_found_by_its_name(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert "campaign: quickstart" in rashomon("run", "quickstart", "--dry-run").output
    misspelt = rashomon("run", "quikstart", "--dry-run")
    assert (misspelt.exit_code, len(misspelt.output.splitlines())) == (3, 1)
    assert snapshot("unknown campaign 'quikstart': did you mean 'quickstart'?") in wording(misspelt.output)


@pytest.mark.long
@pytest.mark.parametrize("what", ["campaigns", "systems", "bugs", "machines", "faults", "workloads", "checkers"])
def test_lists(what: str) -> None:
    expected = {
        "campaigns": ["quickstart", "Start here", "raft"],
        "systems": ["primary-backup", "replication", "multi-paxos"],
        "bugs": ["promise-not-persisted (multi-paxos)", snapshot("sync-skipped (every protocol)"), "The rule:"],
        "machines": ["kv"],
        "faults": ["partition", "latency", "slow", "reset", "kill", "pause", "shape"],
        "workloads": ["register", "processes_per_key"],
        "checkers": ["linearizable", "availability", "faults"],
    }
    result = rashomon("list", what)
    assert result.exit_code == 0
    for word in expected[what]:
        assert word in wording(result.output)


@pytest.mark.long
@pytest.mark.parametrize(
    ("topic", "text"),
    [
        ("campaign-keys", "recovery_seconds: 60.0 How long the cluster may take"),
        ("campaign-keys", "faults.NAME.trigger.is The change to `file`"),
        ("description-keys", "http.operations.NAME.result The path of the result"),
        ("description-keys", "http.operations.NAME.missing.* The same keys as http.operations.NAME.refused.*"),
    ],
)
def test_keys_are_listed_by_their_path(topic: str, text: str) -> None:
    result = rashomon("list", topic)
    assert result.exit_code == 0
    assert text in " ".join(result.output.split())


INSTALLED = """
from rashomon import System

class Dictionary(System):
    \"\"\"A dictionary\\x1b[31m over TCP.

    More.\"\"\"

class Bare: pass

def function(): pass
"""


@pytest.mark.slow
@pytest.mark.parametrize("what", ["systems", "machines", "faults", "workloads", "checkers", "models"])
def test_whatever_installed_packages_have_under_their_names_is_listed(
    what: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    registries = {"systems": PROTOCOLS, "machines": MACHINES, "faults": FAULTS, "workloads": WORKLOADS}
    registries |= {"checkers": CHECKERS, "models": MODELS}
    modules = {"of_others": INSTALLED, "of_others_broken": "import nothing_of_that_name", "of_others_ends": "exit(1)"}
    for name, text in modules.items():
        (tmp_path / f"{name}.py").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    places = ["of_others:Dictionary", "of_others:Bare", "of_others:function", "of_others:Missing"]
    places += ["of_others_broken:X", "of_others_ends:X"]
    monkeypatch.setitem(
        registries[what].__dict__, "_installed", {f"x{number}": place for number, place in enumerate(places)}
    )
    result = rashomon("list", what)
    assert result.exit_code == 0, result.output
    assert snapshot("  A dictionary\\u001b[31m over TCP.") in wording(result.output) and "More." not in result.output
    assert [line for line in result.output.splitlines() if line.startswith("x")] == [
        f"x{number}" for number in range(6)
    ]
    assert result.output.count("can't be used: ") == 3 and snapshot(
        "No module named 'nothing_of_that_name'"
    ) in wording(result.output)


@pytest.mark.long
def test_text_of_a_campaign_never_reaches_the_terminal_raw(tmp_path: Path) -> None:
    campaign = tmp_path / "red.yaml"
    operation = "{at_seconds: 0.1, process: 0, replica: n1, f: read, key: k}"
    scenario = f'{{name: "\\e[31mred", operations: [{operation}]}}'
    campaign.write_text(f"cluster: simulated\nsystems: raft\nreplicas: 3\nscenario: {scenario}\n")
    result = rashomon("run", campaign, "--results", tmp_path)
    assert result.exit_code == 0, result.output
    table = result.output.partition("faults verified")[2]
    assert "\x1b" not in result.output and "\\u001b[31mred" in table.replace("\n", ""), result.output


def test_an_error_in_a_campaign_is_one_sentence_and_exit_code_3(tmp_path: Path) -> None:
    campaign = tmp_path / "bad.yaml"
    campaign.write_text("systems: multi-paxos\nfaults: [partiton]\n")
    result = rashomon("run", campaign)
    assert result.exit_code == 3
    assert result.output == f"rashomon: {campaign}:2: unknown fault 'partiton': did you mean 'partition'?\n"


@pytest.mark.slow
def test_a_dry_run_prints_cases_and_runs_nothing(tmp_path: Path) -> None:
    campaign = tmp_path / "two.yaml"
    campaign.write_text("systems: [multi-paxos, primary-backup]\n")
    result = rashomon("run", campaign, "--dry-run", "--replicas", "3", "--only", "primary", "--results", tmp_path / "r")
    assert result.exit_code == 0
    assert "name: primary-backup" in result.output
    assert "replicas: 3" in result.output
    assert "multi-paxos" not in result.output
    assert not (tmp_path / "r").exists()


@pytest.mark.long
def test_after_a_valid_run_of_a_user_protocol_the_next_command_explores(tmp_path: Path) -> None:
    campaign = tmp_path / "mine.yaml"
    campaign.write_text(
        "systems: rashomon.node.protocols.raft:Raft\ncluster: simulated\nduration_seconds: 3\n"
        "clients: {rate_per_second: 50}\n",
        "utf-8",
    )
    result = CliRunner().invoke(main, ["run", str(campaign), "--results", str(tmp_path)])
    assert result.exit_code == 0, result.output
    assert f"rashomon explore {campaign} --minutes 1" in result.output


def test_if_only_matches_no_case_all_cases_are_named(tmp_path: Path) -> None:
    campaign = tmp_path / "one.yaml"
    campaign.write_text("systems: multi-paxos\n")
    result = rashomon("run", campaign, "--only", "raft")
    assert result.exit_code == 3
    assert snapshot("multi-paxos, register, none, seed 1") in wording(result.output)


def test_check_of_a_valid_history(tmp_path: Path) -> None:
    result = rashomon("check", write_history(tmp_path / "history.jsonl", *FRESH))
    assert result.exit_code == 0
    assert result.output.startswith("valid")


def test_check_prints_the_operations_of_a_violation(tmp_path: Path) -> None:
    result = rashomon("check", write_history(tmp_path / "history.jsonl", *STALE))
    assert result.exit_code == 1
    assert result.output.startswith("violation")
    assert "process 1" in result.output


@pytest.mark.slow
def test_one_unknown_result_among_valid_ones_decides_the_exit_code_of_check(tmp_path: Path) -> None:
    campaign = tmp_path / "short.yaml"
    campaign.write_text(
        "systems: raft\nreplicas: 1\ncluster: simulated\nduration_seconds: 1\nclients: {rate_per_second: 20}\n"
        "minimum_operations: 1000\n"
    )
    assert rashomon("run", campaign, "--results", tmp_path).exit_code == 2
    result = rashomon("check", tmp_path / "latest", "--json")
    assert {check["verdict"] for check in json.loads(result.stdout)} == {"valid", "unknown"}
    assert result.exit_code == 2


def test_check_of_a_run_directory_with_json_output(tmp_path: Path) -> None:
    write_history(tmp_path / "history.jsonl", *STALE)
    result = rashomon("check", tmp_path, "--json")
    assert result.exit_code == 1
    (check,) = json.loads(result.stdout)
    assert check["checker"] == "linearizable"
    assert check["verdict"] == "violation"
    assert check["findings"]


@pytest.mark.parametrize(
    ("content", "part"),
    [
        ("not json\n{}\n", snapshot("history.jsonl:1: not JSON")),
        ("[1]\n", snapshot("history.jsonl:1: not a JSON object")),
        (json.dumps({"index": 0, **FRESH[1]}) + "\n", snapshot("not a valid history")),
    ],
)
def test_check_of_a_file_that_is_no_history(tmp_path: Path, content: str, part: str) -> None:
    (tmp_path / "history.jsonl").write_text(content)
    result = rashomon("check", tmp_path)
    assert result.exit_code == 3
    assert part in wording(result.output)
    assert result.output.count("\n") == 1


@pytest.mark.parametrize("command", ["check", "report", "replay"])
def test_a_missing_run_is_bad_input(command: str, tmp_path: Path) -> None:
    result = rashomon(command, tmp_path / "nowhere")
    assert result.exit_code == 3
    assert "nowhere" in result.output
    assert "Traceback" not in result.output


def test_serve_needs_a_directory(tmp_path: Path) -> None:
    result = rashomon("serve", tmp_path / "nowhere")
    assert result.exit_code == 3


def test_an_exception_in_rashomon_is_exit_code_4_and_not_1(monkeypatch: pytest.MonkeyPatch) -> None:
    def fail() -> list[str]:
        raise ZeroDivisionError

    monkeypatch.setattr(cleanup, "clean_up", fail)
    result = rashomon("list", "faults")
    assert result.exit_code == 4
    assert "ZeroDivisionError" in result.output
    assert snapshot("please report it") in wording(result.output)


@pytest.mark.parametrize(
    ("line", "part"),
    [
        ("[" * 100_000, snapshot("nested too deeply")),
        ("9" * 5000, "not JSON"),
        ("\x00", "not JSON"),
        ("[1]", snapshot("not a JSON object")),
    ],
    ids=["deep", "long", "binary", "list"],
)
def test_an_unreadable_history_is_one_sentence_and_exit_code_3(tmp_path: Path, line: str, part: str) -> None:
    history = tmp_path / "history.jsonl"
    history.write_text(line + "\n{}\n")
    RunSpec(
        campaign="c",
        case="c",
        seed=1,
        system=SystemSpec(name="multi-paxos"),
        machine="kv",
        workload=Named(name="register"),
    ).save(tmp_path / "run.yaml")
    result = rashomon("check", tmp_path)
    assert result.exit_code == 3
    assert f"{history}:1: " in result.output
    assert part in wording(result.output)
    assert len(result.output.splitlines()) == 1


@pytest.mark.parametrize(
    ("content", "part"),
    [
        ("", snapshot("not the specification of a run")),
        ("{[", snapshot("not valid YAML")),
        ("a: 2001-99-99", snapshot("this value can't be read")),
        ("foo: 3", snapshot("unknown key 'foo'")),
        (
            "{campaign: c, case: c, seed: 1, system: {name: raft}, machine: kv, workload: {name: <b>}}",
            "unknown workload '<b>'",
        ),
    ],
)
def test_an_error_in_run_yaml_is_one_sentence_and_exit_code_3(tmp_path: Path, content: str, part: str) -> None:
    write_history(tmp_path / "history.jsonl", *FRESH)
    (tmp_path / "run.yaml").write_text(content)
    result = rashomon("check", tmp_path)
    assert result.exit_code == 3
    assert f"{tmp_path / 'run.yaml'}" in result.output
    assert part in wording(result.output)
    assert len(result.output.splitlines()) == 1


@pytest.mark.long
def test_seeds_are_tried_until_one_has_a_violation(tmp_path: Path) -> None:
    campaign = tmp_path / "trial.yaml"
    campaign.write_text("""
        cluster: simulated
        systems: {primary-backup: {replication: async}}
        replicas: 3
        clients: {rate_per_second: 30}
        duration_seconds: 1
        minimum_operations: 0
        faults: [none, kill: {target: primary, at_seconds: [0.5], for_seconds: 0.3}]
        seeds: [1, 2, 3, 4, 5, 6, 7, 8, 9]
        expect: violation
        until_violation: true
    """)
    found = rashomon("run", campaign, "--only", "kill", "--results", tmp_path / "found")
    verdicts = [
        json.loads(file.read_text())["verdict"] for file in sorted((tmp_path / "found").glob("trial/*/results.json"))
    ]
    assert found.exit_code == 0, found.output
    assert verdicts == ["valid"] * (len(verdicts) - 1) + ["violation"]
    assert 1 < len(verdicts) < 9
    assert f"{len(verdicts)} of 9 seeds tried; the proof was complete after" in found.output
    missed = rashomon("run", campaign, "--only", "none", "--results", tmp_path / "missed")
    assert missed.exit_code == 1
    assert snapshot("8 of 9 seeds tried; trying the next seed") in wording(missed.output)
