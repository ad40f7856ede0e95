"""The tutorial's store in containers, whose replicas reach each other through the project's own Toxiproxy."""

from __future__ import annotations

import json
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import replace
from functools import cache
from pathlib import Path

import pytest
import yaml

import rashomon
from docs.tools.examples import activated_environment, execute, steps_of
from rashomon.harness.clusters.hosts.docker.compose import compose_command, run_compose
from tests.support.manual import DOCS
from tests.support.ports import free_port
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
PROJECT = "rashomon-test-store"


@cache
def port_instead_of(published):
    return free_port()


def with_free_ports(text):
    """Replace the ports 8001 to 8003, which the example publishes."""
    return re.sub(r"(?<=:)800[123]\b", lambda port: str(port_instead_of(port[0])), text)


@pytest.fixture
def store(tmp_path, monkeypatch):
    require_networks()
    directory = shutil.copytree(DOCS / "tutorial" / "store", tmp_path / "store")
    monkeypatch.chdir(directory)
    for file in (directory / "docker-compose.yml", directory / "examples.txt"):
        file.write_text(with_free_ports(file.read_text()))
    return directory


def command(*arguments):
    done = subprocess.run([sys.executable, "-m", "rashomon", *arguments], capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def chapter(name):
    """Return the steps of a chapter of the tutorial, for this machine's Compose."""
    compose = shlex.join([*compose_command(), "--project-name", PROJECT])
    page = with_free_ports((DOCS / "tutorial" / f"{name}.md").read_text("utf-8"))
    return steps_of(page.replace("docker compose ", f"{compose} "))


def paste(steps):
    """Run steps, and compare their output with the page. Return the last result of each command, by its first two words."""
    results = execute(steps, Path.cwd(), {**activated_environment(), "no_proxy": "localhost"})
    problems = [result.problem for result in results if result.problem]
    assert not problems, "\n\n".join(problems)
    return {" ".join(result.step.commands.split()[:2]): result for result in results}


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
@pytest.mark.timeout(1200)
def test_the_tutorial_finds_the_bug_and_the_fix_passes(store):
    up, *by_hand = chapter("start-the-cluster")
    try:
        paste([up])
        assert "rashomon up NAME.yaml" in command("status")[1]
        assert paste(by_hand)["rashomon init"].exit_code == 0
    finally:
        command("down", "--cluster", "docker")
        run_compose(store / "docker-compose.yml", PROJECT, ["down", "--volumes", "--rmi", "local"], {}, 120)
    assert paste(chapter("run-a-campaign"))["rashomon run"].exit_code == 1
    fix = [
        replace(step, commands=step.commands.replace("rashomon run", "rashomon run --cluster docker"))
        for step in chapter("fix-the-bug")
    ]
    assert paste(fix)["rashomon run"].exit_code == 0


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_the_search_of_the_tutorial_finds_a_second_bug_and_its_regression_test_passes(store):
    earlier_steps = chapter("start-the-cluster") + chapter("fix-the-bug")
    paste([step for step in earlier_steps if step.commands.startswith(("rashomon init", "sed"))])
    result_by_command = paste(chapter("search-and-ci"))
    assert result_by_command["rashomon explore"].exit_code == 1
    assert result_by_command["rashomon run"].exit_code == 0


@pytest.mark.timeout(600)
def test_init_describes_the_store_and_a_search_finds_its_stale_read(store):
    paste([step for step in chapter("start-the-cluster") if step.commands.startswith("rashomon init")])
    code, output = command("explore", "store.yaml", "--runs", "1")
    assert code == 1 and "stale read" in output.lower(), output


@pytest.mark.long
@pytest.mark.timeout(1800)
def test_the_workflow_of_the_manual_passes_a_pull_request_and_finds_the_second_bug_at_night(store):
    steps = chapter("start-the-cluster") + chapter("fix-the-bug") + chapter("search-and-ci")[:1]
    paste([step for step in steps if step.commands.startswith(("rashomon init", "sed"))])
    (workflow,) = re.findall(r"(?s)```yaml\n(name: Fault.*?)```", (DOCS / "how-to/use-in-ci.md").read_text("utf-8"))
    command_by_name = {
        step.get("name"): step.get("run") for step in yaml.safe_load(workflow)["jobs"]["rashomon"]["steps"]
    }

    def run(commands):
        return subprocess.run(["bash", "-ec", commands], env=activated_environment(), check=False).returncode

    for name in ("Show what works here", "Build the system", "Run the campaign", "Run the tests"):
        assert run(command_by_name[name]) == 0, name
    assert run(f"{command_by_name['Explore']} --runs 3") == 1
    (finding,) = Path().glob("results/*/*-explore/finding-1.yaml")
    assert "power loss" in yaml.safe_load(finding.read_text())["symptoms"][0]["faults"]


@pytest.mark.long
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
