"""The search with generated scenes, on a small serializable server with planted bugs."""

from __future__ import annotations

import pytest

from rashomon.harness.scenes.search import SceneSearch, search_levels
from rashomon.harness.scenes.stage import Venue
from rashomon.harness.scenes.statements import SceneTable
from tests.support.database_in_client import database_in_client

pytestmark = pytest.mark.slow

SERVER = r'''
import random, re, threading

versions, clock, mutex, once = {}, [0], threading.Lock(), threading.Lock()

class Conflict(Exception):
    pass

class Database:
    """Reads from a snapshot, and commits only if nothing that the transaction has touched was written since then."""

    not_done = Conflict

    def connect(self, host, timeout):
        self.final_reads = 0
        self.defects = self.options["defects"].split(", ")

    def transaction(self, steps):
        with mutex:
            self.snapshot = clock[0]
        self.touched, self.written = set(), {}
        done = [[f, key, self.execute(statement)] for f, key, statement in steps]
        is_unknown = "unknown commits" in self.defects and len(done) == 3
        with mutex:
            if any(time > self.snapshot for key in self.touched for time, _ in versions.get(key, ())):
                raise Conflict("could not serialize")
            if not is_unknown or random.random() < 0.5:
                clock[0] += 1
                for key, value in self.written.items():
                    versions.setdefault(key, []).append((clock[0], value))
        reads = [step for step in done if step[2] == [["1"]]]
        if reads and "one wrong read" in self.defects and once.acquire(blocking=False):
            reads[0][2] = [["0"]]
        if is_unknown:
            raise TimeoutError(110, "no response to COMMIT")
        return done

    def get(self, key, is_tracked=True):
        self.touched |= {key} if is_tracked else set()
        visible = [value for time, value in versions.get(key, ()) if time <= self.snapshot]
        return self.written.get(key, visible[-1] if visible else None)

    def execute(self, statement):
        texts = re.findall("'(.*?)'", statement)
        if statement.startswith("SELECT id"):
            self.final_reads += 1
            if "lag" in self.defects and self.final_reads % 3:
                self.snapshot //= 2
            keys = [key for key in list(versions) if texts[0] <= key <= texts[1]]
            return [[key, value] for key in keys if (value := self.get(key, is_tracked=False))]
        if "BETWEEN" in statement:
            found = [key for key in texts if self.get(key, "phantoms" not in self.defects)]
            return [[self.get(key)] for key in found]
        if "FOR UPDATE" in statement and "no locks" in self.defects:
            raise Conflict("syntax error")
        if statement.startswith("SELECT"):
            value = self.get(texts[0], "FOR UPDATE" not in statement or "untracked locks" not in self.defects)
            return [[value]] if value else []
        if statement.startswith("UPDATE"):
            return self.change(texts[1], texts[0], self.get(texts[1], "blind updates" not in self.defects))
        if statement.startswith("DELETE"):
            return self.change(texts[0], None, self.get(texts[0]))
        if "DO UPDATE" in statement:
            return self.change(texts[0], texts[1], True)
        return sum(self.change(key, value, not self.get(key)) for key, value in zip(texts[::2], texts[1::2]))

    def change(self, key, suffix, has_effect):
        if has_effect:
            old = self.get(key) or ""
            self.written[key] = suffix and old + suffix
        return int(bool(has_effect))
'''


def venue_of(system):
    return Venue(system, {"n1": "n1"}, SceneTable("postgresql", "scene", ["id", "val"]), "serializable")


def search(directory, defects, is_enough):
    with database_in_client(directory, SERVER, f"{{defects: '{defects}'}}") as system:
        scenes = SceneSearch(venue_of(system), "serializable", 1, lambda: is_enough(scenes.report))
        return scenes.run(300)


@pytest.mark.long
def test_three_planted_bugs_give_three_findings(tmp_path):
    report = search(
        tmp_path,
        "phantoms, untracked locks, blind updates",
        lambda report: len(report.proofs) > 2 and report.scenes > 4000,
    )
    assert sorted(proof.needs[0] for proof in report.proofs) == ["locking read", "range read", "update"]
    assert {(proof.anomaly, proof.recurrences, proof.repeats) for proof in report.proofs} == {("write skew", 20, 20)}


@pytest.mark.long
@pytest.mark.parametrize("defect", ["unknown commits", "lag"])
def test_an_unknown_outcome_or_a_stale_final_read_is_no_violation(tmp_path, defect):
    report = search(tmp_path, defect, lambda report: report.scenes > 300)
    assert (report.proofs, report.doubt) == ([], "")


@pytest.mark.long
def test_a_violation_that_never_recurs_is_reported_with_that_count(tmp_path):
    with database_in_client(tmp_path, SERVER, "{defects: one wrong read}") as system:
        reports = (SceneSearch(venue_of(system), "serializable", seed).run(0.1) for seed in range(100))
        (proof,) = next(report.proofs for report in reports if report.proofs)
    assert (proof.anomaly, proof.recurrences, proof.repeats) == ("no order", 0, 20)
    assert "-- '0'" in proof.script.replace("waits, then ", "")


def test_a_rejected_kind_of_statement_is_left_out_and_named(tmp_path):
    report = search(tmp_path, "no locks", lambda report: True)
    assert list(report.unsupported) == ["locking read"]
    assert "syntax error" in report.sentence
    assert report.conclusive


@pytest.mark.long
def test_only_levels_with_a_strong_promise_get_scenes(tmp_path):
    promises = {"read committed": "read-committed", "repeatable read": "snapshot-isolation"}
    with database_in_client(tmp_path, SERVER, "{defects: none}") as system:
        reports = list(search_levels(venue_of(system), promises | {"serializable": "strict-serializable"}, 0, seed=1))
    assert [(report.level, report.required) for report in reports] == [
        ("serializable", "serializable"),
        ("repeatable read", "snapshot-isolation"),
    ]
