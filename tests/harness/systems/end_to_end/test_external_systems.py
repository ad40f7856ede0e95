"""External systems with a YAML description are started, tested under faults, and removed afterwards."""

from __future__ import annotations

import base64
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from inline_snapshot import snapshot

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.campaign.locate import find_campaign
from rashomon.harness.clusters.cluster import RealCluster
from rashomon.harness.clusters.kinds import running_behind_proxies
from rashomon.harness.diagnosis.log_lines import read_log_lines
from rashomon.harness.report.page import notes_on_client
from rashomon.harness.report.parse_results import parse_results
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.system import System
from tests.support.dictionary import SERVER
from tests.support.external_systems import (
    ALL_SYSTEMS,
    CLIENT,
    HTTP,
    PATRONI,
    require_program,
    results_of,
    skip_client_check,
)
from tests.support.manual import STORE_DESCRIPTION, STORE_PROGRAM
from tests.support.ordinary_user import as_ordinary_user
from tests.support.ports import free_port
from tests.support.proxy import ProxyProcess
from tests.support.snapshots import wording
from tests.support.trial import RECOVERY_SECONDS, Trial, ended, with_short_recovery
from tests.support.waiting import wait_for
from tests.support.wired import require_networks

pytestmark = pytest.mark.long


@pytest.fixture
def trial(tmp_path: Path) -> Trial:
    require_networks()
    (tmp_path / "dictionary.yaml").write_text(f"run: date > started; exec python3 {SERVER} 0.0.0.0 8000\n{HTTP}")
    return Trial(tmp_path)


def dictionary(replicas: int, faults: str, seconds: int = 3, recovery_seconds: int = RECOVERY_SECONDS) -> str:
    clients = "{concurrency: 4, rate_per_second: 200}"
    return f"""
        systems: dictionary.yaml
        replicas: {replicas}
        faults: {faults}
        duration_seconds: {seconds}
        recovery_seconds: {recovery_seconds}
        minimum_operations: 1
        clients: {clients}
    """


def test_an_interrupted_check_of_the_client_ends_the_command(trial: Trial) -> None:
    with ended(trial.start(dictionary(3, "none"))) as process:
        trial.wait_for_phase(process, "working")
        process.send_signal(signal.SIGINT)
        output, _ = process.communicate(timeout=60)
    assert process.returncode == 130, output
    assert wording(output).endswith(snapshot("Interrupted: the campaign was not started.\n"))
    trial.assert_nothing_left({})


def test_replicas_do_not_share_tmp(trial: Trial) -> None:
    """Their process ids are equal, too: `$$` is the same number for each."""
    with tempfile.TemporaryDirectory(dir="/tmp") as seen:
        program = f"test ! -e /tmp/mine.$$; touch /tmp/mine.$$; test -d {seen}; exec python3 {SERVER} 0.0.0.0 8000"
        (trial.folder / "dictionary.yaml").write_text(f"run: {program}\n{HTTP}")
        assert results_of(trial, dictionary(3, "none"))["faults"]["injected"] == 0
    assert not list(Path("/tmp").glob("mine.*"))


def test_one_replica_is_a_register_until_it_is_killed(trial: Trial) -> None:
    assert results_of(trial, dictionary(1, "none"))["verdict"] == "valid"
    killed = results_of(trial, dictionary(1, "{kill: {at_seconds: [1], for_seconds: 0.5}}"))
    assert killed["verdict"] == "violation"
    assert killed["faults"]["verified"] == 1


def test_faults_take_effect(trial: Trial) -> None:
    faults = [
        "partition: {shape: isolate, clients: true, ",
        "partition: {shape: one-way, block: refuse, ",
        "latency: {links: both, ",
        "slow: {links: both, ",
        "reset: {links: both, share: 0.3, ",
        "packet-loss: {links: both, ",
        "packet-duplicate: {links: both, ",
        "packet-reorder: {links: both, ",
        "pause: {target: n2, ",
        "wipe: {target: n2, ",  # of the file that each replica writes when it starts
    ]
    sequential_faults = ", ".join(
        f"{fault}at_seconds: [{1 + 2 * number}], for_seconds: 1.5}}" for number, fault in enumerate(faults)
    )
    results = results_of(trial, dictionary(3, f"{{all: [{sequential_faults}]}}", seconds=21))
    (evidence,) = (check["statistics"] for check in results["checks"] if check["checker"] == "faults")
    ineffective = [injection for injection in evidence["injections"] if injection["proof"] != "verified"]
    assert [injection["fault"] for injection in ineffective] == ["partition"], ineffective
    assert ineffective[0]["packets"] == snapshot("it hit no packet of the system"), (
        "these replicas don't talk to one another"
    )
    assert all(re.match(r"\d+ packet", injection["packets"]) for injection in evidence["injections"][2:8]), evidence[
        "injections"
    ]
    assert results["verdict"] == "violation"  # each replica has a separate dictionary


def test_a_store_in_memory_is_broken_by_partitions_and_kills(trial: Trial) -> None:
    program = STORE_PROGRAM
    campaign = "systems: store.yaml\nreplicas: 3\nduration_seconds: 10\nfaults: {both: [partition, kill]}\n"
    (trial.folder / "store.py").write_text(program, "utf-8")
    (trial.folder / "store.yaml").write_text(STORE_DESCRIPTION, "utf-8")
    results = results_of(trial, with_short_recovery(campaign))
    assert results["verdict"] == "violation"
    assert results["faults"]["verified"] == results["faults"]["injected"] == 2
    saved = trial.run_directory() / "system"
    assert (saved / "store.yaml").read_text("utf-8") == STORE_DESCRIPTION
    assert (saved / "store.py").read_text("utf-8") == program
    lines = read_log_lines(trial.run_directory(), []).lines
    assert {line.replica for line in lines} == {"n1", "n2", "n3"}, "Flask writes a line for each request"


def test_the_output_of_init_for_a_store_in_memory_runs_unchanged(trial: Trial, monkeypatch: pytest.MonkeyPatch) -> None:
    (trial.folder / "store.py").write_text(STORE_PROGRAM, "utf-8")
    monkeypatch.chdir(trial.folder)
    code, output = trial.run("init", "--name", "store", "--run", "python3 store.py $ME $REPLICAS")
    assert code == 0, output
    results = results_of(trial, with_short_recovery((trial.folder / "break-store.yaml").read_text("utf-8")))
    assert results["verdict"] == "violation"
    assert results["faults"]["verified"] == 2


@pytest.mark.long
def test_a_store_in_memory_passes_with_the_line_that_init_proposes(
    trial: Trial, monkeypatch: pytest.MonkeyPatch
) -> None:
    (trial.folder / "store.py").write_text(STORE_PROGRAM, "utf-8")
    (trial.folder / "store.yaml").write_text(STORE_DESCRIPTION, "utf-8")
    monkeypatch.chdir(trial.folder)
    code, output = trial.run("check-client", "store.yaml")
    assert code == 0, output
    (line,) = re.findall(r"accept: .*", output)
    with (trial.folder / "store.yaml").open("a") as description:
        description.write(f"{line}\n")
    campaign = (
        "systems: store.yaml\nreplicas: 1\nduration_seconds: 4\nfaults: {kill: {at_seconds: [2], for_seconds: 0.5}}"
    )
    results = results_of(trial, with_short_recovery(campaign))
    assert results["verdict"] == "valid" and results["accepted"]


HASTY = """
    async def read(self, key):
        return [found for found in [self.send("GET", key)] if found is not None][0]

    def role(self):
        return "store"

    not_done = {not_done}
"""
CACHING = """
    cache = {}

    def read(self, key):
        found = self.cache.get(key) or self.send("GET", key)
        if found is not None:
            self.cache[key] = found
        return found

    def write(self, key, value):
        self.send("PUT", key, json.dumps(value))
        self.cache[key] = value
"""
KEEPING = """
    idle = []

    def connect(self, host, timeout):
        if self.idle:
            self.http = self.idle.pop()
        else:
            self.http = HTTPConnection(host, 8000, timeout=timeout)
            self.http.connect()
            self.http.auto_open = 0

    def close(self):
        self.idle.append(self.http)
"""

CONNECTING = """
    def connect(self, host, timeout):
        self.http = HTTPConnection({host}, 8000, timeout=timeout)
        self.http.connect()
        self.http.sock.settimeout({timeout})
"""


@pytest.mark.parametrize(
    ("client", "code", "words"),
    [
        (f"ATTEMPTS = 1\n{CLIENT}", 0, snapshot("The client of mine passed its check")),
        (f"ATTEMPTS = 5\n{CLIENT}", 1, snapshot("check the client first")),
        (
            f"ATTEMPTS = 1\n{CLIENT}{HASTY.format(not_done='()')}",
            1,
            snapshot("its check: client.py:29: IndexError: list index out"),
        ),
        (
            f"ATTEMPTS = 1\n{CLIENT}    not_done = (TimeoutError,)",
            1,
            snapshot("had no effect after `TimeoutError: timed out`"),
        ),
        (f"ATTEMPTS = 1\n{CLIENT}{CACHING}", 1, snapshot("the client produces results itself")),
        (f"ATTEMPTS = 1\n{CLIENT}{KEEPING}", 1, snapshot("and do not reuse a connection after an error")),
        (f"ATTEMPTS = 1\n{CLIENT}{CONNECTING.format(host='host', timeout='timeout / 100')}", 1, "`timeout` is 1 s"),
        (
            f"ATTEMPTS = 1\n{CLIENT}{CONNECTING.format(host='host', timeout='timeout * 1000')}",
            0,
            snapshot("operations ran long past `timeout` and were abandoned"),
        ),
    ],
    ids=["right", "sends again", "no missing key", "timeout", "cache", "torn connections", "too hasty", "too patient"],
)
def test_a_bug_in_a_client_is_found(trial: Trial, client: str, code: int, words: str) -> None:
    (trial.folder / "client.py").write_text(client)
    file = trial.folder / "mine.yaml"
    file.write_text(f"client: client.py:Client\nrun: exec python3 {SERVER} 0.0.0.0 8000\n")
    exit_code, output = trial.run("check-client", str(file), "--results", str(trial.results))
    assert exit_code == code, output
    assert words in wording(" ".join(output.split()))


REMEMBERING = """
    def __init__(self, newest={}):
        self.newest = newest

    def read(self, key):
        return self.newest.get(key) or self.send("GET", key)

    def write(self, key, value):
        self.send("PUT", key, json.dumps(value))
        self.newest[key] = value

    def role(self):
        return "leader"
"""


def test_shared_client_state_and_multiple_leaders_are_noted(trial: Trial) -> None:
    (trial.folder / "client.py").write_text(f"ATTEMPTS = 1\n{CLIENT}{REMEMBERING}")
    (trial.folder / "dictionary.yaml").write_text(
        f"client: client.py:Client\nrun: exec python3 {SERVER} 0.0.0.0 8000\nleader_role: leader\n"
    )
    results = results_of(trial, dictionary(2, "{kill: {at_seconds: [1], for_seconds: 0.5}}"), [0, 1, 2])
    (client,) = (check for check in results["checks"] if check["checker"] == "client")
    assert client["verdict"] == "unknown"
    assert snapshot("share `newest`, a default of `Client.__init__`, which") in wording(client["sentence"]), client
    assert any(note.startswith("n1, n2 reported being the leader at the same time") for note in results["notes"]), (
        results["notes"]
    )


def test_a_client_that_ignores_its_host_is_noted(trial: Trial) -> None:
    connecting = CONNECTING.format(host='"n1"', timeout="timeout")
    (trial.folder / "client.py").write_text(f"ATTEMPTS = 1\n{CLIENT}{connecting}")
    (trial.folder / "dictionary.yaml").write_text(
        f"client: client.py:Client\nrun: exec python3 {SERVER} 0.0.0.0 8000\n"
    )
    results = results_of(trial, dictionary(3, "none"))
    assert results["verdict"] == "valid", "all clients use one replica"
    (note,) = notes_on_client(parse_results(Path(), results))
    assert snapshot("operations meant for n2, n3 succeeded without a request to that replica") in wording(note)


ASKING_ALL = """
    def read(self, key):
        found = []
        for host in os.environ["REPLICAS"].split():
            self.http = HTTPConnection(host, 8000, timeout=1)
            found.append(self.send("GET", key) or 0)
        return max(found) or None
"""


def test_a_client_that_reads_from_all_replicas_is_noted(trial: Trial) -> None:
    (trial.folder / "client.py").write_text(f"import os\nATTEMPTS = 1\n{CLIENT}{ASKING_ALL}")
    (trial.folder / "dictionary.yaml").write_text(
        f"client: client.py:Client\nrun: exec python3 {SERVER} 0.0.0.0 8000\n"
    )
    results = results_of(trial, dictionary(3, "none"))
    (note,) = notes_on_client(parse_results(Path(), results))
    assert wording(note).startswith(
        snapshot("read operations meant for n1 were sent to n1, n2, n3, which hides values that are missing on n1")
    )


@pytest.mark.parametrize(
    ("methods", "verdict"),
    [
        ("", "violation"),
        (HASTY.format(not_done="()"), "unknown"),
        (HASTY.format(not_done="(IndexError,)"), "unknown"),
    ],
    ids=["right", "hasty", "hasty with not_done"],
)
def test_no_client_hides_that_a_store_forgets_everything(trial: Trial, methods: str, verdict: str) -> None:
    (trial.folder / "client.py").write_text(f"ATTEMPTS = 1\n{CLIENT}{methods}")
    (trial.folder / "dictionary.yaml").write_text(
        f"client: client.py:Client\nrun: exec python3 {SERVER} 0.0.0.0 8000\n"
    )
    campaign = dictionary(1, "{kill: {at_seconds: [1], for_seconds: 0.5}}", recovery_seconds=5)
    results = results_of(trial, campaign, codes=[1, 2])
    assert results["verdict"] == verdict, results["reason"]
    if methods:
        assert wording(results["reason"]).startswith(snapshot("client.py:29: IndexError: list index out of range"))


def test_clients_follow_the_leader_to_the_last_read(trial: Trial) -> None:
    """The replicas share no data, so a client gets a wrong result from any replica except the leader."""
    lead = "from http.client import HTTPConnection as C; C('127.0.0.1', 8000).request('PUT', '/role', '\"leader\"')"
    (trial.folder / "dictionary.yaml").write_text(
        f"""
run: |
  if [ $ME = n2 ]; then (until python3 -c "{lead.replace('"', chr(92) + '"')}" 2>&-; do sleep 0.1; done) & fi
  exec python3 {SERVER} 0.0.0.0 8000
leader_role: leader
{HTTP.rstrip().removesuffix("}")}, role: {{request: GET /role, result: ""}}}}
"""
    )
    campaign = dictionary(3, "none")
    assert results_of(trial, campaign)["verdict"] == "violation"
    assert results_of(trial, campaign.replace("{concurrency", "{mode: leader, concurrency"))["verdict"] == "valid"


def test_the_programs_of_a_replica_live_and_die_together(trial: Trial) -> None:
    run = f"{{server: exec python3 {SERVER} 0.0.0.0 8000, helper: (sleep 1000 &) ; exec sleep 1001}}"
    (trial.folder / "dictionary.yaml").write_text(f"run: {run}\n{HTTP}")
    results = results_of(trial, dictionary(1, "{kill: {at_seconds: [1], for_seconds: 0.5}}"))
    assert results["faults"]["verified"] == 1


def test_nothing_outlives_a_killed_harness(trial: Trial) -> None:
    (trial.folder / "dictionary.yaml").write_text(f"run: (sleep 1000 &); exec python3 {SERVER} 0.0.0.0 8000\n{HTTP}")
    with ended(trial.start(dictionary(3, "{pause: {target: all, at_seconds: [0.2], for_seconds: 50}}"))) as process:
        trial.wait_for_phase(process, "working")
        time.sleep(1)  # not a wait for anything: the pause has begun, or is about to
        process.kill()
    killed = time.monotonic()
    wait_for(lambda: not trial.running())
    print(f"all processes were gone after {time.monotonic() - killed:.1f} s")
    trial.run("list", "checkers")
    trial.assert_nothing_left({})


def test_a_cluster_stays_up_to_try_things_out(trial: Trial) -> None:
    description = str(trial.folder / "dictionary.yaml")
    code, output = trial.run("up", description, "--replicas", "2")
    try:
        assert code == 0, output
        assert output.splitlines()[:2] == ["n1  up     responding", "n2  up     responding"]
        assert trial.run("exec", "n2", "sh", "-c", "echo $ME of $REPLICAS; exit 7") == (7, "n2 of n1 n2\n")
        request = "import sys, urllib.request as u; print(u.urlopen('http://n1:8000/x').read())"
        assert trial.run("exec", "n2", "python3", "-c", request) == (0, "b'null'\n")
        assert trial.run("exec", "n1", "no-such-program") == (
            127,
            snapshot("no-such-program cannot be started: No such file or directory\n"),
        )
        assert trial.run("exec", "n3", "true")[0] == 4
        assert trial.run("logs", "n1")[0] == 0
    finally:
        trial.run("down")
    trial.assert_nothing_left({})


def test_clusters_of_two_directories_are_up_at_the_same_time(trial: Trial) -> None:
    directories = [trial.folder / name for name in ("one", "two")]
    for directory in directories:
        directory.mkdir()
    try:
        for trial.place in directories:
            (trial.place / "store.yaml").write_text((trial.folder / "dictionary.yaml").read_text())
            code, output = trial.run("up", "store.yaml", "--replicas", "1")
            assert code == 0, output
            assert f"store.yaml, started in {trial.place}" in output
            assert "already up" in trial.run("up", "store.yaml")[1]
        for trial.place in directories:
            request = f"u.Request('http://n1:8000/x', b'\"{trial.place.name}\"', method='PUT')"
            write = f"import urllib.request as u; u.urlopen({request})"
            assert trial.run("exec", "n1", "python3", "-c", write) == (0, "")
        for trial.place in directories:
            read = "import urllib.request as u; print(u.urlopen('http://n1:8000/x').read().decode())"
            assert trial.run("exec", "n1", "python3", "-c", read) == (0, f'"{trial.place.name}"\n')
    finally:
        for trial.place in directories:
            trial.run("down")
    trial.assert_nothing_left({})


BANNER = "for i in 1 2 3 4 5 6 7 8 9; do echo advice $i; done; echo Please check all of the above"


@pytest.mark.parametrize("command", ["up", "run", "check-client"])
def test_logs_can_be_read_during_a_start_and_after_it_has_failed(
    trial: Trial, monkeypatch: pytest.MonkeyPatch, command: str
) -> None:
    trial.place = trial.folder
    description = trial.folder / "dictionary.yaml"
    description.write_text(
        f"run: |\n  echo password $STORE_PASSWORD; echo 'error: no disk at /x'; {BANNER}\n"
        f"  while [ ! -e enough ]; do sleep 0.1; done; exit 1\nready_seconds: 600\n{HTTP}"
    )
    (trial.folder / "campaign.yaml").write_text("{systems: dictionary.yaml, replicas: 1, workloads: register}")
    monkeypatch.setenv("STORE_PASSWORD", "very-secret")
    arguments = {"up": ["dictionary.yaml", "--replicas", "1"], "run": ["campaign.yaml"]}.get(
        command, ["dictionary.yaml"]
    )
    with ended(trial.begin(command, *arguments)) as process:
        monkeypatch.delenv("STORE_PASSWORD")  # as in another terminal
        wait_for(lambda: "Please check" in trial.run("logs", "n1")[1], 100)
        assert trial.run("logs", "n1")[1].startswith("password ***\n")

        def end_replicas() -> bool:
            """`check-client` tries a whole cluster after the single replica."""
            with suppress(OSError):  # a cluster is being removed
                for directory in trial.state.glob("*/data/*/n1"):
                    (directory / "enough").touch()
            return process.poll() is not None

        wait_for(end_replicas, 100)
        output, _ = process.communicate(timeout=100)
    assert process.returncode == 4
    words = " ".join(output.split())
    assert snapshot("error: no disk at /x") in wording(words)
    assert snapshot("`rashomon logs n1` shows the rest") in wording(words)
    log = trial.run("logs", "n1")[1]
    assert wording(log).startswith(snapshot("password ***\nerror: no disk at /x\nadvice 1\n"))
    assert "dictionary.yaml" in log
    assert log.splitlines()[:9] == trial.run("logs")[1].splitlines()[1:10]
    assert trial.run("down")[0] == 0  # nothing was up, so there is nothing to remove
    assert trial.run("logs", "n1") == (0, log)
    trial.assert_nothing_left({})


@pytest.mark.parametrize(
    ("description", "sentence"),
    [
        ("run: echo no such disk; echo bye >&2; exit 3", snapshot("exit code 3; last output: no such disk / bye")),
        ("run: exec no-such-program", snapshot("no-such-program: not found")),
        (
            "run: 'mkdir logs; echo error: no disk > logs/store.err; exit 3'",
            snapshot("the first error in the log of n1: error: no disk; `rashomon logs n1` shows the rest"),
        ),
        ("assemble: exit 1\nrun: sleep 1; echo oh; exit 3", snapshot("crashed: exit code 3; last output: oh")),
        ("prepare: echo no space; exit 1\nrun: sleep 9", snapshot("`prepare` ended with exit code 1")),
        (
            "assemble: echo not yet; exit 1\nready_seconds: 6\nrun: sleep 99",
            snapshot("`assemble` did not succeed within 6 s: not yet"),
        ),
        ("ready_seconds: 1\nrun: exec sleep 9", snapshot("n1 did not respond (ConnectionRefusedError")),
        ("user: nobody-at-all\nrun: sleep 9", snapshot("this machine has no user nobody-at-all")),
        ("python: /no/python\nrun: sleep 9", snapshot("/no/python cannot be started")),
    ],
    ids=["program", "missing", "own file", "while assembling", "prepare", "assemble", "no answer", "user", "python"],
)
def test_a_failed_start_reports_the_reason(trial: Trial, description: str, sentence: str) -> None:
    (trial.folder / "dictionary.yaml").write_text(f"{description}\n{HTTP}")
    with ended(trial.start(dictionary(1, "none"), stderr=None)) as process:
        output, _ = process.communicate(timeout=100)
    assert process.returncode == 4
    assert sentence in wording(" ".join(output.split()))
    assert "Traceback" not in output
    trial.assert_nothing_left({})


@pytest.mark.parametrize(
    ("first_line", "code", "sentence"),
    [
        ("import no_such_library", 4, snapshot("No module named 'no_such_library'")),
        ("raise RuntimeError('not today')", 4, snapshot("cannot be imported: RuntimeError: not today")),
        ("raise SystemExit(5)", 4, snapshot("cannot be imported: SystemExit: 5")),
        ("class Client: pass", 3, snapshot("client.py:Client has no method `connect(self, host, timeout)`")),
        (
            "class Client:\n    def connect(self, host, timeout): pass",
            3,
            snapshot("Client has no operation; the workload register needs read and write"),
        ),
        (
            "class Client:\n    def __init__(self): print(1 / 0)\n    def connect(self, *where): pass\n"
            "    def read(self, key): pass\n    def write(self, key, value): pass",
            4,
            snapshot("n1 did not respond (ZeroDivisionError (mistake in client.py:2): division by zero)"),
        ),
    ],
    ids=["no package", "raises", "exits", "empty", "no operations", "constructor"],
)
def test_a_client_that_cannot_work_says_why(trial: Trial, first_line: str, code: int, sentence: str) -> None:
    rest = "" if first_line.startswith("class") else f"\nATTEMPTS = 1\n{CLIENT}"
    (trial.folder / "client.py").write_text(first_line + rest)
    (trial.folder / "dictionary.yaml").write_text("client: client.py:Client\nrun: sleep 9\nready_seconds: 2\n")
    with ended(trial.start(dictionary(1, "none"))) as process:
        output, _ = process.communicate(timeout=100)
    assert process.returncode == code
    assert sentence in wording(" ".join(output.split()))
    assert "Traceback" not in output
    trial.assert_nothing_left({})


def test_passwords_of_the_environment_are_in_no_file_of_a_run(trial: Trial, monkeypatch: pytest.MonkeyPatch) -> None:
    secrets = {"STORE_PASSWORD": "correct horse", "API_KEY": "battery-7", "STORE_URL": "http://me:staple@n1:8000/"}
    for name, value in secrets.items():
        monkeypatch.setenv(name, value)
    (trial.folder / "client.py").write_text(
        f"""import os
ATTEMPTS = 1
{CLIENT}
    def cas(self, key, old, new):
        print(os.environ["API_KEY"], flush=True)
        raise ValueError("refused: " + os.environ["STORE_PASSWORD"])
"""
    )
    (trial.folder / "dictionary.yaml").write_text(
        f"client: client.py:Client\nrun: env; exec python3 {SERVER} 0.0.0.0 8000\n"
    )
    results_of(trial, dictionary(1, "none"), codes=[0, 2])  # unknown once enough compare-and-sets have failed
    files = {
        path.relative_to(trial.run_directory()): path.read_text("utf-8") for path in trial.run_directory().rglob("*.*")
    }
    assert "STORE_PASSWORD=***" in files[Path("logs/n1.log")]
    assert "refused: ***" in files[Path("history.jsonl")]
    for word in ("correct horse", "battery-7", "staple"):
        assert not [str(path) for path, text in files.items() if word in text]


ISOLATED = "{partition: {shape: isolate, target: primary, at_seconds: [3], for_seconds: %d}}"


@contextmanager
def three_etcds(directory: Path) -> Iterator[list[str]]:
    """Start three etcd by hand, as a user would have them. Yields their addresses.

    They hear from each other 50 ms late, so that a follower's copy is certainly old for a while after each write.
    """
    require_program("etcd")
    peers, proxies, clients = ([f"127.0.0.1:{free_port()}" for _ in range(3)] for _ in range(3))
    everybody = ",".join(f"e{number}=http://{proxy}" for number, proxy in enumerate(proxies))
    with ExitStack() as processes:
        server = processes.enter_context(ProxyProcess(seed=1))
        for number, (peer, proxy, client) in enumerate(zip(peers, proxies, clients, strict=True)):
            server.api.do("POST", "/proxies", {"name": f"e{number}", "listen": proxy, "upstream": peer})
            late = {"type": "latency", "attributes": {"latency": 50}}
            server.api.do("POST", f"/proxies/e{number}/toxics", late)
            command = ["etcd", "--name", f"e{number}", "--data-dir", str(directory / f"e{number}")]
            command += ["--listen-peer-urls", f"http://{peer}", "--initial-advertise-peer-urls", f"http://{proxy}"]
            command += ["--listen-client-urls", f"http://{client}", "--advertise-client-urls", f"http://{client}"]
            process = subprocess.Popen(
                [*command, "--initial-cluster", everybody], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
            )
            processes.callback(process.wait)
            processes.callback(process.kill)
        yield clients


def call_etcd(address: str, path: str, **body: str) -> Any:
    text = {name: base64.b64encode(value.encode()).decode() for name, value in body.items()}
    with urlopen(f"http://{address}/v3/kv/{path}", json.dumps(text).encode(), timeout=5) as response:
        return json.load(response)


def can_write(address: str) -> bool:
    with suppress(OSError):
        return "header" in call_etcd(address, "put", key="k0.0", value="mine")
    return False


def test_a_cluster_that_is_already_running_is_checked_and_left_as_it_was(trial: Trial) -> None:
    shutil.copy(BUILTIN_SYSTEMS_DIRECTORY / "etcd_client.py", trial.folder)
    with three_etcds(trial.folder) as addresses:
        wait_for(lambda: all(can_write(address) for address in addresses))
        system = f"client: etcd_client.py:Etcd\nleader_role: leader\naddresses: {json.dumps(addresses)}\n"
        (trial.folder / "mine.yaml").write_text(f"{system}options: {{serializable: false}}\n")
        own_data = call_etcd(addresses[0], "range", key="k0.0")["kvs"]
        for serializable, verdict in ((False, "valid"), (True, "violation")):
            results = results_of(
                trial,
                f"""
                systems: {{mine.yaml: {{serializable: {json.dumps(serializable)}}}}}
                duration_seconds: 10
                workloads: {{register: {{processes_per_key: 10}}}}
                faults:
                  both:
                    - partition: {{shape: clients, target: follower, at_seconds: [1], for_seconds: 3}}
                    - latency: {{links: clients, at_seconds: [5], for_seconds: 3}}
                """,
            )
            assert results["verdict"] == verdict, json.dumps(results["reason"])
            assert results["faults"]["verified"] == 2, results["faults"]
            assert not notes_on_client(parse_results(Path(), results)), "each client uses only its assigned replica"
        assert call_etcd(addresses[0], "range", key="k0.0")["kvs"] == own_data

        code, output = trial.run("up", str(trial.folder / "mine.yaml"))
        assert code == 0, output
        assert sorted(line.split()[2] for line in output.splitlines()[:3]) == ["follower", "follower", "leader"]
        assert snapshot("requires several replicas") in wording(
            trial.run("check-client", str(trial.folder / "mine.yaml"))[1]
        )
        assert snapshot("was not started by Rashomon") in wording(trial.run("exec", "n1", "true")[1])
        assert snapshot("the replicas keep running") in wording(trial.run("down")[1])
        assert all(can_write(address) for address in addresses)

        # An address without a port leads to the port that the client connects to.
        port = addresses[0].rpartition(":")[2]
        (trial.folder / "there.yaml").write_text(f"addresses: [localhost]\n{HTTP.replace('8000', port)}")
        assert trial.run("up", str(trial.folder / "there.yaml"))[1].startswith("n1  localhost  responding\n")
        trial.run("down")
    code, output = trial.run("up", str(trial.folder / "mine.yaml"))
    assert code == 4
    assert f"cannot reach n1 at {addresses[0]}" in output
    trial.assert_nothing_left({})


def test_a_cluster_that_is_already_running_is_reached_by_proxies_where_clients_have_no_networks(tmp_path: Path) -> None:
    port = free_port()
    with subprocess.Popen([sys.executable, str(SERVER), "127.0.0.1", str(port)]) as server:
        try:
            wait_for(lambda: is_open(port))
            # Three names for one server: what all clients see is that of a single copy.
            (tmp_path / "mine.yaml").write_text(f"addresses: {[f'127.0.0.1:{port}'] * 3}\n{HTTP}")
            faults = [
                "partition: {shape: clients, target: n2, at_seconds: [1], for_seconds: 1.5}",
                "latency: {links: clients, at_seconds: [4], for_seconds: 1.5}",
                "reset: {links: clients, target: n1, at_seconds: [7], for_seconds: 1.5}",
            ]
            (tmp_path / "trial.yaml").write_text(
                f"systems: mine.yaml\nduration_seconds: 10\nfaults: {{all: [{', '.join(faults)}]}}\n"
            )
            (case,) = load_campaign(tmp_path / "trial.yaml")

            def create(kind: str, replicas: int, system: System) -> RealCluster:
                return running_behind_proxies(replicas, system)

            results = run(case, tmp_path / "run", NoProgress(), threading.Event(), create).as_json()
        finally:
            server.kill()
    assert results["verdict"] == "valid", results
    assert results["faults"]["verified"] == 3, results["faults"]
    assert wording(results["notes"][0]).startswith(snapshot("this machine has no network namespaces"))
    assert not notes_on_client(parse_results(Path(), results))
    events = map(json.loads, (tmp_path / "run" / "history.jsonl").read_text("utf-8").splitlines())
    (requests,) = (event["requests"] for event in events if "requests" in event)
    assert min(requests.values()) > 0, requests


def is_open(port: int) -> bool:
    with suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
        return True
    return False


ANY = "faults: {tolerated: [partition, kill]}"
FOLLOWERS = "faults: {tolerated: [partition: {shape: isolate, target: follower}, kill: {target: follower}]}"
TOLERATED = {  # the faults that each system must survive without a wrong result
    "consul": ANY,
    "etcd": ANY,
    # If the replicas are killed in turn, they may wait for an operator to decide which has the newest data.
    "galera": "faults: {tolerated: [partition: {shape: isolate, at_seconds: [1, 7], for_seconds: 3}]}",
    "mongodb": ANY,
    "nats": f"{FOLLOWERS}\nworkloads: {{register: {{cas: 0}}}}",  # of two compare-and-sets, NATS 2.9 may execute both
    "postgresql: {synchronous: true}": FOLLOWERS,
    "postgresql-plain": ANY,
    "pysyncobj": ANY,
    "redis": FOLLOWERS,
    "redlock": ANY,
    "tarantool": ANY,
    # Vault's manual says that an isolated active server may briefly continue to serve reads.
    "vault": "faults: {tolerated: [partition: {shape: isolate, target: follower}, kill]}",
    "zookeeper: {majority_reads: true}": ANY,
}


def run_builtin_system(trial: Trial, campaign: str, *options: str) -> str:
    """Run a campaign that has to end as expected. Returns its output."""
    with ended(trial.start(campaign, *options)) as process:
        output, _ = process.communicate(timeout=280)
    if "not installed: " in output and os.environ.get("CI") != "true" and not ALL_SYSTEMS:
        pytest.skip(f"needs the servers of scripts/install-systems: {output}")
    assert process.returncode == 0, output
    trial.assert_nothing_left({})
    return output


@pytest.mark.parametrize("replicas", [3, 5] if ALL_SYSTEMS else [3])
@pytest.mark.parametrize("system", TOLERATED if ALL_SYSTEMS else ["etcd", "pysyncobj", "redis"])
def test_a_builtin_system_is_valid_under_faults_that_it_tolerates(trial: Trial, system: str, replicas: int) -> None:
    campaign = f"systems: [{system}]\nreplicas: {replicas}\nduration_seconds: 12\n{TOLERATED[system]}"
    output = run_builtin_system(trial, campaign)
    assert "check the client first" not in output
    assert trial.outcome()["faults"]["verified"] >= 2


SURVIVE_POWER_LOSS = {  # the number of replicas for each system
    "postgresql-plain": 2,
    "consul": 3,
    "etcd": 3,
    "galera": 3,
    "mariadb": 1,
    "mongodb": 3,
    "postgresql: {synchronous: true}": 3,
    "tarantool: {wal_mode: fsync}": 3,
    "vault": 3,
}


@pytest.mark.parametrize("system", SURVIVE_POWER_LOSS if ALL_SYSTEMS else ["postgresql-plain"])
def test_a_builtin_system_that_syncs_is_set_up_to_survive_a_power_loss(trial: Trial, system: str) -> None:
    skip_client_check(trial, str(BUILTIN_SYSTEMS_DIRECTORY / f"{system.partition(':')[0]}.yaml"))
    campaign = f"""
        systems: [{system}]
        replicas: {SURVIVE_POWER_LOSS[system]}
        duration_seconds: 3
        minimum_operations: 1
        workloads: register
        clients: {{concurrency: 3, rate_per_second: 20}}
        faults: {{power: [kill: {{power: true, target: all, at_seconds: [2], for_seconds: 0.1}}]}}
    """
    run_builtin_system(trial, campaign)
    assert trial.outcome()["faults"]["verified"] == 1


@pytest.mark.parametrize("system", ["galera", "postgresql-plain"] if ALL_SYSTEMS else ["postgresql-plain"])
def test_a_builtin_system_returns_after_a_clean_stop_of_all_replicas(trial: Trial, system: str) -> None:
    campaign = f"""
        systems: {system}
        replicas: 3
        duration_seconds: 3
        workloads: register
        faults: {{restart: {{target: all, rolling: false, at_seconds: [2], for_seconds: 0.1}}}}
    """
    run_builtin_system(trial, campaign)
    assert trial.outcome()["faults"]["verified"] == 1


@pytest.mark.skipif(not ALL_SYSTEMS, reason="RASHOMON_ALL_SYSTEMS=1 tries all built-in systems")
@pytest.mark.parametrize("erased", ["n1", "n2"])
def test_builtin_galera_starts_no_empty_cluster_at_an_erased_replica(trial: Trial, erased: str) -> None:
    campaign = f"""
        systems: galera
        replicas: 3
        duration_seconds: 20
        workloads: register
        faults:
          erased while all are stopped:
            - restart: {{target: all, rolling: false, at_seconds: [2], for_seconds: 12}}
            - wipe: {{target: {erased}, at_seconds: [12], for_seconds: 1}}
    """
    run_builtin_system(trial, campaign)
    assert trial.outcome()["faults"]["verified"] == 2


@pytest.mark.parametrize("system", ["etcd", "redis"])
def test_known_bugs_are_found(trial: Trial, system: str) -> None:
    skip_client_check(trial, str(BUILTIN_SYSTEMS_DIRECTORY / f"{system}.yaml"))
    only = {"etcd": "serializable", "redis": "redis, register, the primary"}[system]
    output = run_builtin_system(trial, find_campaign(Path("known-bugs")).read_text("utf-8"), "--only", only)
    assert snapshot("the proof was complete after") in wording(output)


@pytest.mark.parametrize("replicas", [2, 3])
def test_latency_delays_the_stream_that_a_redis_replica_has_opened(trial: Trial, replicas: int) -> None:
    skip_client_check(trial, str(BUILTIN_SYSTEMS_DIRECTORY / "redis.yaml"))
    campaign = f"""
        systems: {{redis: {{sentinel: false}}}}
        replicas: {replicas}
        duration_seconds: 5
        clients: {{rate_per_second: 50}}
        faults: {{latency: {{latency_ms: 1200, jitter_ms: 0, at_seconds: [0.5], for_seconds: 4}}}}
        checks: {{checkers: [staleness], staleness_limit_ms: 500}}
        expect: violation
    """
    run_builtin_system(trial, campaign)
    assert trial.outcome()["faults"]["verified"] == 1


@pytest.mark.parametrize(("system", "fate"), [("redlock", "accepted"), ("etcd", "rejected")])
def test_only_fencing_tokens_stop_a_paused_holder(trial: Trial, system: str, fate: str) -> None:
    skip_client_check(trial, str(BUILTIN_SYSTEMS_DIRECTORY / f"{system}.yaml"))
    campaign = f"""
        systems: {system}
        workloads: lock
        replicas: 3
        duration_seconds: 8
        minimum_operations: 1
        clients: {{concurrency: 6, rate_per_second: 30}}
        faults: {{paused: [pause-client: {{at_seconds: [0.5, 1.5], for_seconds: 6}}]}}
        expect: {"{violation: stale write}" if fate == "accepted" else "valid"}
    """
    run_builtin_system(trial, campaign)
    assert trial.has_happened(f"its write was {fate}")


WRITE_AND_SHOW_SNAPSHOT = """
import gzip, json, os, pickle, time
from urllib.request import Request, urlopen

for number in range(20):
    urlopen(Request(f"http://n1:8000/kv/k{number}", b"5", {"Content-Type": "application/json"}, method="PUT")).read()
while not os.path.exists("dump"):
    time.sleep(0.1)
print(pickle.load(gzip.open("dump"))[0])
"""


def test_the_snapshots_of_pysyncobj_have_the_data(trial: Trial) -> None:
    """They once had none: so a replica that got one, or restarted from one, had forgotten everything."""
    python = "/opt/rashomon/pysyncobj-0.3.17/bin/python"
    require_program(python)
    description = (BUILTIN_SYSTEMS_DIRECTORY / "pysyncobj.yaml").read_text("utf-8")
    assert "snapshot_entries: 5000" in description
    (trial.folder / "quick.yaml").write_text(description.replace("snapshot_entries: 5000", "snapshot_entries: 10"))
    shutil.copy(BUILTIN_SYSTEMS_DIRECTORY / "pysyncobj_service.py", trial.folder)
    try:
        code, output = trial.run("up", str(trial.folder / "quick.yaml"), "--replicas", "1")
        assert code == 0, output
        code, output = trial.run("exec", "n1", python, "-c", WRITE_AND_SHOW_SNAPSHOT)
        assert code == 0, output
        assert "'k0': 5" in output
    finally:
        trial.run("down")


def test_a_missing_program_of_a_builtin_system_is_named_with_the_command_that_installs_it(trial: Trial) -> None:
    with ended(trial.start("systems: {pysyncobj: {version: 0.0.0}}\nreplicas: 1")) as process:
        output, _ = process.communicate(timeout=100)
    assert process.returncode == 4, output
    assert snapshot("pysyncobj-0.0.0/bin/pip install pysyncobj==0.0.0 flask waitress") in wording(
        " ".join(output.split())
    )


@pytest.mark.parametrize(("system", "program"), [("etcd", "etcd"), ("{postgresql: {synchronous: true}}", PATRONI)])
def test_builtin_systems_need_no_root(tmp_path: Path, system: str, program: str) -> None:
    """PostgreSQL does not run as root, and an ordinary user appears as root inside a private network namespace."""
    require_program(program)
    trial = Trial(tmp_path)
    trial.prefix = as_ordinary_user(tmp_path)
    require_networks(*trial.prefix)
    campaign = f"""
        systems: [{system}]
        replicas: 3
        duration_seconds: 15
        faults:
          both:
            - partition: {{shape: isolate, target: follower, at_seconds: [1], for_seconds: 4}}
            - kill: {{target: follower, at_seconds: [8], for_seconds: 2}}
    """
    results = results_of(trial, campaign)
    assert results["verdict"] == "valid", json.dumps(results["reason"])
    assert results["faults"]["verified"] == results["faults"]["injected"] == 2


BREAKING = """
    def write(self, key, value):
        self.send("PUT", key, json.dumps(value))
        WRITES.append(value)

    def read(self, key):
        return self.send("GET", key)

    correct_send = send

    def send(self, *request):
        return [self.correct_send(*request)][len(WRITES) > 20]

ATTEMPTS, WRITES = 1, []
"""


def test_a_bug_in_the_client_is_not_reported_as_a_stall(trial: Trial) -> None:
    (trial.folder / "client.py").write_text(CLIENT + BREAKING)
    (trial.folder / "dictionary.yaml").write_text(
        f"client: client.py:Client\nrun: exec python3 {SERVER} 0.0.0.0 8000\n"
    )
    campaign = f"{dictionary(1, 'none', recovery_seconds=2)}    expect: violation\n"
    results = results_of(trial, campaign, codes=[2])
    assert results["verdict"] == "unknown" and results["findings_total"] == 0
    assert "IndexError (client.py:" in results["reason"] and snapshot("Fix the client") in wording(results["reason"])
    assert trial.run("check", str(trial.run_directory()))[0] == 2
