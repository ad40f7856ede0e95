"""A replica that worked before a fault has to respond normally again. The stores are simulated, so waiting is quick."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.run.conditions import SERVES_AGAIN, WORKS_AGAIN, Circumstances, decide
from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.checkers.run.liveness import silent_replicas
from rashomon.harness.campaign.checks import check_options, make_checkers, run_checkers
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.systems.by_name import make_system
from rashomon.node.protocol import Outcome, ProtocolOptions
from rashomon.simulation.simulator.run import simulate
from tests.support.broken_stores import STAND_INS, Correct
from tests.support.snapshots import wording

pytestmark = pytest.mark.slow


class Options(ProtocolOptions):
    after_restart: Literal["refuses", "hangs"] = "refuses"
    error: str = "Unavailable: locked"
    seconds: float = 1000.0
    """How long the trouble lasts after a restart."""


class Forwarders(Correct):
    """n2 and n3 pass every request on to n1, except for some time after a restart."""

    Options = Options

    def recover(self, records):
        self.waiting = {}
        self.is_stuck = bool(records)
        self.io.append({"effect": None})
        self.io.set_timer("recovered", self.options.seconds)

    def on_timer(self, name):
        self.is_stuck = False

    def on_request(self, request):
        if self.is_stuck:
            if self.options.after_restart == "refuses":
                self.io.reply(request, Outcome.fail(self.options.error))
        elif self.io.id == "n1":
            super().on_request(request)
        else:
            self.forward(request)

    def forward(self, request):
        self.waiting[request.token] = request
        self.io.send("n1", {"token": request.token, "operation": request.operation})

    def on_message(self, sender, message):
        if "operation" in message:
            self.io.send(sender, {"token": message["token"], "result": self.machine.apply(message["operation"])})
        elif request := self.waiting.pop(message["token"], None):
            self.io.reply(request, Outcome.ok(message["result"]))


class StaysAway(Forwarders):
    may_stay_away = True


class OnlyReads(Forwarders):
    """A replica that is stuck still serves reads."""

    def on_request(self, request):
        if self.is_stuck and request.operation["f"] == "read":
            self.forward(request)
        else:
            super().on_request(request)


class OnlyReadsByDesign(OnlyReads):
    may_stay_away = True


class ThirdOnlyReads(OnlyReads):
    """n3 is a follower that refuses writes, so n2 may become one."""

    def on_request(self, request):
        if self.io.id == "n3" and request.operation["f"] != "read":
            self.io.reply(request, Outcome.fail("read-only"))
        else:
            super().on_request(request)


class ThirdIsStandby(Forwarders):
    """n3 refuses everything. Its error names a leader, which changes during the run."""

    roles = ("replica",)
    leader_role = "replica"

    def on_request(self, request):
        if self.io.id == "n3" and not self.is_stuck:
            self.io.reply(request, Outcome.fail(f"NotLeader: ask {'alpha' if self.io.now() < 1.5 else 'beta'}"))
        else:
            super().on_request(request)


class OnlyReadsBesideStandby(OnlyReads, ThirdIsStandby):
    pass


class TakeoverOptions(Options):
    standby: Literal["refuses", "ignores"] = "refuses"


class SecondTakesOver(Correct):
    """n1 serves until it is killed, and n2 serves later. The protocol names no leader, like a Maelstrom program."""

    Options = TakeoverOptions

    def recover(self, records):
        self.has_restarted = bool(records)
        self.io.append({"effect": None})

    def on_request(self, request):
        if self.has_restarted and self.options.seconds:
            self.io.reply(request, Outcome.fail(self.options.error))
        elif self.io.now() > 1.5 if self.io.id == "n2" else self.io.id == "n1" and not self.has_restarted:
            self.io.reply(request, Outcome.ok(self.machine.apply(request.operation)))
        elif self.options.standby == "refuses":
            self.io.reply(request, Outcome.fail("not the leader"))


class ThirdNeverWorks(SecondTakesOver):
    def on_request(self, request):
        if self.io.id == "n3":
            self.io.reply(request, Outcome.fail(self.options.error))
        else:
            super().on_request(request)


class Run:
    def __init__(
        self, system=Forwarders, victim="n2", workload="register", timeout_seconds=0.5, at=1, down=0.5, **options
    ):
        campaign = {
            "systems": {f"{__name__}:{system.__name__}": options},
            "workloads": workload,
            "cluster": "simulated",
            "replicas": 3,
            "duration_seconds": 2,
            "recovery_seconds": 5,
            "minimum_operations": 10,
            "simulation": {"liveness_seconds": 0},
            "clients": {"concurrency": 3, "rate_per_second": 40, "mode": "pinned", "timeout_seconds": timeout_seconds},
            "faults": {"kill": {"target": victim, "at_seconds": [at], "for_seconds": down}},
            "seeds": 1,
        }
        (spec,) = parse_campaign(campaign, Path("campaign.yaml"))
        events = simulate(spec).events
        checkers = make_checkers(spec, without=set(SIMULATION_CHECKERS) - {"liveness"})
        checks = run_checkers(checkers, events, check_options(spec))
        self.verdict, self.reason, self.unmet = decide(checks, Circumstances())
        self.findings = [finding for check in checks for finding in check.findings]
        self.silent = silent_replicas(events)


@pytest.mark.parametrize("workload", ["register", "list-append"])
@pytest.mark.parametrize("symptom", ["refuses", "hangs"])
def test_a_replica_that_never_serves_again_is_a_violation(symptom, workload):
    run = Run(after_restart=symptom, workload=workload)
    assert (run.verdict, run.silent) == ("violation", ["n2"])
    (finding,) = run.findings
    assert finding.anomaly == "replica not recovered"
    assert [(operation["replica"], operation["type"] == "ok") for operation in finding.operations] == [
        ("n2", True),
        ("n2", False),
    ]


@pytest.mark.parametrize(("seconds", "verdict"), [(1000, "violation"), (0.01, "valid")])
def test_a_workload_without_final_reads_probes_with_its_own_operations(seconds, verdict):
    assert Run(workload=STAND_INS["echo"], seconds=seconds).verdict == verdict


def test_the_finding_has_the_last_success_and_the_error():
    assert Run().reason == snapshot("""\
n2 never served again.
Its last success was p1's write at 0.912 s.
For 15 s after healing, it was running but served no operation, while the cluster worked.
Its last read ended with Unavailable: locked.\
""")


def test_a_protocol_may_let_a_replica_stay_away():
    run = Run(StaysAway)
    assert (run.verdict, run.silent) == ("valid", ["n2"])


@pytest.mark.parametrize("may_stay_away", [False, True])
def test_a_campaign_may_let_a_maelstrom_node_stay_away(may_stay_away):
    assert make_system("maelstrom", {"may_stay_away": may_stay_away}).traits.replicas_may_stay_away is may_stay_away


@pytest.mark.parametrize("symptom", ["refuses", "hangs"])
def test_a_replica_that_serves_only_reads_after_a_fault_does_not_pass(symptom):
    run = Run(OnlyReads, at=0.7, after_restart=symptom)
    assert (run.verdict, run.unmet) == ("unknown", WORKS_AGAIN)
    assert "n2 served only reads" in run.reason


@pytest.mark.parametrize(
    ("system", "seconds"),
    [(OnlyReads, 3), (OnlyReadsByDesign, 1000), (ThirdOnlyReads, 1000), (OnlyReadsBesideStandby, 1000)],
)
def test_a_replica_may_serve_only_reads_for_a_while_or_by_design(system, seconds):
    assert Run(system, at=0.7, seconds=seconds).verdict == "valid"


def test_a_replica_that_comes_back_in_time_passes():
    run = Run(seconds=3)
    assert (run.verdict, run.silent) == ("valid", [])


def test_a_replica_that_is_only_slow_is_no_violation():
    run = Run(seconds=10)
    assert (run.verdict, run.unmet) == ("unknown", SERVES_AGAIN)
    assert snapshot("raise `recovery_seconds`") in wording(run.reason)


@pytest.mark.parametrize(
    ("victim", "options", "verdict"),
    [
        ("n2", {"error": "NotLeader: ask beta"}, "valid"),
        ("n2", {"error": "NotLeader: ask nobody"}, "unknown"),
        ("n2", {"error": "Unavailable: locked"}, "violation"),
        ("n2", {"after_restart": "hangs"}, "violation"),
        ("n3", {"error": "NotLeader: ask gamma"}, "valid"),
        ("n3", {"after_restart": "hangs"}, "violation"),
    ],
)
def test_a_replica_may_refuse_like_a_standby(victim, options, verdict):
    assert Run(ThirdIsStandby, victim, **options).verdict == verdict


@pytest.mark.parametrize(("standby", "timeout_seconds"), [("refuses", 0.5), ("ignores", 0.5), ("ignores", 1.2)])
def test_a_former_leader_may_be_as_idle_as_its_successor_was(standby, timeout_seconds):
    run = Run(SecondTakesOver, "n1", STAND_INS["echo"], timeout_seconds, standby=standby, seconds=0)
    assert (run.verdict, run.silent) == ("valid", [])


@pytest.mark.parametrize("standby", ["refuses", "ignores"])
def test_a_former_leader_may_not_fail_in_another_way_than_a_standby(standby):
    run = Run(SecondTakesOver, "n1", STAND_INS["echo"], standby=standby)
    assert [finding.sentence.splitlines()[0] for finding in run.findings] == ["n1 never served again."]


def test_a_replica_that_never_worked_does_not_excuse_the_same_error_of_a_former_leader():
    run = Run(ThirdNeverWorks, "n1", STAND_INS["echo"])
    assert (run.verdict, run.silent) == ("violation", ["n1", "n3"])


def test_a_very_short_fault_may_cause_a_takeover():
    assert Run(SecondTakesOver, "n1", STAND_INS["echo"], at=1.03, down=0.02, seconds=0).verdict == "valid"


def test_a_takeover_is_no_violation_if_no_standby_was_seen_before_it():
    run = Run(SecondTakesOver, "n1", STAND_INS["echo"], at=0.2, standby="ignores", seconds=0)
    assert (run.verdict, run.unmet) == ("unknown", SERVES_AGAIN)
    assert "may have become a standby" in run.reason
