"""Reading start lines from a file, and the keys `start` and `data_paths`."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.cli.new_system.start_lines import with_restarts
from rashomon.faults.cluster import ClusterError
from rashomon.harness.campaign.load import describes_system, parse_campaign
from rashomon.harness.errors import BadInput
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.place import Place
from rashomon.harness.systems.start_lines.commands import commands_of, without
from rashomon.harness.systems.start_lines.env_file import read_env_file
from rashomon.harness.systems.start_lines.lines import StartLine, likely_ports_of_replicas, programs_of_line
from rashomon.harness.systems.start_lines.procfile import env_file_of, has_start_lines, read_start_lines
from rashomon.secrets.redact import redact
from tests.support.snapshots import wording

TWO_LINES = ["./kv --id 1", "./kv --id 2"]
REPLICAS = [{"run": "./kv 1", "ports": [8001]}, {"run": "./kv 2", "ports": [8002]}]
OPERATIONS = {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}}
HTTP = {"port": [8001, 8002], "operations": OPERATIONS}


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def commands_in(content: str | bytes, name: str = "Procfile") -> list[str]:
    Path(name).write_bytes(content.encode() if isinstance(content, str) else content)
    return [line.command for line in read_start_lines(Path(name))]


def describe(**keys: Any) -> str:
    Path("kv.yaml").write_text(json.dumps({"start": REPLICAS, "http": HTTP, **keys}))
    return str(Path("kv.yaml").resolve())


@pytest.mark.parametrize(
    "content",
    [
        "./kv --id 1\n./kv --id 2",
        "Terminal 1:\n./kv --id 1\nIn a second terminal:\n./kv --id 2\n",
        "trap 'kill 0' EXIT\n./kv --id 1 &\nA=$!\n./kv --id 2 &\nALL+=($!)\necho $A > pid\nwait $A\nkill ${ALL[@]}",
        "./kv --id 1 &\n  ./kv --id 2&\n",
        "\ufeff./kv --id 1\r\n./kv \\\r\n    --id 2\r\n",
        "./kv --id 1\r\n./kv --id 2\r\n".encode("utf-16"),
        "./kv \\  \n --id 1\n./kv --i\\\nd\u00a02 \\\n",
        "$ ./kv --id 1\nlistening, it's ready\n$ ./kv \\\n> --id 2 &\n[1] 4711\n",
        "ann@laptop:~/kv$ ./kv --id 1\n% ./kv --id 2\n",
        "(venv) $ ./kv --id 1\n[ann@laptop kv]$ ./kv --id 2\n",
        "~/kv$ ./kv --id 1\nnode2$ ./kv --id 2\n",
        "1. ./kv --id 1\n2) `./kv --id 2`\n",
        "a. ./kv --id 1\n2 - ./kv --id 2\n",
        "Terminal 1: ./kv --id 1\n\u2014 ./kv --id 2\n",
        "node1> ./kv --id 1\nnode2> ./kv --id 2\n",
        "Last login: today\n$ ./kv --id 1\n./kv is listening\n$ ./kv --id 2\n",
        "- Start the first node:\n  ./kv --id 1\n\u2022\t./kv --id 2\n",
        "  101  ./kv --id 1\n  102  ./kv --id 2\n",
        "\u279c  kv git:(main) \u2717 ./kv --id 1\n * Running\n\u279c  kv ./kv --id 2\n",
        "\u279c  ./kv --id 1\nkv on main \u276f ./kv --id 2\n",
        "ann@laptop kv % ./kv --id 1 &\n[1] 4711\n100% done\n> kv@1.0 start\nlaptop:kv ann$ ./kv --id 2\n",
        "\x1b[01;32mann@laptop\x1b[00m:~/my kv$ ./kv --id 1\nann@laptop ~/kv (main)> ./kv --id 2\nann@laptop:~$\n",
        "~/kv (main) $ ./kv --id 1\n/ # ./kv --id 2\n",
        "# old \u276f new\n./kv --id 1\n./kv --id 2\n",
        "```sh\n./kv --id 1\n./kv --id 2\n```\n",
    ],
)
def test_lines_are_read_as_people_save_them(content: str | bytes) -> None:
    assert commands_in(content) == TWO_LINES


@pytest.mark.parametrize(("content", "number"), [("kv a.conf\n$ kv b.conf\n", 1), ("$ ./kv 8001\n./kv 8002\n", 2)])
def test_a_command_without_its_prompt_is_not_dropped_as_output(content: str, number: int) -> None:
    with pytest.raises(BadInput, match=f"Procfile:{number}: this line has no prompt"):
        commands_in(content)


@pytest.mark.parametrize(
    "command",
    [
        "./kv --peers 'a b' --name \"$(hostname)\" 2>&1 # the first",
        "cd one &&\n  ./kv",
        "cat > kv.conf <<END\n# port\nport: 1\nEND",
        "./kv & echo $! > pid",
        "A=1 ./kv & B=$!",
        "wait-for-it localhost:1",
        "~/bin/kv --id 1 2> log # 50% done",
        "/bin/kv # the first",
        "echo 'it\u2019s \u2013up' | awk '{print $0}'",
        "up() {\n  ./kv &\n  A=$!\n}",
        "./kv --json '{\n}'",
        "for n in 1 2; do\n  mkdir $n\ndone",
    ],
)
def test_a_command_stays_unchanged(command: str) -> None:
    assert commands_in(f"{command}\n./kv") == [command, "./kv"]


def test_typographic_quotes_become_plain() -> None:
    assert commands_in("./kv \u201ca b\u201d \u2018c\u2019") == ["./kv \"a b\" 'c'"]


@pytest.mark.parametrize(
    "setting",
    [
        'cd "$(dirname "$0")/.."',
        "cd ${BASH_SOURCE%/*}/..",
        'HERE=$(cd $(dirname "${BASH_SOURCE[0]}"); pwd)\ncd $HERE/..',
    ],
)
def test_a_script_knows_its_own_path(setting: str) -> None:
    Path("scripts").mkdir()
    lines = [StartLine(run=command) for command in commands_in(f"{setting}\npwd", "scripts/start.sh")]
    programs = programs_of_line(lines, len(lines) - 1, Path.cwd(), Path.cwd(), {})
    assert subprocess.check_output(programs.commands["line"], text=True) == f"{Path.cwd()}\n"


def test_a_final_cd_applies_to_the_following_lines() -> None:
    assert commands_in("mkdir -p a && cd a  # once\n./kv") == ["mkdir -p a", "cd a", "./kv"]


def test_lines_are_read_with_a_locale_that_is_not_installed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LC_ALL", "xx_XX.UTF-8")
    assert commands_in("\n".join(TWO_LINES)) == TWO_LINES


def test_a_procfile_gets_the_ports_of_foreman() -> None:
    assert commands_in("# Use goreman\none: ./kv $PORT\n\nnode-2:./kv\n#three: ./kv\n") == [
        "export PORT=5000; ./kv $PORT",
        "export PORT=5100; ./kv",
    ]


@pytest.mark.parametrize(
    ("name", "content", "message"),
    [
        ("README.md", "$ ./kv", snapshot("README.md is a document, and commands are not picked out of prose")),
        ("Procfile", "# nothing\n", snapshot("Procfile has no command")),
        ("Procfile", "./kv\nTerminal:\n", snapshot("Procfile:2: `Terminal:` has no command")),
        ("Procfile", "./kv\n./kv --id <id>\n", snapshot("Procfile:2: this is not a shell command (syntax error")),
        ("Procfile", "./kv 'one\n./kv\n", snapshot("Procfile:1: this is not a shell command (unexpected EOF")),
        ("Procfile", "./kv \u2013id 1\n", snapshot("Procfile:1: an option begins with a typographic dash")),
        ("kv", "\x7fELF\0", snapshot("kv is not a short text file")),
    ],
)
def test_other_files_are_rejected(name: str, content: str, message: str) -> None:
    with pytest.raises(BadInput) as error:
        commands_in(content, name)
    assert message in wording(str(error.value))


def test_a_compose_file_is_recognized_under_any_name() -> None:
    Path("cluster").write_text("services:\n  db: {image: redis}\n")
    Path("lines").write_text("services: ./kv\n")
    names = ["cluster", "missing.yml", "lines", "Procfile"]
    assert [name for name in names if has_start_lines(Path(name))] == ["lines", "Procfile"]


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


def test_a_line_runs_after_the_settings_before_it_and_without_the_variables_of_scripts() -> None:
    start = ["cd bin", "make", REPLICAS[0], "export A=1", REPLICAS[1]]
    system = load_external_system(describe(start=start, options={"size": 3}))()
    first, second = (system.programs_at(Place(name, name, 0, 0, Path(name))) for name in ("n1", "n2"))
    assert first.commands["line"][-1] == "cd bin\n./kv 1"
    assert second.commands["line"][-1] == "cd bin\nexport A=1\n./kv 2"
    assert second.environment == {"PYTHONDONTWRITEBYTECODE": "1", "size": "3"}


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


@pytest.mark.parametrize(("content", "name"), [("one: ./kv", ".env"), ("./kv", "")])
def test_only_a_procfile_with_names_uses_the_env_file(content: str, name: str) -> None:
    Path("Procfile").write_text(content)
    assert env_file_of(read_start_lines(Path("Procfile"))) == ""
    Path(".env").write_text("DATA=data")
    assert env_file_of(read_start_lines(Path("Procfile"))) == name


def test_the_first_port_of_an_env_file_is_not_recorded() -> None:
    Path(".env").write_text("PORT=7000")
    assert commands_in("a: ./kv\nb: ./kv")[1] == "export PORT=$((PORT + 100)); ./kv"


def test_lines_get_the_variables_of_an_env_file_only_if_the_description_names_it() -> None:
    Path(".env").write_text("size=1\nKV_TOKEN=from-the-env-file")
    place = Place("n1", "n1", 0, 0, Path("n1"))
    assert "KV_TOKEN" not in load_external_system(describe())().programs_at(place).environment
    system = load_external_system(describe(env_file=".env", options={"size": 3}))()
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


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"start": ["./kv"]}, snapshot("`start` has 0 lines with `ports`, but needs 1 to 25")),
        ({"start": [REPLICAS[0], REPLICAS[0]]}, snapshot("two lines have the port 8001")),
        ({"start": [{"run": "init", "files_of": "n1"}, *REPLICAS]}, snapshot("no earlier line starts n1")),
        ({"start": [REPLICAS[0], {**REPLICAS[1], "files_of": "n1"}]}, snapshot("only a step can use the files")),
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


@pytest.mark.parametrize("prompt", ["", "$ "])
def test_a_label_gives_a_replica_its_restart_command(prompt: str) -> None:
    commands_in(f"{prompt}./kv 1\n{prompt}./kv 2\nrestart n2: ./kv --join &\nAfter each start: ./unseal $PORT\n")
    pasted = read_start_lines(Path("Procfile"))
    assert (pasted[-1].label, pasted[-1].command) == ("after each start", "./unseal $PORT")
    lines = list(map(StartLine.model_validate, REPLICAS))
    assert [line.restart for line in with_restarts(Path("Procfile"), lines, pasted)] == ["", "./kv --join"]
    with pytest.raises(BadInput, match="Procfile:3: no line starts n2: name one of n1"):
        with_restarts(Path("Procfile"), lines[:1], pasted)


def test_data_paths_need_start_lines() -> None:
    Path("kv.yaml").write_text(json.dumps({"run": "kv", "data_paths": ["data"], "http": HTTP}))
    with pytest.raises(BadInput, match="only the commands of `start`"):
        load_external_system("kv.yaml")


@pytest.mark.parametrize(
    ("keys", "message"),
    [
        ({"cluster": "simulated"}, snapshot("cannot run on a simulated cluster")),
        ({"replicas": 3}, snapshot("has 2 replicas, not 3")),
        ({"replicas": 1}, snapshot("kv.yaml has start lines for 2 replicas, not 1")),
    ],
)
def test_a_campaign_cannot_change_how_the_lines_run(keys: dict[str, Any], message: str) -> None:
    with pytest.raises(BadInput) as error:
        parse_campaign({"systems": describe(), **keys}, Path("campaign.yaml"))
    assert message in wording(str(error.value))


def test_a_description_can_be_given_in_place_of_a_campaign() -> None:
    assert describes_system(Path(describe(http=None)))
