"""The `flows` checker, on histories of trials that are written out here."""

from __future__ import annotations

import itertools
import random
import uuid

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.history.flow_trials import (
    ActionResponse,
    FlowEnd,
    FlowPlan,
    HoldPoint,
    ObservedValue,
    PlannedRequest,
    Schedule,
    TrialMessage,
    TrialResult,
    as_json,
    flow_event,
)
from rashomon.flows.checkers.checker import FlowsChecker
from tests.support.snapshots import wording

PREFIX = "u1abcdef"
REDEEM = PlannedRequest("redeem", "n1")
SELECT, UPDATE = (HoldPoint("api", "db", text, 1) for text in ("SELECT FROM coupons", "UPDATE coupons"))
COMMIT = HoldPoint("api", "db", "COMMIT", 1)
HOLD = Schedule("hold", (REDEEM, REDEEM), UPDATE)


class Run:
    """A flow whose action succeeds once. `show(credits, unique)` returns the observer's body."""

    def __init__(
        self, show=lambda credits, unique: {"credits": credits}, method="POST", ignore=(), statuses=(200, 409)
    ):
        self.show, self.statuses, self.numbers = show, statuses, itertools.count()
        self.events = [flow_event(FlowPlan("coupons", PREFIX, (("redeem", "redeem"),), {"redeem": method}, ignore))]
        self.trial(Schedule("warm-up", (REDEEM,)), statuses[:1], 1)
        self.serial().serial()

    def trial(self, schedule, statuses, credits, overlap=None, body=None):
        unique = f"{PREFIX}{next(self.numbers):05}"
        messages = [
            TrialMessage(0, point, 0, ("coupons",), point is UPDATE, point is schedule.hold)
            for point in (SELECT, UPDATE, COMMIT)
        ]
        responses = [ActionResponse(status, body, 0, 1) for status in statuses]
        state = {"coupon": ObservedValue(200, self.show(credits, unique))}
        event = {"process": 0, "f": "trial", "key": "coupons", "value": as_json(schedule)}
        self.events.append({"type": "invoke", "index": len(self.events), **event})
        self.events.append(
            {"type": "ok", **event, "result": as_json(TrialResult(unique, responses, messages, state, overlap))}
        )
        return self

    def serial(self):
        for count in range(3):
            self.trial(Schedule("serial", (REDEEM,) * count), self.statuses[:count], min(count, 1))
        return self

    def hold(self, statuses, credits, overlap="ran", body=None):
        return self.trial(HOLD, statuses, credits, overlap, body)

    def repeated(self, *outcome, **options):
        return self.hold(*outcome, **options).serial().hold(*outcome, **options).check()

    def check(self, end=FlowEnd("coupons")):  # noqa: B008
        return FlowsChecker().check([*self.events, *([flow_event(end)] if end else [])], CheckOptions())


def test_the_window_begins_before_the_earliest_hold_that_shows_the_race():
    run = Run()
    for _ in range(2):
        run.trial(Schedule("hold", HOLD.requests, COMMIT), (200, 200), 2, "ran").serial()
    (finding,) = run.repeated((200, 200), 2).findings
    assert snapshot("`SELECT FROM coupons` and its `UPDATE coupons`") in wording(finding.sentence)


def test_a_race_is_explained_by_its_statements_and_fields():
    (finding,) = Run().repeated((200, 200), 2).findings
    assert finding.anomaly == "wrong state"
    assert finding.sentence == snapshot("""\
Race between redeem and redeem.
The second redeem ran between the first one's `SELECT FROM coupons` and its `UPDATE coupons`.
  responses        200, 200   one at a time: 200, 409
  coupon.credits   2          one at a time: 1
To accept it, add this to the flow: accept: [{pairs: [[redeem, redeem]], damage: [coupon.credits], reason: known bug}]\
""")


@pytest.mark.parametrize(
    ("statuses", "credits", "expected"),
    [
        ((409, 200), 1, "valid"),
        ((200, 200), 1, "wrong status"),
        ((409, 409), 0, "wrong status"),
        ((200, 409), 0, "wrong state"),
        ((200, 500), 1, "note"),
        ((423, 200), 1, "note"),
        ((None, 503), 0, "note"),
        ((500, 500), 1, "note"),
        ((200, 500), 2, "half-done request"),
    ],
)
def test_each_outcome_has_its_anomaly(statuses, credits, expected):
    result = Run().repeated(statuses, credits)
    found = [finding.anomaly for finding in result.findings] or [
        "note" if "note" in result.statistics else result.verdict
    ]
    assert found == [expected]
    assert result.verdict == ("valid" if expected in ("valid", "note") else "violation")


@pytest.mark.slow
def test_two_successful_deletions_and_another_body_are_notes():
    deletions = Run(method="DELETE", statuses=(204, 404)).repeated((204, 204), 1)
    body = Run().repeated((200, 409), 1, body={"stale": True})
    assert deletions.verdict == body.verdict == "valid"
    assert deletions.statistics["note"] + body.statistics["note"] == snapshot(
        [
            "coupons: in 2 trials of redeem and redeem, both deletions succeeded, but the state was that of a serial order",
            "coupons: in 2 trials of redeem and redeem, the body of a response differed, but the state was that of a serial order (redeem.stale, redeem)",
        ]
    )


@pytest.mark.parametrize("overlap", ["abandoned", "lease expired", "missed", "never started"])
def test_a_hold_that_tested_nothing_or_acted_as_a_fault_proves_nothing(overlap):
    assert Run().repeated((200, 200), 2, overlap).verdict == "unknown"


def test_a_finding_needs_a_repetition_of_its_schedule_and_of_the_serial_orders():
    once = Run().hold((200, 200), 2).serial().hold((200, 409), 1).check()
    assert (once.verdict, once.sentence) == snapshot(
        (
            "unknown",
            "coupons: redeem and redeem left coupon.credits at 2 instead of 1, but too rarely to rule out chance: run it again, or add the field to `ignore` if it is noise",
        )
    )
    assert Run().hold((200, 200), 2).hold((200, 200), 2).check().verdict == "unknown"


@pytest.mark.slow
def test_valid_is_earned():
    fine = (200, 409), 1
    results = [
        Run().check(),
        Run().hold(*fine).check(None),
        Run().hold(*fine).check(FlowEnd("coupons", "step 1 of `setup` failed")),
        Run(lambda credits, unique: {"id": str(unique)[-3:]}).hold(*fine).check(),
        Run(statuses=(404, 404)).hold((404, 404), 1).check(),
        FlowsChecker().check([], CheckOptions()),
    ]
    assert {result.verdict for result in results} == {"unknown"}
    assert [result.sentence for result in results] == snapshot(
        [
            "coupons: no schedule of redeem and redeem could be tested",
            "coupons: the run ended before all schedules were tried",
            "coupons: step 1 of `setup` failed",
            "coupons: the observers see no effect of redeem (ignored as noise: coupon.id): if its response (status 200: null) means success, add an observer that shows what it changes",
            "coupons: redeem never succeeded (status 404: null): fix the action or `setup`",
            "there is nothing to check: the history has no flow",
        ]
    )


def test_a_repeated_element_is_shown_as_the_length_of_its_array():
    run = Run(lambda credits, unique: [{"user": "alice", "number": number} for number in range(credits)])
    (race,) = run.repeated((200, 200), 2).statistics["races"]
    assert [name for name, _, _ in race["rows"]] == ["responses", "coupon (length)", "coupon.*.number"]


def noisy_json(rng):
    ids, everything = itertools.count(1), []

    def show(credits, unique):
        everything.append({"code": unique.upper(), "credits": credits})
        tags = [{"name": name, "id": next(ids)} for name in rng.sample("abcd", 4)]
        return {
            "coupons": everything[-4:],
            "tags": tags,
            "by_id": {str(next(ids)): "x", "".join(rng.sample("qwertzuiop", 8)): "y"},
            "at": f"2030-01-02T03:04:{len(everything) // 12:02}Z",
            "expires": 1_900_000_000 + len(everything) // 12,
            "trace": str(uuid.UUID(int=rng.getrandbits(128))),
        }

    return show


def noisy_text(rng):
    ids = itertools.count(1)
    return lambda credits, unique: (
        f'<input value="{rng.randbytes(20).hex()}">\n<p>#{next(ids)} {unique}: {credits} used</p>'
    )


def accumulating(rng):
    totals = [0]

    def show(credits, unique):
        totals.append(totals[-1] + credits)
        return {"total": f"{totals[-1] * 9.99:.2f}", "id": len(totals)}

    return show


def accumulating_in_list(rng):
    show = accumulating(rng)
    return lambda credits, unique: [show(credits, unique), {"total": 5, "id": 0}]


def growing_list(rng):
    rows = []

    def show(credits, unique):
        rows.extend({"id": len(rows) + number} for number in range(credits))
        return list(rows)

    return show


def growing_object(rng):
    rows = {}

    def show(credits, unique):
        rows[str(uuid.UUID(int=rng.getrandbits(128)))] = {"code": unique, "credits": credits}
        return dict(rows)

    return show


@pytest.mark.slow
@pytest.mark.parametrize(
    "make_show", [noisy_json, noisy_text, accumulating, accumulating_in_list, growing_list, growing_object]
)
def test_noise_raises_no_alarm_and_hides_no_race(make_show):
    print("seed", seed := 1)
    rng = random.Random(seed)
    assert Run(make_show(rng)).repeated((409, 200), 1).verdict == "valid"
    assert [finding.anomaly for finding in Run(make_show(rng)).repeated((200, 409), 2).findings] == ["wrong state"]


def test_a_random_key_without_digits_is_an_id():
    keys = itertools.chain(["id0x", "id1x", "QwErTyUiOpAsDfGhJkLzXcVb"], (f"id{number}x" for number in range(2, 99)))

    def show(credits, unique):
        key = next(keys)
        return {key: {"id": key, "credits": credits}}

    assert Run(show).repeated((200, 409), 1).verdict == "valid"
    assert Run(show).repeated((200, 409), 2).verdict == "violation"


@pytest.mark.slow
def test_records_under_constant_names_are_compared_separately():
    def show(credits, unique):
        return {"ann": {"id": "ann", "balance": credits}, "bob": {"id": "bob", "balance": 3 - credits}}

    assert Run(show).repeated((200, 409), 1).verdict == "valid"
    assert Run(show).repeated((200, 409), 2).verdict == "violation"


@pytest.mark.slow
@pytest.mark.parametrize(("ignore", "verdict"), [((), "violation"), (("coupon.meta",), "valid"), (("view*",), "valid")])
def test_ignore_names_more_fields(ignore, verdict):
    run = Run(lambda credits, unique: {"used": credits > 0, "meta": {"views": credits}}, ignore=ignore)
    assert run.repeated((200, 409), 2).verdict == verdict


@pytest.mark.slow
def test_a_finding_names_the_other_pairs_that_were_grouped_into_it():
    run, requests = Run(), (REDEEM, PlannedRequest("withdraw", REDEEM.replica))
    pairs = ("redeem", "redeem"), ("redeem", "withdraw")
    run.events[0] = flow_event(FlowPlan("coupons", PREFIX, pairs, {"redeem": "POST", "withdraw": "DELETE"}, ()))
    for order in (requests, requests[::-1]) * 2:
        run.trial(Schedule("serial", order), (200, 200), 0)
    run.hold((200, 200), 2).trial(Schedule("hold", requests, UPDATE), (200, 200), 1, "ran")
    (finding,) = run.serial().hold((200, 200), 2).check().findings
    assert finding.anomaly == "wrong state"
    assert finding.sentence.splitlines()[-2] == snapshot(
        "The same delay also showed an anomaly for redeem with withdraw: search again after the fix."
    )


@pytest.mark.slow
def test_a_race_that_shows_both_with_a_hold_and_at_once_is_explained_by_the_hold():
    run = Run().trial(Schedule("at once", HOLD.requests), (200, 200), 2)
    (finding,) = run.repeated((200, 200), 2).findings
    assert "`SELECT FROM coupons` and its `UPDATE coupons`" in finding.sentence


def test_a_finding_does_not_hide_that_the_search_ended_early():
    run = Run()
    assert "unfinished" not in run.repeated((200, 200), 2).statistics
    statistics = run.check(FlowEnd("coupons", "the time was up")).statistics
    assert statistics["unfinished"] == statistics["note"] == ["coupons: the time was up"]


def test_a_response_may_end_within_a_surrogate_pair():
    run = Run(lambda credits, unique: {"credits": credits, "preview": "nice \ud83d"})
    assert run.repeated((200, 409), 1).verdict == "valid"


def test_two_actions_that_send_the_same_statements_have_one_finding():
    run, mail = Run(), PlannedRequest("mail", REDEEM.replica)
    pairs = ("redeem", "redeem"), ("mail", "mail")
    run.events[0] = flow_event(FlowPlan("coupons", PREFIX, pairs, {"redeem": "POST", "mail": "POST"}, ()))
    for _ in range(3):
        run.hold((200, 200), 2).trial(Schedule("hold", (mail, mail), UPDATE), (200, 200), 2, "ran")
        run.serial().trial(Schedule("serial", (mail,)), (200,), 1).trial(
            Schedule("serial", (mail, mail)), (200, 409), 1
        )
    assert len(run.check().findings) == 1
