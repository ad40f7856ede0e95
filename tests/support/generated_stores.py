"""Generates stores that misbehave at random, and that know whether they harmed their clients for good.

The replicas of a store share their memory, so a store that does not misbehave is linearizable on any network. The store
also applies every change correctly to a reference machine. When the clients' work ends, it compares what each replica
would return for each key with that reference.
"""

from __future__ import annotations

import random
import threading
import zlib
from dataclasses import dataclass

import yaml

from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.run import run_quietly
from rashomon.harness.workloads import WORKLOADS, make_workload
from rashomon.harness.workloads.workload import keys_of
from rashomon.node.machines import MACHINES
from rashomon.node.protocol import Outcome, Protocol
from tests.support.broken_stores import STAND_INS, with_other_value

DURATION = 4.0
REFUSALS = ("returns an error", "hangs")
MISBEHAVIORS = ("loses", "duplicates", "invents", "returns nothing", "stops replicating", *REFUSALS)
STORE_WORKLOADS = {name for name in WORKLOADS.paths if not WORKLOADS[name].runs_flows}
NAMED_WORKLOADS = ("records",)
"""The workloads that no seed chooses, so that adding one does not change the stores of the known hard seeds."""


@dataclass(frozen=True)
class Defect:
    workload: str
    is_weak: bool
    """Whether the store promises less than the workload's default, where there is a choice."""
    replica_count: int
    misbehavior: str
    functions: str
    """`all`, `changes`, `observations`, or the name of one function."""
    keys: str
    """`all`, `old` or `new` (according to whether they were changed before the start), or `some`."""
    replicas: tuple[str, ...]
    start: float
    end: float

    @property
    def is_everywhere(self):
        return len(self.replicas) == self.replica_count

    @property
    def allows_stale_reads(self):
        workload = WORKLOADS[self.workload]
        return workload.is_eventual or (self.is_weak and (workload.has_transactions() or self.workload == "register"))


def generate_defect(seed, workload=None):
    rng = random.Random(seed)
    in_turn = sorted(STORE_WORKLOADS - {*NAMED_WORKLOADS})
    workload = workload or in_turn[seed % len(in_turn)]
    misbehavior = rng.choice(MISBEHAVIORS + REFUSALS)
    count = 3 if misbehavior == "stops replicating" else rng.choice((1, 3))
    functions = MACHINES[WORKLOADS[STAND_INS.get(workload, workload)].machine].functions
    start = rng.choice((0.0, 1.0, 2.0, 3.0))
    ends = (start + 1, DURATION + 1.5) if misbehavior == "stops replicating" else (start + 1,)
    return Defect(
        workload,
        rng.random() < 0.5,
        count,
        misbehavior,
        rng.choice(
            ("all", "all", "changes", "observations", rng.choice(WORKLOADS[workload].client_functions or [*functions]))
        ),
        rng.choice(("all", "all", "old", "new", "some")),
        rng.choice((("n1", "n2", "n3"), ("n1", "n2", "n3"), ("n2",), ("n2", "n3"))) if count > 1 else ("n1",),
        start,
        rng.choice(ends) if rng.random() < 0.4 else float("inf"),
    )


class Store:
    """The state that the replicas of one run share."""

    def __init__(self, defect, workload, machine_class, replicas):
        self.defect, self.workload = defect, workload
        self.reference, self.empty = machine_class(), machine_class()
        self.machines = {replica: machine_class() for replica in replicas}
        self.backlog = []
        self.first_change_by_key = {}
        self.functions_sent = {}
        self.functions_served = set()
        self.generated_ids = []
        self.has_misbehaved = False
        self.harm = None
        self.is_assessed = False

    def respond(self, replica, operation, now):
        """Return the outcome of a request, or None if the store hangs."""
        if now >= DURATION:
            self.assess()
        if now >= self.defect.end:
            for lagging, change in self.backlog:
                self.machines[lagging].apply(change)
            self.backlog.clear()
        self.functions_sent[operation["f"], self._is_change(operation)] = operation
        outcome = self._execute(replica, operation, self.machines, now)
        if outcome is not None and outcome.type == "ok":
            if self._is_change(operation) and not self._ignores(replica, operation, now):
                self.reference.apply(operation)
                for key in _written_keys(operation) if outcome.result is not False else ():
                    self.first_change_by_key.setdefault(key, now)
            self.functions_served.add(operation["f"])
            self._check_stateless(operation, outcome.result)
        return outcome

    def _execute(self, replica, operation, machines, now, is_real=True):
        defect = self.defect
        is_hit = self._is_affected(operation, now)
        if is_hit and replica in defect.replicas and defect.misbehavior in REFUSALS:
            self.has_misbehaved |= is_real
            return Outcome.fail("the store refuses") if defect.misbehavior == "returns an error" else None
        if self._ignores(replica, operation, now):
            self.has_misbehaved |= is_real
            return Outcome.ok(self.empty.execute(operation).result if operation["f"] != "echo" else None)
        if not self._is_change(operation):
            return Outcome.ok(machines[replica].execute(operation).result)
        leader = replica if defect.is_everywhere else "n1"
        result = machines[leader].execute(operation).result
        for name, machine in machines.items():
            misbehavior = defect.misbehavior if is_hit and name in defect.replicas else None
            changes = {"loses": [], "duplicates": [operation] * 2}.get(misbehavior, [operation])
            if misbehavior == "invents":
                changes = [with_other_value(operation)]
            elif misbehavior == "stops replicating" and name != leader:
                changes = []
                self.backlog += [(name, operation)] * is_real
            self.has_misbehaved |= is_real and changes != [operation]
            for change in changes:
                machine.apply(change)
        return Outcome.ok(result)

    def _is_change(self, operation):
        return not self.reference.is_query(operation)

    def _ignores(self, replica, operation, now):
        """Return whether the replica responds to an observation as if it had no data."""
        is_observation = not self._is_change(operation) or operation["f"] == "dequeue"
        is_broken = self.defect.misbehavior == "returns nothing" and replica in self.defect.replicas
        return is_broken and is_observation and self._is_affected(operation, now)

    def _is_affected(self, operation, now):
        return self.defect.start <= now < self.defect.end and self._has_function(operation) and self._has_key(operation)

    def _has_function(self, operation):
        kind = "changes" if self._is_change(operation) else "observations"
        return self.defect.functions in ("all", kind, operation["f"]) or self.defect.misbehavior == "stops replicating"

    def _has_key(self, operation):
        def is_chosen(key):
            is_old = self.first_change_by_key.get(key, float("inf")) < self.defect.start
            return {"all": True, "old": is_old, "new": not is_old, "some": zlib.crc32(key.encode()) % 3 == 0}

        return any(is_chosen(key)[self.defect.keys] for key in keys_of(operation))

    # ---- what the store knows about its clients

    def assess(self):
        if not self.is_assessed:
            self.is_assessed, self.harm = True, self.harm or self._find_harm()

    def _check_stateless(self, operation, result):
        if operation["f"] == "echo" and result != operation["value"]:
            self.harm = "an echo was wrong"
        if operation["f"] == "generate":
            self.harm = "an ID was given twice" if result in self.generated_ids else self.harm
            self.generated_ids.append(result)

    def _find_harm(self):
        """Return how the clients are harmed for good, judging by the state at the end of their work, or None."""
        defect, forever = self.defect, 1e9
        if defect.misbehavior in REFUSALS and defect.is_everywhere and defect.keys in ("all", "new"):
            for operation in self.functions_sent.values():
                if defect.end > forever and self._has_function(operation) and self._has_key(operation):
                    return f"no {operation['f']} on a new key will ever succeed"
        for key in self.first_change_by_key:
            observations = self._observations(key)
            expected = _clone(self.reference)
            expected = [_comparable(operation, expected.apply(operation)) for operation in observations]
            views = [self._view(replica, observations, forever) for replica in self.machines]
            if observations and all(view is None for view in views):
                return f"{key} cannot be read"
            if any(view not in (None, expected) for view in views):
                return f"{key} has the wrong data"
        return None

    def _observations(self, key):
        """Return operations that show all data of a key."""
        finals = self.workload.final_operations([key], ["n1"])
        if not finals:
            return []
        operation = finals[0].operation
        if operation["f"] == "look":
            return [{**operation, "value": f"a{number}"} for number in range(self.workload.options.auctions)]
        return [operation] * (30 if operation["f"] == "dequeue" else 1)

    def _view(self, replica, observations, now):
        machines = {name: _clone(machine) for name, machine in self.machines.items()}
        for lagging, change in self.backlog if self.defect.end < now else ():
            machines[lagging].apply(change)
        outcomes = [self._execute(replica, operation, machines, now, is_real=False) for operation in observations]
        if any(outcome is None or outcome.type != "ok" for outcome in outcomes):
            return None
        return [
            _comparable(operation, outcome.result) for operation, outcome in zip(observations, outcomes, strict=True)
        ]

    @property
    def is_harmless(self):
        """Whether the store certainly kept its promise. A store can be neither harmful nor harmless: for example, it may
        have lost a write that was later overwritten, or refused every call of a rare function.
        """
        defect, is_over = self.defect, self.defect.end < float("inf")
        is_lag = defect.misbehavior == "stops replicating" and defect.keys == "all" and not defect.is_everywhere
        is_permitted = defect.misbehavior in REFUSALS or (is_lag and defect.allows_stale_reads)
        has_served_all = {f for f, _ in self.functions_sent} <= self.functions_served
        return not self.has_misbehaved or (is_over and is_permitted and has_served_all)


def _written_keys(change):
    return [key for f, key, _ in change["value"] if f != "r"] if change["f"] == "transaction" else [change["key"]]


def _clone(machine):
    clone = type(machine)()
    clone.restore(machine.snapshot())
    return clone


def _comparable(operation, result):
    """Drop the parts of a result that no service promises: fencing tokens, read marks, and repetitions in a set."""
    if operation["f"] == "acquire":
        return result is False
    if operation["key"] == WORKLOADS["records"].key:
        return sorted(result)
    if operation["f"] == "list":
        return [message for message, _ in result]
    return sorted(set(map(repr, result))) if operation["f"] == "read" and operation["key"].startswith("s") else result


class GeneratedStore(Protocol):
    name = "generated-store"
    promises = "nothing in particular"
    consistency = "unspecified"
    recognizes_repetitions = False
    defect = workload = store = None

    def recover(self, records):
        if self.io.id == "n1":  # a run with a finding is simulated twice
            GeneratedStore.store = Store(self.defect, self.workload, type(self.machine), self.io.replicas)

    def on_request(self, request):
        outcome = self.store.respond(self.io.id, request.operation, self.io.now())
        if outcome is not None:
            self.io.reply(request, outcome)

    def on_message(self, sender, message):
        pass

    def on_timer(self, name):
        pass

    def status(self):
        return {"role": "replica", "leader": None, "term": None, "log_index": 0, "commit_index": 0, "digest": ""}


def run_generated_store(seed, directory, workload_name=None):
    """Test the store of a seed as a black box. Return the result of the run, and the store."""
    defect = generate_defect(seed, workload_name)
    workload = WORKLOADS[defect.workload]
    options = {"quiet_seconds": 2} if workload.is_eventual else {}
    checks = {}
    if workload.has_transactions():
        checks = {"options": {"isolation": {"level": "read-committed" if defect.is_weak else "strict-serializable"}}}
    elif defect.is_weak and defect.workload == "register":
        options, checks = {"odd_values": 0}, {"checkers": ["staleness"]}
    campaign = {
        "systems": f"{__name__}:GeneratedStore",
        "workloads": [{STAND_INS.get(defect.workload, defect.workload): options}],
        "cluster": "simulated",
        "replicas": defect.replica_count,
        "seeds": [seed],
        "faults": "none",
        "duration_seconds": DURATION,
        "recovery_seconds": 4,
        "clients": {"concurrency": 6, "rate_per_second": 50, "timeout_seconds": 0.2, "mode": "pinned"},
        "simulation": {"liveness_seconds": 0},  # that test exists only for protocols
        "checks": checks,
    }
    (directory / "campaign.yaml").write_text(yaml.safe_dump(campaign))
    (spec,) = load_campaign(directory / "campaign.yaml")
    GeneratedStore.defect, GeneratedStore.workload = defect, make_workload(spec)
    result, _ = run_quietly(spec, directory / "results", threading.Event())
    GeneratedStore.store.assess()
    return result, GeneratedStore.store
