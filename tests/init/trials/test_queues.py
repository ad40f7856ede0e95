"""`rashomon init --examples` learns a queue, and runs tell a durable broker from one that loses its messages."""

from __future__ import annotations

import shlex
import sys
import threading
from contextlib import chdir

import pytest
import yaml
from click.testing import CliRunner

from rashomon.cli.main import main
from rashomon.init.trials import requests_search
from tests.support import small_broker
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = pytest.mark.slow

LINES = "enqueue: curl localhost:8000/put/{key} -d {value}\ndequeue: curl localhost:8000/get/{key}\n"


@pytest.fixture
def init(tmp_path, monkeypatch):
    """Run `init` on a broker in this process. Returns the output, and the broker's queues."""
    monkeypatch.setattr(requests_search, "SEARCH_SECONDS", 5.0)

    def init(examples):
        (tmp_path / "examples.txt").write_text(examples)
        with small_broker.Broker(("127.0.0.1", 0), True) as broker, chdir(tmp_path):
            threading.Thread(target=broker.serve_forever, args=(0.01,)).start()
            options = ["--addresses", f"127.0.0.1:{broker.server_port}", "--examples", "examples.txt"]
            result = CliRunner().invoke(main, ["init", "--name", "broker", *options], input="y\n")
            broker.shutdown()
        return " ".join(result.output.split()), broker.queues

    return init


@pytest.mark.long
@pytest.mark.parametrize("examples", [LINES, "curl localhost:8000/put/foo -d bar\ncurl localhost:8000/get/foo\n"])
def test_a_read_that_removes_its_value_is_learned_as_a_dequeue(init, tmp_path, monkeypatch, examples):
    monkeypatch.setattr("rashomon.init.trials.queues.REDELIVERY_SECONDS", 0.1)
    output, _ = init(examples)
    assert "empty queue" in output
    description = yaml.safe_load((tmp_path / "broker.yaml").read_text())
    assert description["delivery"] == "at-least-once"
    assert list(description["http"]["operations"]) == ["enqueue", "dequeue"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("examples", "advice"),
    [
        (LINES.replace("enqueue", "write").replace("dequeue", "read"), "label the lines `enqueue:` and `dequeue:`"),
        (LINES.replace("get", "peek"), "must also acknowledge or remove"),
        (LINES.replace("get", "receive"), "separate acknowledgment cannot be learned"),
        (LINES.replace("get", "all"), "must take a single value"),
    ],
)
def test_a_line_that_does_not_fit_its_label_is_rejected(init, tmp_path, examples, advice):
    assert advice in init(examples)[0]
    assert not (tmp_path / "broker.yaml").exists()


def test_an_existing_queue_of_a_running_cluster_is_left_alone(init):
    output, queues = init(LINES.replace("{key}", "jobs"))
    assert "would use an existing queue" in output
    assert not queues


@pytest.mark.long
@pytest.mark.parametrize("name", ["{key}", "jobs"])
def test_a_crash_loses_elements_only_without_a_file(tmp_path, name):
    require_networks()
    trial = Trial(tmp_path)
    trial.place = tmp_path
    (tmp_path / "examples.txt").write_text(LINES.replace("{key}", name))
    script = f"exec {shlex.join([sys.executable, small_broker.__file__])} $ME"
    code, output = trial.run("init", "--name", "broker", "--run", script, "--examples", "examples.txt")
    assert code == 0, output
    with (tmp_path / "broker.yaml").open("a") as description:
        description.write("options: {storage: file}\n")

    def run(storage):
        campaign = {
            "systems": [{"broker.yaml": {"storage": storage}}],
            "duration_seconds": 5,
            "recovery_seconds": 15,
            "clients": {"rate_per_second": 100},
            "faults": [{"kill": {"target": "all", "at_seconds": [3], "for_seconds": 0.5}}],
        }
        (tmp_path / "crash.yaml").write_text(yaml.safe_dump(campaign))
        return trial.run("run", "crash.yaml", "--results", str(trial.results))

    code, output = run("file")
    assert code == 0, output
    tests = trial.outcome()["guarantees"]["tests"]
    assert any(test["elements"] for test in tests if test["guarantee"] == "elements arrive once")
    code, output = run("memory")
    assert (code, "lost element" in output) == (1, True), output


@pytest.mark.long
@pytest.mark.parametrize(("when_full", "exit_code"), [("waits", 0), ("sticks", 1)])
def test_a_full_queue_is_a_finding_only_if_it_still_refuses_after_the_drain(tmp_path, when_full, exit_code):
    require_networks()
    trial = Trial(tmp_path)
    trial.place = tmp_path
    (tmp_path / "examples.txt").write_text(LINES.replace("{key}", "jobs"))
    script = f"exec {shlex.join([sys.executable, small_broker.__file__])} $ME"
    code, output = trial.run("init", "--name", "broker", "--run", script, "--examples", "examples.txt")
    assert code == 0, output
    with (tmp_path / "broker.yaml").open("a") as description:
        description.write(f"options: {{capacity: 150, when_full: {when_full}}}\n")
    campaign = {
        "systems": "broker.yaml",
        "replicas": 1,
        "duration_seconds": 4,
        "recovery_seconds": 3,
        "workloads": {"queue": {"dequeue": 0}},
        "clients": {"rate_per_second": 100},
    }
    (tmp_path / "full.yaml").write_text(yaml.safe_dump(campaign))
    code, output = trial.run("run", "full.yaml", "--results", str(trial.results))
    assert (code, "no progress" in output.lower()) == (exit_code, when_full == "sticks"), output
