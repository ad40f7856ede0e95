"""Every option of every fault has an effect, is rejected, or gets a warning: on each kind of cluster, and next to each other
option. The cases are generated from the faults' option models, so they include a new option.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from dataclasses import replace
from functools import cache
from itertools import combinations
from pathlib import Path
from typing import Any, Literal, get_args, get_origin

import pytest

from rashomon.checking.history.events import NEMESIS
from rashomon.common.errors import BadInput
from rashomon.common.fault_catalog import FAULTS, fault_traits, ignored_options, make_fault, with_implied_options
from rashomon.faults.fault import RunContext
from rashomon.faults.parallel import sequentially
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.campaign.validate import fault_context
from rashomon.harness.clusters.capabilities import assuming_namespaces
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.by_name import make_system
from rashomon.node.registry import UnknownName
from rashomon.simulation.simulator.run import simulate
from tests.support.recording_cluster import RecordingCluster

pytestmark = pytest.mark.long

Options = dict[str, Any]

SEEDS = range(6)
SAMPLES: dict[str, list[Any]] = {
    "target": ["n2", "n3", "all", "db"],
    "from": ["n1", "n3", "client"],
    "to": ["n2", "n3"],
    "upgrade to": [{"version": "2"}, {"version": "3"}],
    "join target": ["n6", "n7"],
    "sides": [[["n1"]], [["n2", "n3"]]],
    "share": [0.5, 1.0],
    "stop_seconds": [1, 2],
    "offset_seconds": [0.3, -0.3],
    "bytes": [1, 2],
    "file": ["a", "b"],
    "inject": ["a", "b"],
    "verify": ["a", "b"],
    "heal": ["a", "b"],
}
"""Different values of the options whose type suggests none, by `OPTION` or by `FAULT OPTION`."""
SELECTING_OPTIONS = ("target", "from", "to", "links", "shape", "sides")
"""The options that a fault resolves to replicas and links, so that no cluster sees them."""
REQUIRED: dict[str, Options] = {"upgrade": {"to": {"version": "2"}}, "script": {"inject": "a", "verify": "a"}}

_HTTP = {
    "port": 80,
    "operations": {"read": {"request": "GET /{key}", "result": ""}, "write": {"request": "PUT /{key}/{value}"}},
}
_FILES = {
    "run.yaml": {"run": "server", "options": {"version": "1"}, "http": _HTTP},
    "compose.yaml": {"compose": "services.yml", "replicas": ["api"], "options": {"version": "1"}, "http": _HTTP},
    "services.yml": {"services": {"api": {"image": "api", "scale": 5}, "db": {"image": "db"}}},
    "addresses.yaml": {"addresses": list("abcde"), "http": _HTTP},
}
_SPARES = {"replicas": {"server": 5, "spare": 2}}
CLUSTERS: dict[str, Options] = {
    "simulated": {"systems": "raft", "cluster": "simulated", **_SPARES},
    "simulated, fixed members": {"systems": "primary-backup", "cluster": "simulated"},
    "programs": {
        "systems": {"maelstrom": {"bin": "true", "clock": "virtual"}},
        "names": [f"n{n}" for n in range(1, 6)],
    },
    "servers in virtual time": {"systems": "run.yaml", "cluster": "simulated"},
    "local with namespaces": {"systems": "raft", **_SPARES},
    "local with proxies": {"systems": "raft"},
    "servers": {"systems": "run.yaml"},
    "containers": {"systems": "raft", "cluster": "docker"},
    "compose": {"systems": "compose.yaml"},
    "attached": {"systems": "addresses.yaml"},
}


def values_of(fault: str, option: str) -> list[Any]:
    """Return values of an option, no two of which mean the same."""
    field = FAULTS[fault].Options.model_fields[option]
    if samples := SAMPLES.get(f"{fault} {option}", SAMPLES.get(option)):
        return samples
    for kind in (field.annotation, *get_args(field.annotation)):
        if get_origin(kind) is Literal:
            return list(get_args(kind))
    if field.annotation is bool:
        return [False, True]
    assert field.annotation in (int, float), f"add values for the option {option} of {fault} to SAMPLES"
    return [field.default, field.default * 3 // 2 + 1 if field.default < 1000 else field.default * 2]


def comparisons(fault: str, bases: list[Options] | None = None) -> Iterator[tuple[Options, str, Any, Any]]:
    """Yield other options, an option, and two of its values. By default, each value of each other option is a base."""
    options = list(FAULTS[fault].Options.model_fields)
    if bases is None:
        bases = [{}, *({other: value} for other in options for value in values_of(fault, other))]
    for base in bases:
        for option in (option for option in options if option not in base):
            for first, second in combinations(values_of(fault, option), 2):
                yield {**REQUIRED.get(fault, {}), **base}, option, first, second


class FaultsOnCluster:
    """Tells whether a kind of cluster silently accepts a fault's options, and what the fault then does."""

    def __init__(self, case: RunSpec, run: RunContext, fault: str) -> None:
        self._case = case
        self._run = run
        self._fault = fault
        self._system = make_system(case.system.name, case.system.options)
        self._effects = cache(self._inject)

    def is_silently_accepted(self, options: Options, option: str) -> bool:
        name = self._fault
        try:
            fault = make_fault(name, with_implied_options(name, options))
            is_reported = option in ignored_options(name, options, self._run)
        except UnknownName:
            return False
        problem = self._system.problem_of_fault(self._case, name, fault_traits(name), options)
        return not (is_reported or problem or fault.unsupported_reason(self._run))

    def act_alike(self, first: Options, second: Options) -> bool:
        texts = [json.dumps(options, sort_keys=True) for options in (first, second)]
        return all(self._effects(texts[0], seed) == self._effects(texts[1], seed) for seed in SEEDS)

    def _inject(self, options: str, seed: int) -> list[object]:
        fault = make_fault(self._fault, with_implied_options(self._fault, json.loads(options)))
        with sequentially():
            return RecordingCluster(self._run).effects_of(fault, seed)


@pytest.mark.parametrize("cluster", CLUSTERS)
def test_no_option_is_silently_ignored(cluster: str, tmp_path: Path) -> None:
    for name, content in _FILES.items():
        (tmp_path / name).write_text(json.dumps(content))
    with assuming_namespaces():
        (case,) = parse_campaign(CLUSTERS[cluster], tmp_path / "test.yaml")
        run = fault_context(case, make_system(case.system.name, case.system.options))
    run = replace(run, why_no_clock_shifts=lambda: None, why_no_disk_errors=lambda: None)
    run = replace(run, hits_packets=run.hits_packets and "proxies" not in cluster)
    ignored = []
    compared = 0
    for fault in FAULTS.paths:
        faults = FaultsOnCluster(case, run, fault)
        for base, option, *values in comparisons(fault):
            variants = [{**base, option: value} for value in values]
            if all(faults.is_silently_accepted(variant, option) for variant in variants):
                compared += 1
                if faults.act_alike(*variants):
                    ignored.append(f"{fault} {base}: {option} {values}")
    assert not ignored, "give these options an effect, reject them, or return them from `ignored_options`"
    assert compared > 10


def simulated_effects(fault: str, options: Options, caplog: pytest.LogCaptureFixture) -> object:
    """Return what the clients of a simulated run saw, or None if the campaign is rejected or gets a warning."""
    schedule = {"at_seconds": [0.5], "for_seconds": 0.5}
    campaign = {
        "systems": "raft",
        "cluster": "simulated",
        "replicas": 3,
        "duration_seconds": 1.2,
        "faults": {fault: options | schedule},
    }
    campaign |= {"clients": {"concurrency": 5, "mode": "pinned"}, "simulation": {"liveness_seconds": 0}}
    caplog.clear()
    try:
        (case,) = parse_campaign(campaign, Path("test.yaml"))
    except BadInput:
        return None
    if caplog.records:
        return None
    result = simulate(case.model_copy(update={"patient_final_reads": False}))
    return [event for event in result.events if event["process"] != NEMESIS], result.coverage


@pytest.mark.parametrize("fault", FAULTS.paths)
def test_the_simulator_ignores_no_option_that_a_fault_passes_on(fault: str, caplog: pytest.LogCaptureFixture) -> None:
    effects = cache(lambda options: simulated_effects(fault, json.loads(options), caplog))
    ignored = []
    for base, option, *values in comparisons(fault, [{}]):
        if option in SELECTING_OPTIONS:
            continue
        first, second = (effects(json.dumps({**base, option: value})) for value in values)
        if first is not None and first == second:
            ignored.append(f"{option} {values}")
    assert not ignored, "the simulator must use these options, or `ignored_options` must return them"
