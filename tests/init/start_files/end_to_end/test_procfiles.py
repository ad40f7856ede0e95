"""`rashomon init Procfile`, and runs of the description that it writes."""

from __future__ import annotations

import json
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

import pytest
import yaml
from inline_snapshot import snapshot

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.init.drafts.passwords import learn_passwords_of_file
from rashomon.init.drafts.start_lines import setup_from_start_lines
from rashomon.init.start_files import discovery
from rashomon.init.start_files import trial as trials
from rashomon.init.start_files.procfile import read_start_lines
from tests.support.external_systems import require_program
from tests.support.ordinary_user import NOBODY, as_ordinary_user
from tests.support.snapshots import wording
from tests.support.start_lines import files_of, write_store
from tests.support.trial import Trial
from tests.support.wired import require_disk_errors, require_networks, require_strace

pytestmark = pytest.mark.long

EXAMPLES = "curl -L -X PUT localhost:8001/kv/foo -d bar\ncurl -L localhost:8001/kv/foo\n"
ETCD = (
    "etcd{n}: etcd --name e{n} --listen-client-urls http://localhost:{n}2379 --advertise-client-urls http://localhost:{n}2379"
    " --listen-peer-urls http://localhost:{n}2380 --initial-advertise-peer-urls http://localhost:{n}2380"
    " --initial-cluster e1=http://localhost:12380,e2=http://localhost:22380,e3=http://localhost:32380\n"
)
OWN_FILES = ("store.yaml", "break-store.yaml", "store_client.py", "store-examples.txt")


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    require_networks()
    project = tmp_path / "project"
    project.mkdir()
    write_store(project)
    monkeypatch.chdir(project)
    return project


@pytest.fixture
def trial(tmp_path: Path, project: Path) -> Trial:
    trial = Trial(tmp_path)
    trial.place = project
    return trial


def discover(project: Path, *lines: str) -> discovery.Discovery:
    (project / "Procfile").write_text("\n".join(lines))
    return discovery.discover(Path("Procfile"), read_start_lines(project / "Procfile"), project)


def run(trial: Trial, faults: Any, **keys: Any) -> dict[str, Any]:
    assert trial.place
    campaign = {"systems": str(trial.place / "store.yaml"), "faults": faults, "duration_seconds": 6, **keys}
    with trial.start(json.dumps({"recovery_seconds": 20, **campaign})) as process:
        output, _ = process.communicate(timeout=200)
    assert process.returncode in (0, 1), output
    return trial.outcome()


def test_a_directory_that_another_program_removes_is_no_data(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    if os.getuid():
        pytest.skip("needs root")
    if " /var/lib/" not in Path("/proc/self/mounts").read_text():
        pytest.skip("needs a mount below /var/lib: only then does each directory there get its own overlay")
    with tempfile.TemporaryDirectory(dir="/var/lib") as other:
        monkeypatch.setattr(trials.LinesTrial, "_reject_builds", lambda _: Path(other).rmdir())  # after the last start
        found = discover(project, f"mkdir {other}-empty", "./store 8001 one &")
    assert found.data_paths == [f"{other}-empty", "one"]


def test_steps_replicas_ports_and_data_are_found(project: Path) -> None:
    before = files_of(project)
    found = discover(
        project,
        "mkdir nodes",
        "cd nodes",
        "../store 8001 one &",
        f"nohup ../store 8002 {project.parent}/two --primary 8001 --daemon > two.log",
        "test -e ../store",
    )
    assert [(line.run.split()[0], line.ports) for line in found.lines] == [
        ("mkdir", []),
        ("cd", []),
        ("../store", [8001]),
        ("sleep", []),
        ("nohup", [8002]),
        ("test", []),
    ]
    assert found.data_paths == [f"{project.parent}/two", "nodes"]
    assert files_of(project, "Procfile") == before


def test_output_that_goes_to_a_file_is_pointed_out(project: Path, capsys: pytest.CaptureFixture[str]) -> None:
    lines = ["./store 8001 a > a.log &", "L=b.log; ./store 8002 b 2>> $L &", "./store 8003 c > /dev/null &"]
    (project / "Procfile").write_text(
        "\n".join([*lines, "echo 4 > id; ./store 8004 d &", "{ rm e.log; ./store 8005 e; } > e.log &"])
    )
    setup_from_start_lines(Path("Procfile"))
    assert snapshot("The output in a.log, b.log is missing from the logs") in wording(capsys.readouterr().out)


def test_a_step_sees_the_files_of_all_replicas(project: Path) -> None:
    found = discover(project, "./store 8001 one", "./store 8002 two", "test -s one/pid -a -s two/pid")
    assert [line.is_step for line in found.lines] == [False, False, True]


def test_a_step_that_waits_for_a_slow_election_is_repeated(project: Path) -> None:
    step = f"test $(date +%s) -gt {time.time() + 5:.0f}"
    assert discover(project, "./store 8001 one", step).lines[-1].model_dump(exclude_defaults=True) == {"run": step}


def test_a_cd_that_fails_begins_in_a_new_terminal(project: Path) -> None:
    lines = ["mkdir a b c", "cd a", "../store 8001 d", "cd ../b", "../store 8002 d", "cd c; ../store 8003 d"]
    assert [line.run for line in discover(project, *lines).lines] == [*lines[:-1], "cd -P ..", lines[-1]]


def test_a_high_port_is_fixed_if_it_recurs(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(trials, "_IDLE_SECONDS", 0.5)
    (project / "port").write_text("52345")
    assert discover(project, "./store $(cat port) data").lines[0].ports == [52345]


def test_a_console_stays_open_and_the_output_of_a_step_is_quoted(project: Path) -> None:
    lines = ["./store 8001 a & read -r command; kill $!", "echo Sure?", "./store 8002 b &"]
    found = discover(project, *lines)
    assert [line.ports for line in found.lines] == [[8001], [], [8002]]
    http = {"port": [8001, 8002], "operations": {"role": {"request": "GET /peer"}}}
    start = [line.model_dump() for line in found.lines]
    (project / "store.yaml").write_text(json.dumps({"start": start, "open_input": True, "http": http}))
    with make_cluster("local", 2, load_external_system(str(project / "store.yaml"))) as cluster:
        cluster.begin_run("first", seed=1)
        cluster.kill("n1")
        cluster.restart("n1")
        assert cluster.state("n1") == "up"
        assert cluster.scripts.quote_steps() == snapshot("The setup command `echo Sure?` printed: Sure?. ")


def test_the_servers_of_one_script_are_written_as_lines_that_work(project: Path) -> None:
    (project / "all.sh").write_text("mkdir 'a b'; for n in 1 2; do (cd 'a b'; ID=$n ../store 800$n \"d $n\") & done")
    with pytest.raises(ClusterError, match=r"now in all\.lines"):
        setup_from_start_lines(Path("all.sh"))
    assert "cd 'a b' && ID=2 " in (project / "all.lines").read_text()
    assert sorted(line.ports for line in setup_from_start_lines(Path("all.lines")).lines) == [[8001], [8002]]


def test_proposed_lines_have_a_variable_in_place_of_a_password(project: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (project / "all.sh").write_text("export DB_PASSWORD=zebrastripes\nfor n in 1 2; do ./store 800$n d$n & done")
    learn_passwords_of_file(Path("all.sh"))
    with pytest.raises(ClusterError, match=r"now in all\.lines"):
        setup_from_start_lines(Path("all.sh"))
    assert "zebrastripes" not in (project / "all.lines").read_text()
    monkeypatch.setenv("RASHOMON_PASSWORD", "zebrastripes")
    assert sum(bool(line.ports) for line in setup_from_start_lines(Path("all.lines")).lines) == 2


@pytest.mark.skipif(not shutil.which("erl"), reason="needs erl")
def test_erlang_nodes_share_the_port_mapper_and_the_cookie(project: Path) -> None:
    node = "erl -noinput -sname {} -kernel inet_dist_listen_min {}"
    ping = "erl -noinput -sname c -eval \"[pong = net_adm:ping(N) || N <- ['a@$HOST', 'b@$HOST']], halt().\""
    settings = 'export HOME="$PWD" HOST=$(uname -n | cut -d. -f1)'
    found = discover(project, settings, node.format("a", 9001), node.format("b", 9002), ping)
    assert [line.shared_ports for line in found.lines if line.shared_ports] == [[4369]]
    assert [line.ports for line in found.lines if line.ports] == [[9001], [9002]]


def test_old_data_is_hidden_but_not_the_configuration_next_to_it(project: Path) -> None:
    (project / "node/data").mkdir(parents=True)
    (project / "node/port").write_text("8001")
    (project / "node/data/pid").write_text("1")
    (project / "node/data/log").write_text("a line that the store cannot read\n")
    found = discover(project, "./store $(cat node/port) node/data")
    assert (found.data_paths, found.hidden, found.reused) == (["node/data"], ["node/data"], [])


def test_a_file_that_a_replica_needs_and_changes_is_named(project: Path) -> None:
    (project / "port").write_text("8001")
    found = discover(project, "test -s port && echo >> port && ./store $(cat port) data")
    assert (found.data_paths, found.hidden, found.reused) == (["data"], [], ["port"])


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        (["./store 8001 a", "bin/store 8002 b"], snapshot("directory); build or install the program first")),
        (["./store 8001 a", "./store 8001 b"], snapshot("so give each replica its own ports")),
        (["./store 8001 a & ./store 8002 b"], snapshot("starts 2 servers, which faults cannot separate")),
        (["./store > log 2>&1 &"], snapshot("; remove `> log` to see why")),
        (["./store 8001 a &", "read -r", "kill %1"], snapshot("remove it, and any later lines that stop the servers")),
        (["true"], snapshot("every line of Procfile has ended")),
        (["cp /bin/sleep built; ./built 99 & ./store 8001 a"], snapshot("builds built at every start")),
        (["echo waiting; sleep 99"], snapshot("has neither ended nor listened on a fixed port within 5 s (waiting)")),
    ],
)
def test_a_line_that_cannot_be_tested_is_named(
    project: Path, monkeypatch: pytest.MonkeyPatch, lines: list[str], message: str
) -> None:
    monkeypatch.setattr(trials, "LINE_SECONDS", 5.0)
    with pytest.raises(ClusterError) as error:
        discover(project, *lines)
    assert message in wording(str(error.value))


@pytest.mark.parametrize("method", ["fork", "spawn"])
def test_no_lines_are_proposed_for_servers_without_a_command(project: Path, method: str) -> None:
    (project / "cluster.py").write_text(
        "import multiprocessing, socket\n"
        "def serve(port):\n"
        "    server = socket.create_server(('127.0.0.1', port))\n"
        "    while True: server.accept()\n"
        "if __name__ == '__main__':\n"
        "    for port in (8001, 8002):\n"
        f"        multiprocessing.get_context('{method}').Process(target=serve, args=(port,)).start()\n"
    )
    (project / "start.txt").write_text(f"{sys.executable} cluster.py\n")
    with pytest.raises(ClusterError, match=r"starts 2 servers.* let the program start one server"):
        setup_from_start_lines(Path("start.txt"))
    assert not (project / "start.lines").exists()


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("options", "verdict"), [("", "valid"), ("--no-sync --daemon", "violation")])
def test_a_power_loss_without_root_reaches_the_private_files(trial: Trial, options: str, verdict: str) -> None:
    require_strace()
    require_disk_errors()
    project = trial.place
    assert project
    (project / "data").mkdir()
    (project / "Procfile").write_text(f"./store 8001 data {options}\n./store 8002 ../two --primary 8001\n")
    (project / "README.md").write_text(EXAMPLES)
    trial.prefix = [*as_ordinary_user(trial.folder), "env", "-C", str(project)]
    before = files_of(project)
    code, output = trial.run("init", "Procfile", "--name", "store", "--examples", "README.md")
    assert code == 0, output
    assert yaml.safe_load((project / "store.yaml").read_text())["http"]["port"] == [8001, 8002]
    assert run(trial, {"kill": {"target": "n1", "power": True}})["verdict"] == verdict
    assert trial.has_happened('"ok"', '"n2"'), "no redirect was followed"
    assert files_of(project, *OWN_FILES) == before
    assert not (trial.folder / "two").exists()
    trial.assert_nothing_left({})


@pytest.mark.timeout(600)
def test_etcd_is_valid_and_leaves_the_project_untouched(trial: Trial) -> None:
    require_program("etcd")
    require_strace()
    require_disk_errors()
    project = trial.place
    assert project
    (project / "Procfile").write_text("".join(ETCD.format(n=number) for number in (1, 2, 3)))
    code, output = trial.run("init", "Procfile", "--name", "store", "--client", "etcd")
    assert code == 0, output
    (project / "e1.etcd/member/wal").mkdir(parents=True)
    (project / "e1.etcd/member/wal/0000000000000000-0000000000000000.wal").write_text("from a later start by the owner")
    before = files_of(project)
    assert run(trial, {"both": ["partition", {"kill": {"power": True}}]}, duration_seconds=12)["verdict"] == "valid"
    assert run(trial, {"kill": {"trigger": {"call": "sync *.wal"}, "for_seconds": 0.05}})["verdict"] == "valid"
    assert trial.has_happened("was held", ".etcd/member/wal/")
    assert files_of(project) == before


def test_next_to_a_mount_point_only_existing_files_are_read_only(trial: Trial) -> None:
    project = trial.place
    assert project
    (project / "mounted").mkdir()
    (project / "settings").touch()
    (project / "Procfile").write_text("touch mounted/new\n./store 8001 data\necho changed > settings\n")
    mounting = ["unshare", "--map-root-user", "--mount", "sh", "-c", 'mount -t tmpfs none mounted && exec "$@"', "sh"]
    trial.prefix = [*as_ordinary_user(trial.folder), "env", "-C", str(project), *mounting]
    before = files_of(project)
    _, output = trial.run("init", "Procfile")
    assert "Procfile:3" in output
    assert snapshot("settings: Read-only file system); that path cannot be made private to the run") in wording(output)
    assert files_of(project) == before


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_next_to_a_mount_point_a_directory_keeps_its_owner(trial: Trial) -> None:
    """Docker mounts its directory next to the homes of servers in `/var/lib`."""
    project = trial.place
    assert project
    (project / "mounted").mkdir()
    (project / "home").mkdir()
    os.chown(project / "home", 4711, 4711)
    (project / "Procfile").write_text("test $(stat -c %u home) = 4711 && ./store 8001 data\n")
    trial.prefix = ["unshare", "--mount", "sh", "-c", 'mount -t tmpfs none mounted && exec "$@"', "sh"]
    code, output = trial.run("init", "Procfile")
    assert code == 0, output


@pytest.mark.parametrize("is_root", [True, False])
def test_a_directory_of_the_project_can_be_renamed(trial: Trial, is_root: bool) -> None:
    project = trial.place
    assert project
    (project / "node/data").mkdir(parents=True)
    (project / "node/data/.gitkeep").touch()
    (project / "node/port").write_text("8001")
    rename = f'{sys.executable} -c \'import os; os.rename("node/data", "node/old")\''
    (project / "Procfile").write_text(f"{rename}\ntest -e node/old/.gitkeep && ./store $(cat node/port) data\n")
    if not is_root:
        trial.prefix = [*as_ordinary_user(trial.folder), "env", "-C", str(project)]
    before = files_of(project)
    code, output = trial.run("init", "Procfile", "--name", "store")
    assert code == 0, output
    assert files_of(project, *OWN_FILES) == before


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_directories_keep_their_owners(project: Path) -> None:
    (project / "sockets").mkdir()
    (project / "sockets/old").write_text("1")
    for directory in (project, project / "sockets"):
        os.chown(directory, NOBODY, NOBODY)
    check = f'test "$(stat -c %u:%g . sockets | uniq)" = {NOBODY}:{NOBODY}'
    found = discover(project, f"{check} && echo 2 > sockets/old && ./store 8001 data")
    assert found.hidden == ["sockets/old"]


def test_exec_runs_in_the_private_files_of_a_replica(trial: Trial) -> None:
    project = trial.place
    assert project
    (project / "Procfile").write_text("./store 8001 data\n")
    assert trial.run("init", "Procfile", "--name", "store")[0] == 0
    try:
        code, output = trial.run("up", "store.yaml")
        assert code == 0, output
        assert trial.run("exec", "n1", "sh", "-c", "touch new; ls data") == (0, "log\npid\n")
    finally:
        trial.run("down")
    assert not (project / "new").exists()


def test_a_child_that_listens_while_its_replica_joins_is_no_second_server(
    project: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(trials, "LINE_SECONDS", 5.0)
    found = discover(project, "./store 8001 a", "timeout 6 ./store 8003 copy & exec ./store 8002 b")
    assert [line.ports for line in found.lines if line.ports] == [[8001], [8002]]


JOINER = """
import socket, subprocess, sys, time
port, delay, seconds = map(int, sys.argv[1:])
peers = socket.create_server(("127.0.0.1", port))
time.sleep(delay)
subprocess.run(["timeout", str(seconds), "./store", str(port + 1), "copy"])
clients = socket.create_server(("127.0.0.1", port + 2))
time.sleep(600)
"""


def test_a_join_that_begins_during_another_one_is_awaited_too(project: Path) -> None:
    (project / "joiner.py").write_text(JOINER)
    joiner = f"{sys.executable} joiner.py"
    found = discover(project, "./store 8001 a", f"{joiner} 8010 0 7", f"{joiner} 8020 5 7")
    assert [line.ports for line in found.lines if line.ports] == [[8001], [8010, 8012], [8020, 8022]]
