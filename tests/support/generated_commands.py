"""Runs the defects of `generated_stores.py` through every command that tests a user's system.

Each entry point sets up a store in the form that its command needs, with the defect in only one workload, option value
or isolation level wherever the command tries several. The defects last forever, so that their harm is certain.
"""

from __future__ import annotations

import os
import random
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

import yaml

from rashomon.node.protocol import Outcome, Protocol, ProtocolOptions
from tests.support import portable_store
from tests.support.generated_stores import REFUSALS, generate_defect

CORRECT = "correct"
_LOSES_WRITES = "loses/changes/register"
_PROTOCOL = f"{__name__}:PortableProtocol"
_SMALL = {
    "replicas": 1,
    "faults": "none",
    "duration_seconds": 1.5,
    "recovery_seconds": 1,
    "minimum_operations": 10,
    "clients": {"concurrency": 3, "rate_per_second": 40, "timeout_seconds": 0.5},
}
_NETWORK = {"liveness_seconds": 0, "delay_ms": 1}  # a search leaves a stated network as it is
_SIMULATED = {**_SMALL, "cluster": "simulated", "duration_seconds": 4, "simulation": _NETWORK}
_OPERATIONS = {
    "read": {"request": "GET /read/{key}", "result": ""},
    "write": {"request": "POST /write/{key}", "body": "{value}"},
    "cas": {"request": "POST /cas/{key}", "body": ["{old}", "{new}"], "results": {200: True, 412: False}},
    "enqueue": {"request": "POST /enqueue/{key}", "body": "{value}"},
    "dequeue": {"request": "POST /dequeue/{key}", "result": ""},
}


class PortableProtocol(Protocol):
    name = "portable-store"
    promises = "nothing in particular"
    consistency = "linearizable"
    recognizes_repetitions = False

    class Options(ProtocolOptions):
        defect: str = CORRECT

    def recover(self, records):
        self.store = portable_store.Store(self.options.defect)

    def on_request(self, request):
        f, key, value = (request.operation[name] for name in ("f", "key", "value"))
        result = self.store.execute(f, key, value)
        if result is portable_store.REFUSED:
            self.io.reply(request, Outcome.fail("the store refuses"))
        elif result is not portable_store.SILENT:
            self.io.reply(request, Outcome.ok(None if f in ("write", "enqueue") else result))

    def on_message(self, sender, message):
        pass

    def on_timer(self, name):
        pass

    def status(self):
        return {"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, "digest": ""}


@dataclass
class Scene:
    """A generated defect, and the directory in which commands are run against it."""

    seed: int
    directory: Path
    is_harmful: bool | None = None
    """Whether the defect that `defect` returned last harms clients."""
    output: str = ""

    def defect(self, data):
        defect = generate_defect(self.seed, "register")
        misbehavior = "loses" if defect.misbehavior == "stops replicating" else defect.misbehavior
        functions = defect.functions if defect.functions in ("changes", "observations") else "all"
        spared = "changes" if misbehavior == "returns nothing" else "observations"
        is_idempotent = misbehavior == "duplicates" and data != "queue"
        self.is_harmful = misbehavior in REFUSALS or not (functions == spared or is_idempotent)
        return f"{misbehavior}/{functions}/{data}"

    def choose(self, *choices):
        return random.Random(self.seed).choice(choices)

    def write(self, name, content):
        (self.directory / name).write_text(yaml.safe_dump(content))
        return name

    def campaign(self, base, **keys):
        return self.write("test.yaml", {**base, **keys})

    def description(self, defect, flow=None):
        run = f'exec $PYTHON -IS {portable_store.__file__} http "$defect"'
        http = {"port": 8000, "not_done": [503], **({"flows": {"jobs": flow}} if flow else {"operations": _OPERATIONS})}
        return self.write("store.yaml", {"run": run, "options": {"defect": defect}, "http": http})

    def node(self, defect):
        path = self.directory / "node"
        path.write_text(f"#!/bin/sh\nexec {sys.executable} -IS {portable_store.__file__} maelstrom '{defect}'\n")
        path.chmod(0o755)
        return "./node"

    def python(self, *words):
        """Run a module, and return its exit code. The summaries and JUnit files of earlier commands are removed."""
        for file in (*self.directory.rglob("junit.xml"), *self.directory.rglob("summary.md")):
            file.unlink()
        environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[2]), "TMPDIR": str(self.directory)}
        command = [sys.executable, "-m", *map(str, words)]
        done = subprocess.run(command, cwd=self.directory, env=environment, capture_output=True, text=True, timeout=280)
        self.output += f"$ {' '.join(command[2:])}\n{done.stdout}{done.stderr}"
        return done.returncode

    def rashomon(self, *words):
        return self.python("rashomon", *words)

    def protocol_campaign(self):
        system = {_PROTOCOL: {"defect": self.defect(self.choose("register", "queue"))}}
        return self.campaign(_SIMULATED, systems=[system], workloads=["register", "queue"])

    def options_campaign(self, base, system):
        values = [CORRECT, self.defect("register")]
        return self.campaign(base, systems=system, workloads="register", explore={"options": {"defect": values}})

    def seed_that_tries_both_values(self, campaign, runs, *flags):
        """Return a seed from which the search tries both the defect and the correct store."""
        for seed in range(self.seed, self.seed + 100 * runs, runs):
            start = len(self.output)
            for number in range(runs if flags else 1):  # a simulated search prints only its first run
                self.rashomon("explore", campaign, "--dry-run", "--seed", seed + number, "--runs", runs, *flags)
            planned, self.output = self.output[start:], self.output[:start]
            if f"defect: {CORRECT}" in planned and self.defect("register") in planned:
                return seed
        raise AssertionError("no seed tries both values")


def run(scene):
    return scene.rashomon("run", scene.protocol_campaign())


def pytest_plugin(scene):
    marker = f"@pytest.mark.campaign({scene.protocol_campaign()!r})"
    (scene.directory / "test_it.py").write_text(
        f"import pytest\n{marker}\ndef test_it(rashomon_case):\n    rashomon_case.run().assert_as_expected()\n"
    )
    return scene.python("pytest", "-q", "--rashomon-no-skip", "test_it.py")


def explore_simulated_workloads(scene):
    return scene.rashomon("explore", scene.protocol_campaign(), "--runs", 4, "--jobs", 1)


def explore_simulated_options(scene):
    return scene.rashomon("explore", scene.options_campaign(_SIMULATED, _PROTOCOL), "--runs", 16, "--jobs", 1)


def explore_servers_options(scene):
    campaign, flags = scene.options_campaign(_SMALL, scene.description(CORRECT)), ("--cluster", "simulated")
    seed = scene.seed_that_tries_both_values(campaign, 2, *flags)
    return scene.rashomon("explore", campaign, "--seed", seed, "--runs", 2, "--jobs", 1, *flags)


def explore_real_workloads(scene):
    campaign = scene.campaign(_SMALL, systems=scene.description(scene.defect("queue")))
    return scene.rashomon("explore", campaign, "--runs", 2)


def explore_real_options(scene):
    campaign = scene.options_campaign(_SMALL, scene.description(CORRECT))
    return scene.rashomon("explore", campaign, "--seed", scene.seed_that_tries_both_values(campaign, 2), "--runs", 2)


def explore_flows(scene):
    """The defect makes the action fail or the observer blind. A flow cannot see wrong values that are also wrong serially."""
    defect = scene.defect("register")
    scene.is_harmful = scene.is_harmful and not defect.startswith("invents")
    flow = {
        "actions": {"write": {"request": "POST /write/{unique}", "body": 1}},
        "observe": {"value": {"request": "GET /read/{unique}"}},
    }
    campaign = {"replicas": 1, "faults": "none", "clients": {"timeout_seconds": 1}}
    return scene.rashomon("explore", scene.campaign(campaign, systems=scene.description(defect, flow)), "--runs", 1)


def _maelstrom(scene, defect, *flags):
    flags = ("--node-count", 1, "--concurrency", 2, "--time-limit", 5, "--rate", 20, "--seed", scene.seed, *flags)
    return scene.rashomon(
        "maelstrom", "test", "-w", "lin-kv", "--bin", scene.node(defect), "--clock", "virtual", *flags
    )


def maelstrom(scene):
    return _maelstrom(scene, scene.defect("register"), "--shrink-seconds", 0)


def shrink(scene):
    """A run is shrunk if and only if it has a violation. The exit code is that of a replay of the result."""
    system = {_PROTOCOL: {"defect": scene.defect("register")}}
    code = scene.rashomon("run", scene.campaign(_SIMULATED, systems=[system]))
    assert scene.rashomon("shrink", "results/latest", "--time-limit", 200) == (0 if code == 1 else 3), scene.output
    assert scene.rashomon("replay", "results/latest") == code, scene.output
    return code


def replay_changed_program(scene):
    assert _maelstrom(scene, _LOSES_WRITES, "--shrink-seconds", 200) == 1, scene.output
    assert (scene.directory / "results/latest/story.txt").exists(), scene.output
    scene.node(scene.defect("register"))
    return scene.rashomon("replay", "results/latest")


def replay_changed_server(scene):
    keys = {"workloads": "register", "cluster": "simulated", "duration_seconds": 0.5}
    assert scene.rashomon("run", scene.campaign(_SMALL, systems=scene.description(_LOSES_WRITES), **keys)) == 1
    assert scene.rashomon("shrink", "results/latest", "--time-limit", 200) == 0, scene.output
    description = scene.directory / "store.yaml"
    description.write_text(description.read_text().replace("$defect", scene.defect("register")))
    return scene.rashomon("replay", "results/latest")


def isolation(scene):
    options = {"isolation": "serializable", "defect": scene.defect(scene.choose("read committed", "repeatable read"))}
    description = {"run": "exec sleep 600", "client": f"{portable_store.__file__}:Database", "options": options}
    return scene.rashomon("isolation", scene.write("store.yaml", description), "--results", "results")


CHEAP = (run, explore_simulated_workloads, explore_simulated_options, maelstrom, shrink)
ENTRY_POINTS = (
    *CHEAP,
    pytest_plugin,
    replay_changed_program,
    isolation,
    explore_servers_options,
    explore_real_workloads,
    explore_real_options,
    replay_changed_server,
    explore_flows,
)
"""The name of each function begins with the command that it tests."""


def entry_point_of(seed):
    """The entry points take turns, and those that start no servers get more of them."""
    turns = (*ENTRY_POINTS, *(*CHEAP, replay_changed_program) * 3)
    return turns[seed % len(turns)]
