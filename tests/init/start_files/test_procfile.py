"""Reading start lines from a file."""

from __future__ import annotations

import subprocess
from pathlib import Path
from unittest import mock

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.systems.start_lines.commands import commands_of
from rashomon.harness.systems.start_lines.lines import StartLine
from rashomon.harness.systems.start_lines.scripts import LineScript
from rashomon.init.drafts.start_lines import with_restarts
from rashomon.init.start_files.procfile import env_file_of, has_start_lines, read_start_lines
from tests.support.snapshots import wording

TWO_LINES = ["./kv --id 1", "./kv --id 2"]
REPLICAS = [{"run": "./kv 1", "ports": [8001]}, {"run": "./kv 2", "ports": [8002]}]


@pytest.fixture(autouse=True)
def in_empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def commands_in(content: str | bytes, name: str = "Procfile") -> list[str]:
    Path(name).write_bytes(content.encode() if isinstance(content, str) else content)
    return [line.command for line in read_start_lines(Path(name))]


@pytest.mark.slow
@pytest.mark.parametrize(
    "content",
    [
        "./kv --id 1\n./kv --id 2",
        "Terminal 1:\n./kv --id 1\nIn a second terminal:\n./kv --id 2\n",
        "./kv --id 1\n  ./kv --id 2\n",
        "\ufeff./kv --id 1\r\n./kv \\\r\n    --id 2\r\n",
        "./kv --id 1\r\n./kv --id 2\r\n".encode("utf-16"),
        "./kv \\  \n --id 1\n./kv --i\\\nd\u00a02 \\\n",
        "$ ./kv --id 1\nlistening, it's ready\n$ ./kv \\\n> --id 2\n[1] 4711\n",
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
        "ann@laptop kv % ./kv --id 1\n[1] 4711\n100% done\n> kv@1.0 start\nlaptop:kv ann$ ./kv --id 2\n",
        "\x1b[01;32mann@laptop\x1b[00m:~/my kv$ ./kv --id 1\nann@laptop ~/kv (main)> ./kv --id 2\nann@laptop:~$\n",
        "~/kv (main) $ ./kv --id 1\n/ # ./kv --id 2\n",
        "# old \u276f new\n./kv --id 1\n./kv --id 2\n",
        "```sh\n./kv --id 1\n./kv --id 2\n```\n",
    ],
)
def test_lines_are_read_as_people_save_them(content: str | bytes) -> None:
    assert commands_in(content) == TWO_LINES


@pytest.mark.slow
@pytest.mark.parametrize(("content", "number"), [("kv a.conf\n$ kv b.conf\n", 1), ("$ ./kv 8001\n./kv 8002\n", 2)])
def test_a_command_without_its_prompt_is_not_dropped_as_output(content: str, number: int) -> None:
    with pytest.raises(BadInput, match=f"Procfile:{number}: this line has no prompt"):
        commands_in(content)


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        "./kv --peers 'a b' --name \"$(hostname)\" 2>&1 # the first",
        "cd one &&\n  ./kv",
        "cat > kv.conf <<END\n# port\nport: 1\nEND",
        "./kv &",
        "> kv.conf",
        "log::info() {\n  echo $? $!\n}",
        'echo "name \u201cx\u201d"',
        "cat > a <<'END'\n${BASH_SOURCE[0]}\nEND",
        "./kv # no \\",
        "./kv 'a \\\n  b'",
        "cat > a <<'END'\n$ \u201cprice\u201d \\\nmysql> x\n  \u2013a\nEND",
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


@pytest.mark.slow
def test_typographic_quotes_become_plain() -> None:
    assert commands_in("./kv \u201ca b\u201d \u2018c\u2019") == ["./kv \"a b\" 'c'"]


@pytest.mark.slow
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
    for index, line in enumerate(commands_in(f"{setting}\npwd", "scripts/start.sh")):
        output = subprocess.check_output(LineScript(Path.cwd(), index).write(line, saves_state=True), text=True)
    assert output == f"{Path.cwd()}\n"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("content", "commands"),
    [
        ("./kv &\nALL+=($!)\ndisown\necho '$!'", ["./kv &\nALL+=($!)\ndisown", "echo '$!'"]),
        (
            "grep -q a b\nif [ $? = 0 ]; then :; fi\na; echo $?",
            ["grep -q a b\nif [ $? = 0 ]; then :; fi", "a; echo $?"],
        ),
        ("false | cat\nA=${PIPESTATUS[0]}\ntrue\necho ${?}", ["false | cat\nA=${PIPESTATUS[0]}", "true\necho ${?}"]),
        ("./kv \\\n> log &", ["./kv > log &"]),
        ("A=$(mktemp -d); B=`date`; ./kv $A &", ["A=$(mktemp -d)", "B=`date`", "./kv $A &"]),
        ("A=$(a; b) ./kv; true\nB=$(b) && ./kv &", ["A=$(a; b) ./kv; true", "B=$(b) && ./kv &"]),
    ],
)
def test_line_breaks_move_only_where_bash_would_not_notice(content: str, commands: list[str]) -> None:
    assert commands_in(content) == commands


@pytest.mark.slow
@pytest.mark.parametrize(
    "statement", ["postgres=# SELECT 1;", "mysql> USE a", "MariaDB [(none)]> USE a", "127.0.0.1:6379[1]> ping"]
)
@pytest.mark.parametrize("prompt", ["", "$ "])
def test_a_statement_after_the_prompt_of_a_console_is_rejected(prompt: str, statement: str) -> None:
    with pytest.raises(BadInput, match=r"Procfile:2: this line was typed into a console.*psql -c"):
        commands_in(f"{prompt}./kv\n{statement}\n")


@pytest.mark.slow
def test_a_long_here_document_takes_no_more_processes_than_a_short_one() -> None:
    def processes_for(lines: int) -> int:
        with mock.patch("subprocess.run", wraps=subprocess.run) as run:
            (command,) = commands_in("psql <<END\n" + "INSERT INTO t VALUES ('a');\n" * lines + "END")
            assert len(commands_of(command)) == 1
        return run.call_count

    assert processes_for(2000) == processes_for(200)


@pytest.mark.slow
def test_lines_are_read_with_a_locale_that_is_not_installed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LC_ALL", "xx_XX.UTF-8")
    assert commands_in("\n".join(TWO_LINES)) == TWO_LINES


@pytest.mark.slow
def test_a_procfile_gets_the_ports_of_foreman() -> None:
    assert commands_in("# Use goreman\none: ./kv $PORT\n\nnode-2:./kv\n#three: ./kv\n") == [
        "export PORT=5000; ./kv $PORT",
        "export PORT=5100; ./kv",
    ]


@pytest.mark.slow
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


@pytest.mark.slow
@pytest.mark.parametrize(("content", "name"), [("one: ./kv", ".env"), ("./kv", "")])
def test_only_a_procfile_with_names_uses_the_env_file(content: str, name: str) -> None:
    Path("Procfile").write_text(content)
    assert env_file_of(read_start_lines(Path("Procfile"))) == ""
    Path(".env").write_text("DATA=data")
    assert env_file_of(read_start_lines(Path("Procfile"))) == name


@pytest.mark.slow
def test_the_first_port_of_an_env_file_is_not_recorded() -> None:
    Path(".env").write_text("PORT=7000")
    assert commands_in("a: ./kv\nb: ./kv")[1] == "export PORT=$((PORT + 100)); ./kv"


@pytest.mark.slow
@pytest.mark.parametrize("prompt", ["", "$ "])
def test_a_label_gives_a_replica_its_restart_command(prompt: str) -> None:
    commands_in(f"{prompt}./kv 1\n{prompt}./kv 2\nrestart n2: ./kv --join &\nAfter each start: ./unseal $PORT\n")
    pasted = read_start_lines(Path("Procfile"))
    assert (pasted[-1].label, pasted[-1].command) == ("after each start", "./unseal $PORT")
    lines = list(map(StartLine.model_validate, REPLICAS))
    assert [line.restart for line in with_restarts(Path("Procfile"), lines, pasted)] == ["", "./kv --join"]
    with pytest.raises(BadInput, match="Procfile:3: no line starts n2: name one of n1"):
        with_restarts(Path("Procfile"), lines[:1], pasted)


@pytest.mark.slow
@pytest.mark.parametrize(
    "line",
    [
        "docker run -d --name one kv",
        "cd a && sudo docker run --rm -p 8001:8000 kv",
        "podman run --name one -itd kv",
        "docker compose -f kv.yml up",
    ],
)
def test_a_container_is_rejected_before_any_line_runs(line: str) -> None:
    with pytest.raises(BadInput, match=r"Procfile:2: .* a Compose file"):
        commands_in(f"docker network create kv\n{line}\n")
