"""`rashomon availability`: its weights against formulas, its causes against timeouts, and the command."""

from __future__ import annotations

import json
import math
import tempfile
from collections.abc import Sequence
from pathlib import Path
from xml.etree import ElementTree

import pytest
from click.testing import CliRunner, Result
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.node.protocol import Message, Outcome, Protocol, Record, Request, Status
from rashomon.node.protocols import PROTOCOLS
from rashomon.studies.availability.estimate import (
    YEAR_SECONDS,
    Estimate,
    add_up,
    compare,
    variants_of,
)
from rashomon.studies.availability.failures import Failures, Span
from rashomon.studies.availability.outages import CAUSES, AvailabilityVariant, Downtime, SpanResult, measure
from rashomon.studies.availability.picture import render_svg
from tests.support.snapshots import wording

HOT_STANDBY, COLD_STANDBY = variants_of(["log-shipping"])

MONTH = 30 * 86_400
FAILURES = Failures(MONTH, 60, replicas=3, seed=1)


# ---- generating failures and summing downtime


@pytest.mark.slow
def test_a_period_has_the_failures_that_mttf_and_mttr_predict() -> None:
    spans = Failures(600, 60, replicas=3, seed=1).generate_period(660_000)
    assert sum(span.seconds for span in spans) == pytest.approx(660_000)
    assert sum(span.is_kill for span in spans) == pytest.approx(3_000, rel=0.06)
    assert sum(span.down * span.seconds for span in spans) == pytest.approx(3_000 * 60, rel=0.08)
    down: set[str] = set()
    for span in spans:
        assert span.is_kill == (span.replica not in down)
        down ^= {span.replica}
        assert span.down == len(down)


def nines_by_formula(mttf: float, mttr: float, replicas: int, min_down: int) -> float:
    share = mttr / (mttf + mttr)
    counts = range(min_down, replicas + 1)
    return -math.log10(sum(math.comb(replicas, n) * share**n * (1 - share) ** (replicas - n) for n in counts))


@pytest.mark.long
@pytest.mark.parametrize(
    ("mttf", "mttr", "replicas", "min_down"),
    [(MONTH, 60, 3, 1), (MONTH, 60, 3, 2), (MONTH, 60, 3, 3), (7_200, 60, 5, 3), (3_600, 2, 3, 2), (120, 60, 3, 2)],
)
def test_the_weights_give_the_binomial_formula(mttf: float, mttr: float, replicas: int, min_down: int) -> None:
    """Uses an ideal cluster, which responds unless the given number of replicas is down."""

    def ideal(span: Span) -> SpanResult:
        is_steady, is_down = span.seconds > 10, span.down >= min_down
        return SpanResult({"repair": span.seconds} if is_down else {}, 10 if is_steady else None, is_down and is_steady)

    failures = Failures(mttf, mttr, replicas, seed=1)
    episodes = failures.generate_episodes(6_000)
    found = add_up("ideal", failures, episodes, [ideal(span) for episode in episodes for span in episode])
    expected = [
        nines_by_formula(*times, replicas, min_down) for times in ((mttf, mttr), (mttf, mttr / 2), (mttf * 2, mttr))
    ]
    assert [found.nines, found.nines_with_half_mttr, found.nines_with_double_mttf] == pytest.approx(expected, abs=0.06)
    assert found.total_seconds == pytest.approx(YEAR_SECONDS * 10 ** -expected[0], rel=4 * found.error + 0.001)


@pytest.mark.slow
def test_a_faster_repair_does_not_shorten_a_failover() -> None:
    def failover(span: Span) -> SpanResult:
        return SpanResult({"detection": 0.5} if span.is_kill else {}, 3 if span.seconds > 3 else None, False)

    episodes = FAILURES.generate_episodes(3_000)
    found = add_up("ideal", FAILURES, episodes, [failover(span) for episode in episodes for span in episode])
    nines = -math.log10(3 * 0.5 / MONTH)
    assert [found.nines, found.nines_with_half_mttr, found.nines_with_double_mttf] == pytest.approx(
        [nines, nines, nines + math.log10(2)], abs=0.02
    )


# ---- simulated outages


def lost_by_each_replica(variant: AvailabilityVariant, replay_seconds: float = 0.1) -> list[Downtime]:
    """Kill n3, n2 and n1 in turn, each for an hour. This would never end if the month between were simulated."""
    spans = [
        span
        for replica in ("n3", "n2", "n1")
        for span in (Span(replica, True, 3_600, 1), Span(replica, False, MONTH + 20, 0))
    ]
    measured = measure(variant, FAILURES, spans, replay_seconds)
    assert all(sum(measurement.lost.values()) < 5 for measurement in measured[1::2]), (
        "service resumes when all replicas are back"
    )
    return [measurement.lost for measurement in measured[::2]]


@pytest.mark.slow
@pytest.mark.parametrize("name", PROTOCOLS.paths)
def test_every_builtin_protocol_is_measured(name: str) -> None:
    variant = variants_of([name])[0]
    assert variant in variants_of([])
    spans = [Span(f"n{down}", True, 1, down) for down in (1, 2)] + [Span("n3", True, 3_600, 3)]
    assert measure(variant, FAILURES, spans, 0.1)[-1].lost == {"repair": pytest.approx(3_600)}


@pytest.mark.slow
def test_primary_backup_waits_for_its_failure_detector() -> None:
    variant = AvailabilityVariant("slow", "primary-backup", {"failure_timeout_seconds": 3})
    for lost in lost_by_each_replica(variant):
        assert 2.8 < lost["detection"] <= sum(lost.values()) < 3.4


@pytest.mark.slow
def test_a_lease_adds_its_remaining_time_after_the_detection() -> None:
    variant = AvailabilityVariant("long", "leased-primary", {"lease_seconds": 4, "max_drift": 0})
    outages = [lost for lost in lost_by_each_replica(variant) if lost]
    assert outages
    for lost in outages:
        assert 3.0 < lost["lease"] < 3.7 and 3.9 < sum(lost.values()) < 5


def test_two_phase_commit_waits_for_every_repair() -> None:
    assert (
        lost_by_each_replica(AvailabilityVariant("2PC", "two-phase-commit")) == [{"repair": pytest.approx(3_600)}] * 3
    )


@pytest.mark.long
def test_only_a_cold_standby_replays() -> None:
    assert not any("replay" in lost for lost in lost_by_each_replica(HOT_STANDBY))
    fast, slow = (lost_by_each_replica(COLD_STANDBY, replay_seconds) for replay_seconds in (0.1, 1.0))
    assert ["replay" in lost for lost in fast] == [False, False, True]
    assert slow[2]["replay"] == pytest.approx(10 * fast[2]["replay"])


@pytest.mark.long
@pytest.mark.parametrize(
    "variant", [AvailabilityVariant("raft", "raft"), COLD_STANDBY], ids=lambda variant: variant.title
)
def test_leaving_time_out_changes_little(variant: AvailabilityVariant) -> None:
    comparison = compare(variant, Failures(240, 20, replicas=3, seed=1), 400, 0.1)
    assert comparison.whole_seconds > 1
    assert abs(comparison.difference) < 0.1


# ---- the command


class Agreeing(Protocol):
    """Every replica says `ok` to everything."""

    name = "agreeing"
    promises = "nothing"

    def recover(self, records: Sequence[Record]) -> None:
        self.started_at = self.io.now()

    def on_request(self, request: Request) -> None:
        self.io.reply(request, Outcome.ok(None))

    def on_message(self, sender: str, message: Message) -> None: ...

    def on_timer(self, name: str) -> None: ...

    def status(self) -> Status:
        return {"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, "digest": ""}


class Tiring(Agreeing):
    """Stops long after its start, which only a whole simulation can see."""

    def on_request(self, request: Request) -> None:
        if self.io.now() - self.started_at < 100:
            super().on_request(request)


class Silent(Agreeing):
    def on_request(self, request: Request) -> None: ...


class Crashing(Agreeing):
    def recover(self, records: Sequence[Record]) -> None:
        if self.io.now() > 1:
            raise ValueError("no second start")


class OnlyLocks(Agreeing):
    machines = {"lock": frozenset({"acquire"})}


@pytest.fixture(autouse=True)
def isolated_directories(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every command first cleans up what killed runs have left. Here it must not see the runs of others."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.chdir(tmp_path)


def availability(arguments: str) -> Result:
    return CliRunner().invoke(main, ["availability", "--jobs", "1", *arguments.replace("@", f"{__name__}:").split()])


@pytest.mark.long
def test_the_table_and_the_picture_have_what_could_be_simulated() -> None:
    result = availability("--system @Silent --system two-phase-commit --system @Crashing --failures 10")
    assert result.exit_code == 4
    row = next(line for line in result.output.splitlines() if line.startswith("two-phase-commit")).split()
    assert 4.0 < float(row[1]) < 4.4  # 3 * 60 s of 30 days are 4.16 nines
    assert snapshot(
        "Silent could not be simulated: with 3 replicas it acknowledges no write, although nothing has failed"
    ) in wording(" ".join(result.output.split()))
    assert snapshot("Crashing could not be simulated") in wording(result.output) and snapshot(
        "no second start"
    ) in wording(result.output)
    texts = set(ElementTree.parse("results/availability.svg").getroot().itertext())
    assert {"3 replicas, each with MTTF 30 d and MTTR 60 s", "two-phase-commit", row[1]} <= texts


@pytest.mark.long
def test_json_is_all_that_is_printed() -> None:
    result = availability("--system @Agreeing --replicas 1 --mttf 1.5h --mttr 2min --json --picture a/b.svg")
    assert result.exit_code == 0 and Path("a/b.svg").is_file()
    printed = json.loads(result.output)
    assert (printed["mttf_seconds"], printed["mttr_seconds"], printed["errors"]) == (5_400, 120, {})
    assert printed["protocols"][0]["nines"] == pytest.approx(nines_by_formula(5_400, 120, 1, 1), abs=0.03)


@pytest.mark.long
def test_verify_says_where_the_method_is_wrong() -> None:
    result = availability("--system @Agreeing --system @Tiring --mttf 10min --mttr 10s --verify 20min")
    assert result.exit_code == 2
    assert f"More than 10 % apart: {__name__}:Tiring." in result.output


def test_a_picture_without_outages() -> None:
    picture = render_svg("a & b", [Estimate("<mine>", None, dict.fromkeys(CAUSES, 0.0), 0.0, None, None)])
    assert {"a & b", "<mine>", "no outage seen"} <= set(ElementTree.fromstring(picture).itertext())


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        ("--mttf 60s --mttr 30d", snapshot("--mttf 60 s is shorter than --mttr 30 d")),
        ("--mttf 30", snapshot("'30' is not a number with a unit")),
        ("--mttf 3weeks", snapshot("such as 30d or 60s")),
        ("--mttr -5s", snapshot("not a number with a unit")),
        ("--mttr nans", snapshot("not a number with a unit")),
        ("--mttr 0s", snapshot("0s is not between 1 s and 1 y")),
        (f"--mttf {'9' * 400}d", snapshot("is not between 1 s and 1000 y")),
        ("--verify 1y", snapshot("is not between 1 s and 7 d")),
        ("--replicas 0", "--replicas"),
        ("--system rafd", snapshot("did you mean 'raft'?")),
        ("--system etcd", snapshot("only protocols can be simulated")),
        ("--system mine.yaml", snapshot("only protocols can be simulated")),
        ("--system json:loads", snapshot("only protocols can be simulated")),
        ("--system @OnlyLocks", snapshot("supports no writes")),
        ("--picture a.png", snapshot("end its name with .svg")),
        ("--picture file/a.svg", snapshot("its directory cannot be created")),
    ],
    ids=lambda text: text[:24],
)
def test_bad_input_gives_one_message(arguments: str, sentence: str) -> None:
    Path("file").touch()
    result = availability(arguments)
    assert result.exit_code == 3
    assert sentence in wording(result.output) and result.output.count("\n") == 1
