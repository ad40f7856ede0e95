"""A store has two generated bugs, and the finding of the first is accepted. That entry must not cover the second."""

from __future__ import annotations

import random
from pathlib import Path
from typing import NamedTuple

import pytest

from rashomon.checking.checkers.run.conditions import Circumstances, decide
from rashomon.checking.checkers.run.invariants import SIMULATION_CHECKERS
from rashomon.checking.history.faults import find_injections
from rashomon.harness.campaign.checks import check_options, make_checkers
from rashomon.harness.campaign.load import parse_campaign
from rashomon.harness.diagnosis.acceptance.known_findings import KnownFindings
from rashomon.harness.diagnosis.facts import with_facts
from rashomon.harness.diagnosis.guarantees import find_damage
from rashomon.harness.diagnosis.record import RunEvidence, diagnose
from rashomon.harness.diagnosis.symptoms import kind_of
from rashomon.node.protocol import Outcome, ProtocolOptions
from rashomon.search.real.state import RealFinding, Version
from rashomon.simulation.simulator.run import simulate
from tests.support.broken_stores import Correct
from tests.support.search_runs import choice_of

_BEAT_SECONDS = 0.1
_OUTAGE_SECONDS = 0.5
_DAMAGE_SECONDS = 1.0
FAULTS = {"partition": {"shape": "isolate"}, "pause": {}, "kill": {}}
DAMAGE_BY_MODEL = {"linearizable": ["stale", "rollback", "invention"], "eventual": ["gap", "amnesia", "rollback"]}


class Bug(NamedTuple):
    fault: str
    replica: str
    damage: str
    """What happens when the replica returns from the fault:

        stale       for a second, it reads the state from before the fault
        rollback    all replicas lose the writes of the last second
        invention   it returns a value that nobody wrote
        gap         it never shows the writes that it has missed
        amnesia     it never shows any earlier write
    """


class TwoBugs(Correct):
    """All replicas share one log. They tell a partition by the missing heartbeats, and a pause by their own late timer."""

    class Options(ProtocolOptions):
        planted: str = ""

    def recover(self, records):
        if self.io.now() < _OUTAGE_SECONDS:
            TwoBugs.log = []
        self.is_shown = lambda written_at: True
        self.invents = False
        self.stale_until = self.away_since = 0.0
        self.heard_at = self.ticked_at = self.io.now()
        self.io.set_timer("beat", _BEAT_SECONDS)
        if self.io.now() > _OUTAGE_SECONDS:
            self.return_from("kill", self.io.now() - _DAMAGE_SECONDS)

    def on_timer(self, name):
        self.notice_pause()
        self._send_all({"type": "beat"})
        self.io.set_timer("beat", _BEAT_SECONDS)

    def notice_pause(self):
        if self.io.now() - self.ticked_at > _OUTAGE_SECONDS:
            self.return_from("pause", self.ticked_at)
            self.heard_at = self.io.now()
        self.ticked_at = self.io.now()

    def on_message(self, sender, message):
        self.notice_pause()
        if sender != self.io.id:
            if self.io.now() - self.heard_at > _OUTAGE_SECONDS:
                self.return_from("partition", self.heard_at)
            self.heard_at = self.io.now()

    def return_from(self, fault, since):
        now = self.io.now()
        bugs = [Bug(*bug.split()) for bug in self.options.planted.split(",") if bug]
        for damage in (bug.damage for bug in bugs if (bug.fault, bug.replica) == (fault, self.io.id)):
            if damage == "stale":
                self.away_since, self.stale_until = since, now + _DAMAGE_SECONDS
            elif damage == "rollback":
                self.log[:] = [entry for entry in self.log if entry[0] < now - _DAMAGE_SECONDS]
            elif damage == "invention":
                self.invents = True
            else:
                first = since if damage == "gap" else 0
                self.is_shown = lambda written_at, first=first: not first <= written_at <= now

    def on_request(self, request):
        self.notice_pause()
        f, key, value = (request.operation[name] for name in ("f", "key", "value"))
        if f == "write":
            self.log.append((self.io.now(), key, value))
            result = None
        elif self.invents:
            self.invents, result = False, -1
        else:
            until = self.away_since if self.io.now() < self.stale_until else self.io.now()
            values = [value for at, own, value in self.log if own == key and at <= until and self.is_shown(at)]
            result = values[-1] if values else None
        self.io.reply(request, Outcome.ok(result))


def run(model, seed, bugs, faults, known=()):
    """Return the verdict of a run, and the symptoms that a search would save for its findings."""
    entry = {"finding": "bug.yaml", "symptoms": [symptom.model_dump() for symptom in known], "reason": "Known."}
    campaign = {
        "systems": {f"{__name__}:TwoBugs": {"planted": ",".join(map(" ".join, bugs))}},
        "cluster": "simulated",
        "consistency": model,
        "replicas": 3,
        "seeds": [seed],
        "workloads": {"register": {"cas": 0, "delete": 0, "single_write": 1}},
        "duration_seconds": 10,
        "recovery_seconds": 2,
        "clients": {"rate_per_second": 60},
        "simulation": {"liveness_seconds": 0},
        "faults": {"planned": faults},
        "accept": [entry] if known else [],
    }
    (spec,) = parse_campaign(campaign, Path("two-bugs.yaml"))
    simulated = simulate(spec, statuses=True)
    history = simulated.events
    acceptance = KnownFindings(spec, history, lambda: simulated.statuses)
    checks = with_facts(acceptance.check(make_checkers(spec, without=SIMULATION_CHECKERS), check_options(spec)))
    injections = find_injections(history)
    checks = diagnose(checks, RunEvidence.of(spec, history, injections, simulated.statuses))
    damage = find_damage(spec, checks, injections, False, history)
    version = Version(choice=choice_of())
    finding = RealFinding(subject=0, anomalies=[], sentence="", folder="", best=version, sightings=damage)
    return decide(checks, Circumstances()).verdict, finding.symptoms


def facts(symptoms):
    return {(kind_of(symptom), *symptom.faults, symptom.cause, symptom.cause_rule) for symptom in symptoms}


@pytest.mark.long
@pytest.mark.parametrize("seed", range(24))
def test_the_second_bug_fails_the_run_unless_guarantee_faults_and_cause_are_equal(seed):
    rng = random.Random(seed)
    model = rng.choice(list(DAMAGE_BY_MODEL))
    replicas = rng.sample(["n1", "n2", "n3"], 2)
    first, second = (Bug(rng.choice(list(FAULTS)), replica, rng.choice(DAMAGE_BY_MODEL[model])) for replica in replicas)
    first_fault, second_fault = (
        {bug.fault: {**FAULTS[bug.fault], "target": bug.replica, "at_seconds": [at], "for_seconds": _DAMAGE_SECONDS}}
        for bug, at in zip((first, second), rng.sample([2, 7.5], 2), strict=True)
    )
    print(f"seed {seed}: {model}, {first} with {first_fault}, {second} with {second_fault}")
    both_faults = [first_fault, second_fault]

    # The accepted finding comes from a reduced campaign, or from the very campaign in which the second bug appears.
    for own_faults, other_faults in ([first_fault], [second_fault]), (both_faults, both_faults):
        verdict, known = run(model, seed, [first], own_faults)
        assert verdict == "violation"
        assert run(model, seed, [first], own_faults, known) == ("valid", [])
        verdict, other = run(model, seed, [second], other_faults)
        assert verdict == "violation"
        if facts(other) <= facts(known):
            assert own_faults is both_faults or first.fault == second.fault
            continue
        assert run(model, seed, [second], other_faults, known)[0] == "violation"
        assert run(model, seed, [first, second], both_faults, known)[0] == "violation"
