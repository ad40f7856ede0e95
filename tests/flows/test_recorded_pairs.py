"""Which changes count as the effect of a recorded request, and which pairs they select."""

from __future__ import annotations

from dataclasses import replace

import pytest

from rashomon.flows.checkpoints.project import Checkpoint
from rashomon.flows.database.journal import ObservedTable, RowChange
from rashomon.flows.database.value_changes import TrialPeriod
from rashomon.flows.har.exchanges import LiteralRequest, LiteralResponse, RecordedRequest
from rashomon.flows.recordings.effects import (
    EffectFilter,
    counters_of_requests,
    kinds_of,
    possible_request_logs,
)
from rashomon.flows.recordings.pairs import MAX_PARTNERS, count_distant_pairs, rank_pairs, rank_single_requests
from rashomon.flows.recordings.replay import ReplayedRequest, leading_stamps, renewals_in, stamps_in


def change(table, old, new):
    return RowChange("", ObservedTable(table, ("id",)), old, new)


def insert(table, key, **values):
    return change(table, None, {"id": key, **values})


def update(table, key, column="name"):
    return change(table, {"id": key, column: "old"}, {"id": key, column: "new"})


class Replay(list):
    def add(self, name, *changes, user="ann", status=200, reads=()):
        sent = LiteralRequest("POST", "/", {}, b"")
        response = LiteralResponse(status)
        recorded = RecordedRequest(len(self) + 1, name.split()[0], name, user, sent, response)
        tables = frozenset([*reads, *(row.table.name for row in changes)])
        checkpoint = Checkpoint(0)
        self.append(ReplayedRequest(recorded, sent, response, 0, checkpoint, checkpoint, {"db": changes}, tables, ()))
        return self

    def pairs(self):
        """Return the pairs of different requests, in order, each with whether it is required."""
        return [(pair.name, pair.is_required) for pair in rank_pairs(self) if pair.first is not pair.second]


def test_a_common_row_comes_before_a_common_table_and_unrelated_requests_are_no_pair():
    replay = Replay().add("rename", update("posts", 1)).add("pin", update("posts", 2)).add("hide", update("posts", 1))
    replay.add("profile", update("users", 1))
    assert replay.pairs() == [("rename with hide", True), ("rename with pin", False), ("pin with hide", False)]


def test_a_deletion_is_paired_with_a_new_reference_to_its_row():
    replay = Replay().add("comment", insert("comments", 1, post_id=7)).add("delete", change("posts", {"id": 7}, None))
    assert replay.pairs() == [("comment with delete", True)]


def test_two_users_on_one_row_come_before_a_request_with_itself():
    replay = Replay().add("star", insert("stars", 1)).add("move", update("trees", 1))
    replay.add("move #2", update("trees", 1), user="bob")
    assert rank_pairs(replay)[0].name == "move with move #2"


def test_slow_requests_come_last():
    replay = Replay().add("clone", insert("repositories", 1)).add("star", insert("stars", 1))
    replay[0].seconds = 2.0
    assert [pair.first.name for pair in rank_pairs(replay)] == ["star", "clone"]


def test_a_login_gets_its_faults_after_even_a_slow_request():
    replay = Replay().add("login", insert("tokens", 1)).add("clone", insert("repositories", 1))
    replay[0].recorded = replace(replay[0].recorded, has_password=True)
    replay[1].seconds = 9.0
    assert [pair.first.name for pair in rank_single_requests(replay)] == ["clone", "login"]


def test_a_refused_user_competes_with_the_earlier_user():
    replay = Replay().add("buy", insert("orders", 1)).add("buy #2", user="bob", status=409)
    assert replay.pairs() == [("buy with buy #2", True)]


@pytest.mark.long
def test_the_number_of_pairs_is_linear_and_the_others_are_counted():
    replay = Replay()
    for number in range(300):
        replay.add(f"route{number}", update("posts", 1))
    ranked = len(rank_pairs(replay))
    assert ranked <= 300 * (MAX_PARTNERS + 1)
    assert ranked + count_distant_pairs(replay) == 300 * 301 // 2


def compared(effects, *changes):
    return {(kind.table, kind.column) for kind in kinds_of(effects.apply({"db": changes}))}


def test_only_a_table_whose_key_is_a_cookie_holds_login_sessions():
    changes = [insert("sessions", 1, token="cookie"), insert("visitors", "cookie"), insert("carts", "cookie", items=2)]
    effects = EffectFilter([])
    effects.add_sessions({"db": changes}, lambda value: value == "cookie", is_login=False)
    assert compared(effects, *changes) == {("sessions", "(inserted)"), ("carts", "(inserted)")}


NOW = 1_800_000_000
PERIOD = TrialPeriod(NOW, NOW + 1)


@pytest.mark.parametrize("column", ["last_seen", "redeemed_at"])
@pytest.mark.parametrize(
    ("old", "new", "is_stamp", "is_renewal"),
    [
        (NOW - 60, NOW, True, True),
        (None, NOW, True, False),
        (NOW - 86400, NOW, True, False),
        (NOW + 60, NOW, True, False),
        (NOW, NOW + 60, False, False),
        (1, 2, False, False),
    ],
)
def test_a_time_is_activity_if_the_run_has_renewed_it(column, old, new, is_stamp, is_renewal):
    changes = {"db": [change("users", {"id": 1, column: old}, {"id": 1, column: new})]}
    assert bool(stamps_in(changes, PERIOD)) == is_stamp
    assert bool(kinds_of(renewals_in(changes, PERIOD, NOW - 100))) == is_renewal


def test_a_row_with_another_change_is_no_activity():
    changes = [change("users", {"id": 1, "seen": NOW - 60}, {"id": 1, "seen": NOW}), update("users", 1)]
    assert renewals_in({"db": changes}, PERIOD, NOW - 100) == {"db": []}


def test_only_a_stamp_before_other_changes_can_be_incidental():
    stamp = change("orders", {"id": 1, "at": None}, {"id": 1, "at": NOW})
    stamps = stamps_in({"db": [stamp]}, PERIOD)
    requests = [stamp], [update("posts", 1), stamp], [stamp, update("posts", 1)]
    assert [leading_stamps({"db": rows}, stamps) for rows in requests] == [set(), set(), stamps]


def test_a_login_that_updates_its_user_does_not_make_that_table_a_session_store():
    changes = [update("users", "cookie"), insert("logins", 1, token="cookie")]
    effects = EffectFilter([])
    effects.add_sessions({"db": changes}, lambda value: value == "cookie", is_login=True)
    assert compared(effects, *changes) == {("users", "name")}


def test_a_request_log_has_the_path_of_its_request():
    changes = [insert("calls", 1, line="POST /leave"), update("api_usage", 1), insert("leave_requests", 1, days=2)]
    assert possible_request_logs("/leave?draft=0", {"db": changes}) == {"calls"}


def test_a_counter_of_requests_is_changed_alike_by_reads_and_writes():
    of_read = kinds_of({"db": [update("meter", 1), update("posts", 1, "views")]})
    of_write = kinds_of({"db": [update("meter", 1), update("posts", 1), update("api_usage", 1)]})
    assert counters_of_requests([of_read], [of_write]) == {"meter"}
    assert counters_of_requests([], [of_write]) == set()


def test_late_columns_are_listed_and_ignored_unless_a_request_writes_them_promptly():
    changes = [update("posts", 1, "size"), update("posts", 1, "likes"), insert("mails", 1), insert("audit", 1)]
    effects = EffectFilter(["audit"])
    effects.add_late({"db": changes[:3]})
    effects.add_prompt({"db": changes[1:2]}, {"posts"})
    assert compared(effects, *changes) == {("posts", "likes")}
    assert "mails and posts.size" in next(effects.notes())
