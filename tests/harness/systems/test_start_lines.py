"""The keys `start` and `data_paths`, and the shell that the lines share."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.faults.cluster import ClusterError
from rashomon.harness.campaign.load import describes_system, parse_campaign
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.start_lines.commands import commands_of, without
from rashomon.harness.systems.start_lines.env_file import read_env_file
from rashomon.harness.systems.start_lines.lines import StartLine, counterpart, likely_ports_of_replicas
from rashomon.harness.systems.start_lines.scripts import LineScript
from rashomon.secrets.redact import redact
from tests.support.snapshots import wording

REPLICAS = [{"run": "./kv 1", "ports": [8001]}, {"run": "./kv 2", "ports": [8002]}]
OPERATIONS = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}}
HTTP = {"port": [8001, 8002], "operations": OPERATIONS}


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def describe(**keys: Any) -> str:
    Path("kv.yaml").write_text(json.dumps({"start": REPLICAS, "http": HTTP, **keys}))
    return str(Path("kv.yaml").resolve())


@pytest.mark.parametrize(
    "command",
    [
        "cd bin",
        "A=1 B='x y'",
        "export A=$(cat a | head); cd ..",
        ". ./env && cd a",
        "cd a || exit 1",
        "A=(1 2)",
        "up() {\n./kv &\n}",
    ],
)
def test_shell_settings_are_recognized(command: str) -> None:
    assert StartLine(run=command).is_shell_setting


@pytest.mark.parametrize(
    "command", ["cd bin && ./kv", "A=1 ./kv", "export A=1\n./kv", "(cd bin)", "cd a; make", "up() { ./kv; }; up ${A}"]
)
def test_other_commands_are_no_shell_settings(command: str) -> None:
    assert not StartLine(run=command).is_shell_setting


def test_a_replica_gets_the_options_but_not_the_variables_of_scripts() -> None:
    system = load_external_system(describe(options={"size": 3}))
    programs = system.programs_at(Place("n1", "n1", 0, 0, Path("n1")))
    assert programs.environment == {"PYTHONDONTWRITEBYTECODE": "1", "size": "3"}


@pytest.mark.slow
@pytest.mark.parametrize(
    "lines",
    [
        ["A='x  y' B=$'1\\n2'; export C=3", "unset HOME", 'echo "$A$B${HOME-none}"; printenv C'],
        ["declare -A map; declare -i n; readonly R=1", "map[a b]=1; n=1+2", "declare -p map n R"],
        ["n=0; next() { n=$((n + 1)); }", "next", "alias twice='next; next'", "twice", "echo $n"],
        ["alias ls='ls -d'", "f() { ls /; }", "f; type f"],
        ["mkdir -p a/b", "cd $_", "pushd / > /dev/null; pushd /tmp", "popd; popd; cd - ; dirs"],
        ["set -- 'a b' c", "shift; set -- \"$@\" 'd e'", "printf '<%s>' \"$@\""],
        [
            "set -euo pipefail; set -aC; shopt -s nullglob extglob",
            "IFS=:",
            "A=1",
            'printenv A; set -o; echo no-*(x) "$IFS"',
        ],
        ["umask 077; ulimit -n 100", "ulimit -Sn 50", "umask; ulimit -Sn; ulimit -Hn"],
        ["f() { echo in f; }; export -f f", "cd() { echo own; }", "bash -c f; cd /"],
        ["A=1", "unset A; export -n PATH; g() { :; }", "unset -f g", "declare -p PATH; echo ${A-unset} $(type -t g)"],
        [
            "EPOCH=7 COMP_LEVEL=3 BASH_NAME=a",
            "[[ ab =~ a(.) ]]",
            "echo $EPOCH $COMP_LEVEL $BASH_NAME ${BASH_REMATCH[1]}",
        ],
        ["sleep 0.1 &\nJOB=$!", "wait $JOB", "wait", "echo $?"],
    ],
)
def test_lines_continue_one_shell(lines: list[str]) -> None:
    expected = subprocess.check_output(["bash", "-O", "expand_aliases", "-c", "\n".join(lines)], text=True)
    commands = (LineScript(Path.cwd(), index).write(line, saves_state=True) for index, line in enumerate(lines))
    assert (
        "".join(subprocess.check_output(command, text=True, stderr=subprocess.STDOUT) for command in commands)
        == expected
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "is_marked"),
    [("exec 3</dev/null", True), ("exec {fd}</dev/null", True), ("exec >&2; : 3</dev/null", False)],
)
def test_a_descriptor_that_stays_open_is_noticed(line: str, is_marked: bool) -> None:
    script = LineScript(Path.cwd(), 0)
    subprocess.run(script.write(line, saves_state=True), check=True)
    assert script.has_mark("open descriptor") == is_marked


@pytest.mark.slow
@pytest.mark.parametrize("line", ["false", "./missing &", "(sleep 0.1; false) &\nJOB=$!", "set -e; false; true"])
def test_a_line_that_fails_has_an_exit_code(line: str) -> None:
    assert subprocess.run(LineScript(Path.cwd(), 0).write(line, saves_state=True), check=False).returncode


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "commands"),
    [
        ("rm -rf data && mkdir data; ./kv | tee log", ["rm -rf data", "mkdir data", "./kv | tee log"]),
        (
            "if true; then rm a; fi\n./kv 'a; b' $(c; d) # e; f",
            ["if true; then rm a; fi", "./kv 'a; b' $(c; d) # e; f"],
        ),
        ("find a -exec rm {} \\; &&\n  ./kv;", ["find a -exec rm {} \\;", "./kv"]),
        ("cd a; (rm b; ./kv) > log", ["cd a", "rm b", "./kv"]),
        ("sh -c 'rm b; ./kv'", ["rm b", "./kv"]),
    ],
)
def test_a_line_is_split_into_its_commands(line: str, commands: list[str]) -> None:
    assert [command.text.strip() for command in commands_of(line)] == commands


@pytest.mark.slow
def test_commands_are_left_out_of_a_nested_shell() -> None:
    line = "rm a;sh -c 'rm b&&./kv'"
    assert without(line, list(commands_of(line)[:2])) == " true ;sh -c ' true &&./kv'"


@pytest.mark.parametrize(("line", "seconds"), [("sleep 3", 3), ("sleep .5s # elect", 0.5), ("sleep 1; ./join", 0)])
def test_a_pause_is_only_a_sleep(line: str, seconds: float) -> None:
    assert StartLine(run=line).pause_seconds == seconds


def test_an_env_file_is_read_without_running_it() -> None:
    lines = ["# A=0", "export A=a b # one", "B='$A #'", 'C="${A}\\n$A', '2"', "D=$(rm x)#$Unset", "E=", "no variable"]
    Path(".env").write_text("\r\n".join(lines))
    assert read_env_file(Path(".env")) == {"A": "a b", "B": "$A #", "C": "a b\na b\n2", "D": "$(rm x)#$Unset", "E": ""}


@pytest.mark.slow
def test_lines_get_the_variables_of_an_env_file_only_if_the_description_names_it() -> None:
    Path(".env").write_text("size=1\nKV_TOKEN=from-the-env-file")
    place = Place("n1", "n1", 0, 0, Path("n1"))
    assert "KV_TOKEN" not in load_external_system(describe()).programs_at(place).environment
    system = load_external_system(describe(env_file=".env", options={"size": 3}))
    environment = system.programs_at(place).environment
    assert (environment["KV_TOKEN"], environment["size"]) == ("from-the-env-file", "3")
    assert redact("from-the-env-file") == "***"
    Path(".env").unlink()
    with pytest.raises(ClusterError, match="remove `env_file`"):
        system.programs_at(place)


def test_the_port_of_an_example_selects_the_same_rank_on_every_replica() -> None:
    lines = [StartLine(run="a", ports=[7000, 8000]), StartLine(run="join"), StartLine(run="b", ports=[8001, 7001])]
    assert likely_ports_of_replicas(lines, [80, 8001]) == [[8000, 7000], [8001, 7001]]
    assert likely_ports_of_replicas(lines, [80]) == [[7000, 8000], [7001, 8001]]


def test_a_replica_with_other_ports_gets_the_nearest_counterpart() -> None:
    lines = [StartLine(run="a", ports=[6210, 8081, 9001]), StartLine(run="b", ports=[6220, 6221, 6222, 8082])]
    assert [ports[0] for ports in likely_ports_of_replicas(lines, [8081])] == [8081, 8082]
    assert counterpart(8001, [6201, 8001], [6203]) is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"start": ["./kv"]}, snapshot("`start` has 0 lines with `ports`, but needs 1 to 25")),
        ({"start": [REPLICAS[0], REPLICAS[0]]}, snapshot("two lines have the port 8001")),
        ({"start": [{"run": "init", "files_of": "n1"}, *REPLICAS]}, snapshot("no earlier line starts n1")),
        (
            {"start": [REPLICAS[0], {**REPLICAS[1], "files_of": "n1"}]},
            snapshot("only a setup command can use the files"),
        ),
        ({"start": [{**REPLICAS[0], "shared_ports": [1]}]}, snapshot("only a service that is no replica")),
        ({"start": [*REPLICAS, {"run": "join", "restart": "kv"}]}, snapshot("only a replica is restarted")),
        ({"run": "kv"}, snapshot("`run` cannot be used with `start`")),
        ({"prepare": "kv"}, snapshot("`prepare` cannot be used with `start`")),
        ({"addresses": ["db1"]}, snapshot("a system needs exactly one of")),
    ],
)
def test_a_wrong_description_is_rejected(keys: dict[str, Any], message: str) -> None:
    with pytest.raises(BadInput) as error:
        load_external_system(describe(**keys))
    assert message in wording(str(error.value))


def test_data_paths_need_start_lines() -> None:
    Path("kv.yaml").write_text(json.dumps({"run": "kv", "data_paths": ["data"], "http": HTTP}))
    with pytest.raises(BadInput, match="only the commands of `start`"):
        load_external_system("kv.yaml")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"cluster": "simulated"}, snapshot("cannot run on a simulated cluster")),
        ({"replicas": 3}, snapshot("has 2 replicas, not 3")),
        ({"replicas": 1}, snapshot("kv.yaml has start commands for 2 replicas, not 1")),
    ],
)
def test_a_campaign_cannot_change_how_the_lines_run(keys: dict[str, Any], message: str) -> None:
    with pytest.raises(BadInput) as error:
        parse_campaign({"systems": describe(), **keys}, Path("campaign.yaml"))
    assert message in wording(str(error.value))


def test_a_description_can_be_given_in_place_of_a_campaign() -> None:
    assert describes_system(Path(describe(http=None)))
