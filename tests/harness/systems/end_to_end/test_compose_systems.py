"""Systems defined by a Compose file: etcd is started in containers, tested under faults, and removed afterwards."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.harness.diagnosis.log_lines import read_log_lines
from tests.support.external_systems import results_of, skip_client_check
from tests.support.manual import DOCS, example
from tests.support.snapshots import wording
from tests.support.trial import Trial, ended
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

IMAGE = "rashomon-test-etcd"
CLUSTER = ",".join(f"etcd{number}=http://etcd{number}:2380" for number in (1, 2, 3))
SERVICE = f"""
  etcd%d:
    image: {IMAGE}
    command: >
      etcd --name etcd%d --data-dir /data --log-level warn --initial-cluster {CLUSTER}
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://etcd%d:2380
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://etcd%d:2379
    volumes: ['./data%d:/data']
    ports: ['2379']
    restart: always
    expose: ['2380']
    hostname: etcd%d
    domainname: example
    dns: 127.0.0.11
    dns_search: example
    dns_opt: [timeout:1]
    extra_hosts: ['nowhere:127.0.0.1']
    mac_address: 02:42:ac:00:00:0%d
"""


def docker(*command: str) -> str:
    return subprocess.run(["docker", *command], capture_output=True, text=True, timeout=60, check=True).stdout


@pytest.fixture(scope="module")
def image() -> Iterator[None]:
    """An image of the etcd that is installed here, with a shell, `getent`, and the libraries that they need."""
    program = shutil.which("etcd")
    if program is None:
        if os.environ.get("CI") == "true":
            pytest.fail("etcd is required here, and isn't installed", pytrace=False)
        pytest.skip("needs etcd")
    programs = program, "/bin/sh", "/usr/bin/getent"
    libraries = subprocess.run(["ldd", *programs], capture_output=True, text=True, check=False).stdout
    files = {*programs, *re.findall(r"^\s.*?(/\S+)", libraries, re.MULTILINE)}
    with subprocess.Popen(["tar", "-chP", *files], stdout=subprocess.PIPE) as tar:
        subprocess.run(["docker", "import", "-", IMAGE], stdin=tar.stdout, capture_output=True, timeout=60, check=True)
    yield
    docker("rmi", IMAGE)


@pytest.fixture
def trial(tmp_path: Path, image: None) -> Iterator[Trial]:
    """The manual's description of etcd, and a compose file."""
    require_networks()
    description = example("how-to/describe-a-service.md", "etcd.yaml")
    (tmp_path / "etcd.yaml").write_text(description, "utf-8")
    shutil.copy(DOCS.parent / "systems" / "etcd_client.py", tmp_path)
    services = "".join(SERVICE.replace("%d", str(number)) for number in (1, 2, 3)) + "    links: ['etcd1:first']\n"
    (tmp_path / "docker-compose.yml").write_text(f"services:{services}", "utf-8")
    before = left_in_docker()
    yield Trial(tmp_path)
    assert left_in_docker() == before


def left_in_docker() -> dict[str, str]:
    """List the Docker resources that belong to clusters started by the harness."""
    ours = "--filter", "name=local-", "--quiet"
    return {kind: docker(*kind.split(), *ours) for kind in ("ps --all", "network ls", "volume ls")}


@pytest.mark.parametrize(("serializable", "verdict"), [("false", "valid"), ("true", "violation")])
def test_etcd_is_checked_as_it_is_without_containers(trial: Trial, serializable: str, verdict: str) -> None:
    mine = trial.folder / "data1" / "mine"
    mine.parent.mkdir()
    mine.touch()
    campaign = f"""
        systems: {{etcd.yaml: {{serializable: {serializable}}}}}
        expect: {verdict}
        duration_seconds: 11
        faults:
          all:
            - partition: {{shape: isolate, at_seconds: [1], for_seconds: 3}}
            - kill: {{target: n1, at_seconds: [5], for_seconds: 1}}
            - pause: {{target: n3, at_seconds: [8], for_seconds: 2}}
    """
    results = results_of(trial, campaign)
    assert results["verdict"] == verdict, results["reason"]
    assert results["faults"]["verified"] == results["faults"]["injected"] == 3
    lines = read_log_lines(trial.run_directory(), []).lines
    assert {line.replica for line in lines} == {"n1", "n2", "n3"}
    assert min(line.time for line in lines if "leader" in line.text) < 8e9  # the partition, and the kill
    assert list(mine.parent.iterdir()) == [mine]  # the replica had a copy of the directory


def test_the_output_of_init_for_a_compose_file_runs_unchanged(trial: Trial, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(trial.folder)
    code, output = trial.run("init", "docker-compose.yml", "--name", "mine")
    assert code == 0 and "primary, port" in output and "measured.failover_seconds" in output, output
    results = results_of(trial, (trial.folder / "break-mine.yaml").read_text("utf-8"))
    assert results["verdict"] == "valid", results["reason"]
    assert results["faults"]["verified"] == 2


def test_containers_of_a_killed_harness_are_removed_by_the_next_command(trial: Trial) -> None:
    skip_client_check(trial, str(trial.folder / "etcd.yaml"))
    with ended(trial.start("{systems: etcd.yaml, faults: {pause: {target: all, at_seconds: [0]}}}")) as process:
        trial.wait_for_phase(process, "working")
        process.kill()
    trial.run("list", "checkers")
    trial.assert_nothing_left({})


def test_a_cluster_stays_up_to_try_things_out(trial: Trial) -> None:
    with (trial.folder / "etcd.yaml").open("a") as description:
        description.write("assemble: echo $ME of $REPLICAS > /data/note\n")
    code, output = trial.run("up", str(trial.folder / "etcd.yaml"))
    try:
        assert code == 0, output
        assert [line.split()[:2] for line in output.splitlines()[:3]] == [["n1", "up"], ["n2", "up"], ["n3", "up"]]
        read_note = "read note < /data/note; echo $note; exit 7"
        assert trial.run("exec", "n1", "sh", "-c", read_note) == (7, "n1 of n1 n2 n3\n")
        assert trial.run("exec", "n3", "getent", "hosts", "first")[0] == 0
        assert "elected leader" in trial.run("logs", "n2")[1]
        for command in ("fault kill --target leader", "heal", "fault pause --target n3"):
            code, output = trial.run(*command.split())
            assert code == 0 and "verified: 1 of 1 replicas" in output, output
    finally:
        trial.run("down")
    trial.assert_nothing_left({})


@pytest.mark.parametrize(
    ("old", "new", "sentence"),
    [
        ("etcd3:\n", "etcd4:\n", snapshot("has no service etcd3: it has etcd1, etcd2, etcd4")),
        (
            IMAGE,
            "nowhere.invalid/none",
            snapshot("the image nowhere.invalid/none is not on this machine and cannot be pulled"),
        ),
        ("restart: always", "entrypoint: [etcd, --no-such-flag]", snapshot("crashed: exit code 2; last output:")),
        ("restart:", "restarts:", "restarts"),
    ],
    ids=["service", "image", "crash", "invalid"],
)
def test_a_failed_start_reports_the_reason(trial: Trial, old: str, new: str, sentence: str) -> None:
    file = trial.folder / "docker-compose.yml"
    file.write_text(file.read_text("utf-8").replace(old, new), "utf-8")
    code, output = trial.run("up", str(trial.folder / "etcd.yaml"))
    assert code == 4
    assert sentence in wording(output)
    assert len(output.splitlines()) == 1
    trial.assert_nothing_left({})


@pytest.mark.long
def test_maintenance_runs_in_containers_and_through_the_client(trial: Trial) -> None:
    with (trial.folder / "etcd.yaml").open("a") as description:
        description.write("maintenance: {command: {run: test -d /data/member}, method: {call: defragment}}\n")
    skip_client_check(trial, str(trial.folder / "etcd.yaml"))
    with ended(trial.start("{systems: etcd.yaml, maintenance: true, duration_seconds: 8}")) as process:
        output = process.communicate(timeout=300)
    assert process.returncode == 0, output
    history = next(trial.results.glob("trial/*/history.jsonl")).read_text()
    assert set(re.findall(r"(\w+) on n\d succeeded", history)) == {"command", "method"}
