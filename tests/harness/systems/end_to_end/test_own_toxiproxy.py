"""The example store in containers, whose replicas reach each other through the project's own Toxiproxy."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

import rashomon
from rashomon.harness.clusters.hosts.docker.compose import run_compose
from tests.support.manual import DOCS
from tests.support.wired import require_networks

pytestmark = [pytest.mark.slow, pytest.mark.docker]

DESCRIPTION = """
compose: docker-compose.yml
replicas: [store1, store2, store3]
http:
  port: 8000
  operations:
    write: {request: "PUT /kv/{key}", body: "{value}"}
    read: {request: "GET /kv/{key}", result: "", missing: [{status: 404}]}
"""
BUG = "entry = merge(key)  # stay available while the peers are unreachable"


@pytest.fixture
def store(tmp_path, monkeypatch):
    require_networks()
    directory = shutil.copytree(DOCS / "tutorial" / "store", tmp_path / "store")
    monkeypatch.chdir(directory)
    compose = yaml.safe_load(Path("docker-compose.yml").read_text())
    for service in compose["services"].values():
        service.pop("ports", None)
    Path("docker-compose.yml").write_text(yaml.safe_dump(compose))
    return directory


def command(*arguments):
    done = subprocess.run([sys.executable, "-m", "rashomon", *arguments], capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def use_one_proxy_for_each_replica(upstream="store{}:8000"):
    """Let all callers share a replica's proxy, and give each replica a network that it shares only with Toxiproxy."""
    proxies = [{"name": f"to-{n}", "listen": f"[::]:900{n}", "upstream": upstream.format(n)} for n in (1, 2, 3)]
    Path("toxiproxy.json").write_text(json.dumps(proxies))
    compose = yaml.safe_load(Path("docker-compose.yml").read_text())
    compose["networks"] = {f"net{n}": {} for n in (1, 2, 3)}
    compose["services"]["toxiproxy"]["networks"] = list(compose["networks"])
    for n in (1, 2, 3):
        service = compose["services"][f"store{n}"]
        service["environment"] = {"PEERS": ",".join(f"http://toxiproxy:900{peer}" for peer in (1, 2, 3) if peer != n)}
        service["networks"] = {f"net{n}": {"aliases": ["any-store"]}}
    Path("docker-compose.yml").write_text(yaml.safe_dump(compose))


def run_with(*faults):
    Path("store.yaml").write_text(DESCRIPTION)
    (result,) = rashomon.run({"systems": "store.yaml", "duration_seconds": 6, "faults": {"links": list(faults)}}).runs
    return result


@pytest.mark.long
@pytest.mark.timeout(600)
def test_three_commands_find_the_bug_and_the_fix_passes(store):
    run_compose(store / "docker-compose.yml", "rashomon-test-store", ["up", "--detach"], {}, 300)
    try:
        assert "rashomon up NAME.yaml" in command("status")[1]
        code, output = command("init", "docker-compose.yml", "--name", "store", "--examples", "examples.txt")
        assert code == 0, output
        code, output = command("run", "break-store.yaml")
        assert (code, "Stale read" in output, "3 replicas, docker" in output) == (1, True, True), output
        source = Path("store.py").read_text()
        assert BUG in source
        Path("store.py").write_text(source.replace(BUG, "raise"))
        code, output = command("run", "break-store.yaml", "--cluster", "docker")
        assert (code, "Linearizable" in output) == (0, True), output
    finally:
        run_compose(
            store / "docker-compose.yml", "rashomon-test-store", ["down", "--volumes", "--rmi", "local"], {}, 120
        )


def test_faults_reach_the_links_of_a_proxy_that_all_callers_share(store):
    use_one_proxy_for_each_replica()
    latency = {"latency": {"target": "n2", "at_seconds": [0.5], "for_seconds": 1}}
    result = run_with(latency, {"partition": {"target": "n1", "at_seconds": [2], "for_seconds": 3.5}})
    assert (result.verdict, result.cluster) == ("violation", "docker")
    assert [(fault.proof, fault.healing) for fault in result.injections] == [("verified", "verified")] * 2
    assert set(result.injections[1].packets) == {"n1->n2", "n1->n3", "n2->n1", "n3->n1"}


@pytest.mark.long
def test_a_proxy_that_leads_to_several_replicas_makes_the_run_unknown(store):
    use_one_proxy_for_each_replica(upstream="any-store:8000")
    Path("store.yaml").write_text(DESCRIPTION)
    campaign = {
        "systems": "store.yaml",
        "duration_seconds": 4,
        "faults": "partition",
        "checks": {"checkers": ["faults"]},
    }
    (result,) = rashomon.run(campaign).runs
    assert result.verdict == "unknown"
    assert "of the service toxiproxy leads to n1, n2 and n3" in result.reason
