"""Places, the nearest copy and `rashomon cost`: virtual milliseconds are those of a calculation."""

from __future__ import annotations

import functools
from pathlib import Path
from statistics import median
from typing import Any
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.checking.history.operations import pair_events
from rashomon.cli.cost import Figures, measure
from rashomon.cli.main import main
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.spec.run import RunSpec, SimulationSpec
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.protocols.paxos import Paxos
from rashomon.simulation.explore.simulate_and_check import check_run
from rashomon.simulation.simulator.run import SimulationResult, simulate
from rashomon.studies.cost import (
    FUNCTIONS,
    MeasuredLatency,
    Variant,
    measure_cost,
    measure_latency,
    variants_of,
)
from tests.support import ROOT
from tests.support.snapshots import message_contains, wording

# ---- places


def test_the_distance_of_two_replicas_is_that_of_their_places() -> None:
    places = {"a": ["n1", "n2"], "b": ["n3"], "c": ["n4"]}
    network = SimulationSpec(places=places, between_places_ms={"a-b": 10, "c-a": 20, "b-c": 30})
    assert [network.distance_ms("n1", other) for other in ("client", "n2", "n3", "n4")] == [0, 0, 10, 20]
    assert network.distance_ms("n4", "n3") == 30
    assert SimulationSpec(places=places, between_places_ms=7).distance_ms("n3", "n4") == 7
    assert "places" not in SimulationSpec().model_dump()


@pytest.mark.parametrize(
    ("simulation", "sentence"),
    [
        ("{places: {a: [n1], b: [n2]}}", snapshot("n3 is named 0 times")),
        ("{places: {a: [n1, n2], b: [n2, n3]}}", snapshot("n2 is named 2 times")),
        ("{between_places_ms: 10}", snapshot("`between_places_ms` needs `places`")),
        ("{places: {a: [n1], b: [n2, n3]}, between_places_ms: -1}", "between_places_ms"),
        (
            "{places: {rome: [n1], oslo: [n2, n3]}, between_places_ms: {rome-olso: 5}}",
            snapshot("did you mean 'rome-oslo'"),
        ),
        (
            "{places: {a: [n1], b: [n2], c: [n3]}, between_places_ms: {a-b: 5, c-a: 5}}",
            snapshot("delay of b-c exactly once"),
        ),
        (
            "{places: {a: [n1], b: [n2, n3]}, between_places_ms: {a-b: 5, b-a: 6}}",
            snapshot("delay of a-b exactly once"),
        ),
    ],
)
def test_places_that_leave_a_delay_undefined_are_rejected(tmp_path: Path, simulation: str, sentence: str) -> None:
    file = tmp_path / "far.yaml"
    file.write_text(f"systems: raft\nreplicas: 3\ncluster: simulated\nsimulation: {simulation}\n")
    with pytest.raises(BadInput, check=message_contains(sentence)):
        load_campaign(file)


# ---- the nearest copy


@functools.cache
def nearest_copy(balancer: str, faults: str = "none") -> tuple[RunSpec, SimulationResult]:
    cases = load_campaign(ROOT / "campaigns" / "nearest-copy.yaml")
    (spec,) = [case for case in cases if (case.system.options["balancer"], case.nemesis.name) == (balancer, faults)]
    return spec, simulate(spec, statuses=False)


@pytest.mark.long
@pytest.mark.parametrize(
    ("balancer", "faults", "one_way_ms"),
    [("none", "none", 40), ("hardware", "none", 12), ("nearest", "none", 0), ("nearest", "nearest-dies", 12)],
)
def test_a_read_takes_a_round_trip_to_its_copy(balancer: str, faults: str, one_way_ms: int) -> None:
    operations = pair_events(nearest_copy(balancer, faults)[1].events).operations
    reads = [operation for operation in operations if operation.f == "read" and 3e9 < operation.call_ns < 7e9]
    took_ms = sorted((read.return_ns - read.call_ns) / 1e6 for read in reads if read.return_ns)
    assert len(took_ms) == len(reads) > 100
    assert 2 * one_way_ms < median(took_ms) < 2 * one_way_ms + 4
    assert (took_ms[-1] > 2 * 85) == (balancer == "hardware"), "only the hardware balancer sends reads to Tokyo"


@pytest.mark.long
def test_the_nearest_copy_is_stale_within_its_bound_and_the_origin_is_not() -> None:
    for balancer, limit_ms, is_kept in (("none", 0, True), ("nearest", 40, False), ("nearest", 150, True)):
        spec, simulated = nearest_copy(balancer)
        checks = spec.checks.model_copy(update={"staleness_limit_ms": limit_ms})
        findings, undecided = check_run(spec.model_copy(update={"checks": checks}), simulated)
        assert not undecided and bool(findings) != is_kept, (balancer, limit_ms)


@pytest.mark.long
def test_a_balancer_is_sent_no_content() -> None:
    last: dict[str, Any] = {}
    spec = nearest_copy("nearest")[0].model_copy(update={"duration_seconds": 1.0})
    last.update((status["replica"], status) for status in simulate(spec).statuses)
    assert (last["n5"]["role"], last["n5"]["commit_index"]) == ("balancer", 0)
    assert last["n2"]["commit_index"] > 0


# ---- the table


@pytest.mark.slow
@pytest.mark.parametrize(("replicas", "ocean_ms"), [(5, 75.0)])
@pytest.mark.parametrize(
    ("protocol", "function", "waited_for", "sent_to_each"),
    [
        ("two-phase-commit", "write", ["prepare", "vote"], ["prepare", "vote", "decide"]),
        ("two-phase-commit", "read", [], []),
        ("paxos", "write", ["prepare", "ok", "accept", "ok"], ["prepare", "ok", "accept", "ok", "decide"]),
        ("paxos", "read", [], []),
        ("multi-paxos", "write", ["accept", "accepted"], ["accept", "accepted", "commit"]),
        ("multi-paxos", "read", ["accept", "accepted"], ["accept", "accepted", "commit"]),
    ],
)
def test_the_table_agrees_with_a_calculation(
    protocol: str, function: str, waited_for: list[str], sent_to_each: list[str], replicas: int, ocean_ms: float
) -> None:
    ways, client_ms = len(waited_for), 2 * 0.25
    calculated = Figures(
        ways / 2, len(sent_to_each) * (replicas - 1), client_ms + ways * 0.25, client_ms + ways * ocean_ms
    )
    assert measure(Variant(protocol), function, replicas, ocean_ms) == calculated


@pytest.mark.long
@pytest.mark.parametrize("variant", variants_of(PROTOCOLS), ids=str)
def test_latency_is_the_round_trips_times_the_delay_at_any_distance(variant: Variant) -> None:
    for function in FUNCTIONS:
        counted = measure_cost(variant, function, 3)
        assert not counted.messages_depend_on_timer and not counted.delays_depend_on_timer
        for between_ms in (0.25, 33.3, 150, 500):
            expected = MeasuredLatency(pytest.approx(0.5 + 2 * counted.round_trips * between_ms))
            assert measure_latency(variant, function, 3, between_ms) == expected, (function, between_ms)


def test_every_protocol_is_measured_including_a_new_protocol() -> None:
    assert {variant.protocol for variant in variants_of(PROTOCOLS)} == set(PROTOCOLS)
    assert variants_of(["new", "raft", "new"]) == [Variant("raft"), Variant("new")]


def cost(directory: Path, *arguments: str) -> tuple[int, str]:
    done = CliRunner().invoke(main, ["cost", "--results", str(directory), *arguments])
    return done.exit_code, " ".join(done.output.split())


@pytest.mark.long
def test_the_command_prints_the_table_and_renders_it(tmp_path: Path) -> None:
    code, printed = cost(tmp_path / "new", "--systems", "paxos,two-phase-commit", "--ocean-ms", "50")
    assert code == 0 and "two-phase-commit 1 6 1 100.5 0 0 0.5 0.5 paxos 2 10 1.5 200.5 0 0 0.5 0.5" in printed
    bars = [
        element
        for element in ElementTree.parse(tmp_path / "new" / "cost.svg").getroot()
        if element.get("height") == "12"
    ]
    lengths = [float(bar.attrib["width"]) for bar in bars]
    assert [length / lengths[2] * 200.5 for length in lengths] == pytest.approx([100.5, 0.5, 200.5, 0.5], abs=0.1)


class Impatient(Paxos):
    """Retries after 15 ms, which is less than a round trip over any long distance."""

    def __init__(self, io, machine, options):
        super().__init__(io, machine, options.model_copy(update={"retry_seconds": 0.015}))


class Batching(Paxos):
    """Holds each write for 30 ms before it proposes the value."""

    def on_request(self, request):
        if request.operation["f"] == "read":
            super().on_request(request)
        else:
            self.held = request
            self.io.set_timer("batch", 0.03)

    def on_timer(self, name):
        super().on_request(self.held) if name == "batch" else super().on_timer(name)


def test_short_timeouts_of_a_custom_protocol_do_not_change_its_figures(tmp_path: Path) -> None:
    code, printed = cost(tmp_path, "--systems", f"{__name__}:Impatient", "--ocean-ms", "500")
    assert code == 0 and " 2 10 1.5 2000.5 0 0 0.5 0.5" in printed and "*" not in printed


@pytest.mark.slow
def test_figures_that_include_the_wait_for_a_timer_are_marked(tmp_path: Path) -> None:
    code, printed = cost(tmp_path, "--systems", f"{__name__}:Batching")
    assert code == 0 and "* 10 31.5* 190.5* 0 0 0.5 0.5" in printed
    assert snapshot("* The figure depends on a timer") in wording(printed)
    assert "write 190.5*" in (tmp_path / "cost.svg").read_text()


@pytest.mark.slow
def test_an_operation_that_never_succeeds_gives_no_figure(tmp_path: Path) -> None:
    code, printed = cost(tmp_path, "--systems", f"{__name__}:Batching", "--ocean-ms", "500")
    assert code == 0 and "31.5* - " in printed and snapshot("A dash means") in wording(printed)


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ("--systems rafd", snapshot("did you mean 'raft'")),
        ("--ocean-ms 0.1", "at least 0.25"),
        ("--replicas 1", "2<=x<=9"),
    ],
)
def test_bad_arguments_are_rejected(tmp_path: Path, arguments: str, sentence: str) -> None:
    code, printed = cost(tmp_path, *arguments.split())
    assert code == 3 and sentence in wording(printed)
