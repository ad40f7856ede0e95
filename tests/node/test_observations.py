"""Observations are described in words: the name of an invariant is fixed, and no description has JSON in it."""

from __future__ import annotations

import re
from collections.abc import Iterable

import pytest
from inline_snapshot import snapshot

from rashomon.harness.invariants.observations import InvariantChecker
from rashomon.harness.workloads import WORKLOADS
from rashomon.node.describe import _FORMATS, describe_value
from rashomon.node.observations import Excludes, IsMember, Observation, is_state_compared
from rashomon.node.protocols import PROTOCOLS
from rashomon.simulation.selftest.cases import promised_cases
from rashomon.simulation.simulator import world
from rashomon.simulation.simulator.run import simulate

JSON = re.compile(r"[\[\]{}\"]|null")
CAS = re.compile(r"cas \S+ \[\d+, \d+\]")
"""An operation in words, which has brackets."""


class Recorder(InvariantChecker):
    """Records all observations."""

    recorded: list[Observation]

    def observe(self, time_ns: int, replica: str, observations: Iterable[Observation]) -> None:
        observations = list(observations)
        self.recorded.extend(observations)
        super().observe(time_ns, replica, observations)


def observations_of(protocol: str, monkeypatch: pytest.MonkeyPatch) -> list[Observation]:
    """Return all observations of the replicas in short runs without faults."""
    Recorder.recorded = []
    monkeypatch.setattr(world, "InvariantChecker", Recorder)
    for case in promised_cases(protocol):
        simulation = case.simulation.model_copy(update={"liveness_seconds": 0.0})
        options = dict(case.workload.options)
        if "odd_values" in WORKLOADS[case.workload.name].Options.model_fields:
            options["odd_values"] = 0  # they are described as JSON
        changes = {
            "workload": {"name": case.workload.name, "options": options},
            "nemesis": {"name": "none", "streams": []},
            "duration_seconds": 1.5,
            "replicas": 3,
            "minimum_operations": 0,
        }
        run = case.model_validate({**case.model_dump(), **changes, "simulation": simulation, "explore": None})
        simulate(run, statuses=False)
    return [observation for observation in Recorder.recorded if not isinstance(observation, IsMember | Excludes)]


@pytest.mark.long
@pytest.mark.parametrize("protocol", sorted({case.system.name for case in promised_cases()} - {"quorum"}))
def test_observations_are_described_in_words(protocol: str, monkeypatch: pytest.MonkeyPatch) -> None:
    observations = observations_of(protocol, monkeypatch)
    assert len(observations) > 10
    for observation in observations:
        assert not re.search(r"\d", observation.invariant), observation
        value = getattr(observation, "value", None)
        if value is not None:
            description = _FORMATS[getattr(observation, "format", "")](value)
            assert not JSON.search(CAS.sub("", description)), (observation, description)
        for where in ("place", "token"):
            assert not JSON.search(str(getattr(observation, where, ""))), observation


def test_every_protocol_has_a_promised_case() -> None:
    assert {case.system.name for case in promised_cases()} == set(PROTOCOLS)


@pytest.mark.parametrize(
    ("format", "value", "words"),
    [
        ("ballot", (3, 1), "ballot 3.1"),
        ("term", 4, "term 4"),
        ("entry", [2, ["p3", 7, {"f": "write", "key": "k0", "value": 17}]], "p3's write k0 17 (term 2)"),
        ("entry", [2, None], "a no-op (term 2)"),
        ("view-rank", (3, 1), "view 3 of n1"),
        ("view-rank", (0, 0), snapshot("view 0 of nobody")),
        ("effect", ["k0", 17], "k0: 17"),
        ("effect", ["k0", None], "k0: no value"),
        ("effect", None, "no change"),
        ("state-digest", "abc", snapshot("a state with digest abc")),
        ("state-digest", ["abc", 17], snapshot("a machine with digest abc and a client table with digest 00000011")),
        ("entry", "of another form", snapshot("of another form")),
    ],
)
def test_values_are_formatted_as_words(format: str, value: object, words: str) -> None:
    assert describe_value(value, format) == words


def test_states_are_compared_at_every_step_at_first_and_periodically_later() -> None:
    assert [number for number in range(40) if is_state_compared(number)] == [*range(17), 24, 32]
