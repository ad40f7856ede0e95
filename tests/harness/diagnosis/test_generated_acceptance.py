"""Generated stores whose losses and stale reads lie on both sides of the bound of an entry of `accept`."""

from __future__ import annotations

import random
from dataclasses import dataclass
from itertools import product

import pytest
import yaml

from tests.harness.diagnosis.test_acceptance import END, TAKEOVER, Checked, nanoseconds, operation, read, write

pytestmark = pytest.mark.slow

REPLICAS = ("n1", "n2", "n3")
BOUND = 1.0
FAULT_AT, HEALED_AT = 4, 11
_STEP = 0.05


@dataclass
class Store:
    """n1 is the primary until a fault hits it, and n2 takes over. The takeover loses the last writes of n1."""

    routing: str
    """What a backup does with a request: `refuses` it, `forwards` it, `holds` it until a primary responds, or has its
    client `look up` the primary.
    """
    fault: str
    bug: str
    rng: random.Random

    def __post_init__(self):
        self.stops_at = FAULT_AT + (self.rng.uniform(0.1, 0.6) if self.fault == "partition" else 0)
        self.takes_over_at = FAULT_AT + self.rng.uniform(1.2, 2.5)
        self.shows_role_at = self.takes_over_at + self.rng.choice([0, 0.5, 1.5, 3.5])
        lag = BOUND + 1 if self.bug == "old loss" else self.rng.uniform(0.7, BOUND - 0.05)
        self.copied_at = self.stops_at - lag
        self.reloads_at = self.takes_over_at + 1
        self.writes = []

    def serves(self, at, replica):
        if at > self.takes_over_at:
            return replica == "n2" or (self.routing != "refuses" and (replica == "n3" or at > HEALED_AT))
        if replica == "n1" or self.routing == "looks up":
            return at < self.stops_at
        return self.routing != "refuses" and at < FAULT_AT

    def value(self, at, key):
        def is_lost(written_at):
            if self.bug == "new primary's loss" and self.takes_over_at < written_at < self.reloads_at < at:
                return True
            return self.copied_at < written_at < self.takes_over_at < at

        values = [value for when, own, value in sorted(self.writes) if own == key and when < at and not is_lost(when)]
        return values[-1] if values else None

    def history(self):
        parts, keys = [self._fault()], {"x": None}
        for number in range(1, round((HEALED_AT + 1) / _STEP)):
            at = number * _STEP + self.rng.uniform(0.005, 0.02)
            replica, key = REPLICAS[number % 3], "x" if number % 2 else f"k{number // 8}"
            is_held = self.routing == "holds" and replica != "n1" and FAULT_AT < at < self.takes_over_at
            if key == "x" and not is_held and self.rng.random() < 0.6:
                outcome = "ok" if self.serves(at, replica) else "fail"
                parts.append(read(at, self.value(at, key), on=replica, outcome=outcome))
            elif is_held:
                done = self.takes_over_at + number / 1e5
                parts.append(write(at, number, key=f"held{number}", on=replica, takes=done - at))
            elif self.serves(at, replica):
                keys[key] = None
                self.writes.append((at, key, number))
                parts.append(write(at, number, key=key, on=replica))
            else:
                parts.append(write(at, number, key=key, on=replica, outcome="fail"))
        for number, key in enumerate([*keys, *keys]):
            parts.append(read(END + 1 + number / 100, self.value(END, key), key=key))
        return parts

    def _fault(self):
        fault = {"process": "nemesis", "fault": self.fault, "number": 1}
        done = {"type": "ok", "targets": ["n1"], "evidence": {"effective": True}}
        if self.fault == "partition":
            done["links"] = ["n1->n2", "n2->n1", "n1->n3", "n3->n1"]
        steps = product({"inject": FAULT_AT, "heal": HEALED_AT}.items(), [{"type": "invoke"}, done])
        return [{**fault, **fields, "f": f, "time": nanoseconds(at)} for (f, at), fields in steps]

    def statuses(self):
        for at, replica in product([fifth / 5 for fifth in range(5 * END)], REPLICAS):
            is_hit = replica == "n1" and FAULT_AT < at < HEALED_AT
            state = {"kill": "down", "pause": "paused"}.get(self.fault, "up") if is_hit else "up"
            leader = "n1" if is_hit or at < self.shows_role_at else "n2"
            role = "primary" if leader == replica else "backup"
            yield {"time": nanoseconds(at), "replica": replica, "state": state, "leader": leader, "role": role}


@pytest.mark.parametrize("bug", ["none", "old loss", "new primary's loss"])
@pytest.mark.parametrize("fault", ["partition", "kill", "pause"])
@pytest.mark.parametrize("routing", ["refuses", "forwards", "holds", "looks up"])
@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, 5))])
def test_an_entry_for_takeovers_accepts_exactly_the_losses_within_its_bound(seed, routing, fault, bug):
    store = Store(routing, fault, bug, random.Random(f"{seed} {routing} {fault} {bug}"))
    parts, roles = store.history(), list(store.statuses())
    entry = {**TAKEOVER, "within_seconds": BOUND}
    checked = Checked(*parts, roles=roles, accept=[entry])
    assert checked.verdict == ("valid" if bug == "none" else "violation"), store
    if bug == "none":
        assert checked.accepted
    elif bug == "old loss":
        assert Checked(*parts, roles=roles, **yaml.safe_load(checked.entries)).verdict == "valid"
    else:
        assert "lost_before" not in checked.entries


def lagging_history(rng, lag):
    """Return overlapping operations on a register, whose reads are stale by at most `lag` seconds."""
    states, parts = [(0, None)], []
    for number in range(1, 101):
        at = 1 + number / 100
        call, end = at - rng.uniform(0.001, 0.03), at + rng.uniform(0.001, 0.03)
        f, current = rng.choice(["read", "read", "write", "cas"]), states[-1][1]
        if f == "read":
            seen_at = at - rng.uniform(0, lag)
            seen = [value for since, value in states if since <= seen_at][-1]
            parts.append(read(call, seen, takes=end - call))
        elif f == "cas" and current:
            parts.append(operation(call, "cas", [current, number], True, takes=end - call))
            states.append((at, number))
        else:
            parts.append(write(call, number, takes=end - call))
            states.append((at, number))
    return [*parts, read(END + 1, states[-1][1])]


@pytest.mark.parametrize("seed", range(12))
def test_stale_reads_next_to_compare_and_sets_are_accepted_only_within_the_bound(seed):
    entry = {"stale_seconds": 0.1, "reason": "Standbys lag."}
    assert Checked(*lagging_history(random.Random(seed), 0.05), accept=[entry]).verdict == "valid"
    assert Checked(*lagging_history(random.Random(seed), 0.5), accept=[entry]).verdict == "violation"
