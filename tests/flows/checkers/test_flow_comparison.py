"""What the `flows` checker compares of a state, and when it does not trust an observer."""

from __future__ import annotations

import itertools
import json
import random
import time

import pytest

from rashomon.checking.history.flow_trials import FlowTrial, ObservedValue, Schedule, StepFault
from rashomon.flows.checkers.harm import is_queue_bookkeeping
from rashomon.harness.systems.hashed_secrets import redact_json
from tests.support.flow_histories import PAY, UPDATE, Payments, fields_of, notes_of, response
from tests.support.tiers import first_is_fast


@pytest.mark.slow
def test_sequences_that_count_in_step_may_fall_out_of_step():
    sequence = itertools.count(1)

    def show(run, count, step=1):
        orders = [{"id": next(sequence), "user": user} for user in ("ann", "bob")[:count]]
        ids = [order["id"] for order in orders][::step]
        payments = [order | {"id": id, "order_id": order["id"]} for id, order in zip(ids, orders, strict=True)]
        return {"orders": orders, "payments": payments}

    def crossed(run):
        state = show(run, 2, step=-1)
        return state | {"payments": [payment | {"order_id": payment["id"]} for payment in state["payments"]]}

    assert Payments(show).search(lambda run: show(run, 2, step=-1)).verdict == "valid"
    assert fields_of(Payments(show).search(crossed)) == ["shop.orders.*.id (linked rows)"]


@pytest.mark.slow
def test_a_column_is_compared_in_the_rows_in_which_it_is_constant():
    def show(run, count):
        return [{"name": "etag", "value": f"e{len(run.events)}"}, {"name": "paid", "value": count}]

    assert Payments(show).search().verdict == "valid"
    assert fields_of(Payments(show).search(lambda run: show(run, 1))) == ["shop.*.value"]


def test_each_row_of_shared_data_is_compared_by_its_change():
    moved = []

    def show(run, count):
        moved.append(count)
        return [{"owner": "ann", "balance": 1000 - sum(moved)}, {"owner": "bob", "balance": sum(moved)}]

    assert Payments(show).search().verdict == "valid"
    assert "-1, +1     one at a time: -2, +2" in Payments(show).search(lambda run: show(run, 1)).findings[0].sentence


def test_random_values_from_a_small_range_may_be_equal_once():
    print("seed", seed := 1)
    rng = random.Random(seed)
    run = Payments(lambda run, count: [{"desk": desk} for desk in rng.sample(range(9), count)])
    result = run.hold(lambda run: [{"desk": 3}, {"desk": 3}]).search()
    assert (result.verdict, "shop.*.desk (duplicates)" in notes_of(result)) == ("valid", True)


@pytest.mark.slow
@pytest.mark.parametrize("has_unique", [True, False])
@pytest.mark.parametrize(("page", "verdict"), [(slice(8), "unknown"), (slice(-8, None), "valid")])
def test_a_page_that_fills_up_is_trusted_only_if_it_shows_the_newest_rows(page, verdict, has_unique):
    rows = []

    def show(run, count):
        for _ in range(count):
            rows.append({"id": len(rows), "name": run.unique if has_unique else "ann"})
        return {"paid": count, "rows": rows[page]}

    result = Payments(show).search()
    assert (result.verdict, "stopped seeing" in result.sentence) == (verdict, verdict == "unknown")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seen", "reason"),
    [
        (ObservedValue(302, "", "/login?next=/shop"), "status 302 to /login"),
        (ObservedValue(200, {"data": None, "errors": [{"message": "only for staff"}]}), "only for staff"),
    ],
)
def test_an_observer_without_data_is_named(seen, reason):
    result = Payments(lambda run, count: seen).search()
    assert (result.verdict, "never succeeded" in result.sentence, reason in result.sentence) == ("unknown", True, True)


def test_a_404_or_a_redirect_that_depends_on_the_actions_is_a_state():
    assert Payments(lambda run, count: ObservedValue(404 if count else 200, {})).search().verdict == "valid"
    assert Payments(lambda run, count: ObservedValue(302, "", "/gone" if count else "/a")).search().verdict == "valid"


@pytest.mark.slow
def test_an_observer_whose_login_expires_is_named():
    result = Payments(lambda run, count: ObservedValue(401, {}) if len(run.events) > 16 else {"paid": count}).search()
    assert (result.verdict, "no data in some serial trials (status 401" in result.sentence) == ("unknown", True)


def rows(run, count, **tables):
    inserted = {"accounts": [{"name": run.unique, "paid": count}], **tables}
    return {table: {"inserted": rows} for table, rows in inserted.items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("table", "status", "verdict"),
    [("errors", 500, "valid"), ("locks", 500, "violation"), ("errors", 200, "violation")],
)
def test_only_an_unused_table_after_an_error_is_an_error_log(table, status, verdict):
    run = Payments(rows, databases=("shop",))
    result = run.search(lambda run: rows(run, 2, **{table: [{"id": 1}]}), [response(), response(status)])
    assert (result.verdict, "records of the failure" in notes_of(result)) == (verdict, verdict == "valid")


@pytest.mark.slow
@pytest.mark.parametrize("pattern", ["visits", "visits.total", "shop.visits.total", "total", "accounts.total"])
def test_ignore_takes_tables_and_columns(pattern):
    run = Payments(
        lambda run, count: rows(run, count, visits=[{"total": count}]), databases=("shop",), ignore=(pattern,)
    )
    result = run.search(lambda run: rows(run, 2, visits=[{"total": 1}]))
    assert result.verdict == ("violation" if pattern == "accounts.total" else "valid")
    assert pattern in notes_of(result)


@pytest.mark.slow
def test_two_successful_deletions_by_post_are_a_note():
    run = Payments(lambda run, count: {} if count else rows(run, 0), [response(), response(404)], databases=("shop",))
    result = run.search(responses=[response(), response()])
    assert (result.verdict, "both deletions succeeded" in notes_of(result)) == ("valid", True)


@pytest.mark.parametrize(
    "body",
    [
        {"api_key": "hunter22"},
        {"tokens": [{"value": "hunter22"}]},
        {"secrets": {"hunter22hunter22": 1}},
        {"payload": '{"password": "hunter22"}'},
        {"otp_token": "222222"},
    ],
)
def test_a_secret_is_hidden_but_comparable(body):
    other = json.loads(json.dumps(body).replace("22", "33"))
    text = json.dumps(redact_json(body))
    assert ("hunter22" in text, '"222222"' in text) == (False, False)
    assert redact_json(body) == redact_json(body) != redact_json(other)


def test_amounts_times_and_states_are_no_secrets():
    body = {"tokens_used": "1500000", "token": {"expires": "2031-01-01T00:00:00Z", "status": "REVOKED"}}
    assert redact_json(body) == body


@pytest.mark.parametrize(("left", "verdict"), [(15, "unknown"), (20, "valid")])
def test_one_odd_serial_trial_does_not_excuse_repeated_damage(left, verdict):
    odd_amounts = []
    run = Payments(lambda run, count: {"count": count, "paid": odd_amounts.pop() if odd_amounts else 10 * count})
    odd_amounts.append(25)
    result = run.search(lambda run: {"count": 2, "paid": left})
    assert result.verdict == verdict
    assert ("always left an unusual shop.paid" in result.sentence) == (verdict == "unknown")


@pytest.mark.slow
def test_an_amount_that_varies_slightly_is_compared_by_its_size():
    def show(run, count):
        return {"remaining_ms": max(0, count * 3_600_000 - len(run.events) ** 2 % 89)}

    assert Payments(show).search().verdict == "valid"
    assert "<about 7200000>" in Payments(show).search(lambda run: show(run, 1)).findings[0].sentence


@pytest.mark.slow
@pytest.mark.parametrize("text", first_is_fast(["${:,.2f}", "We have raised ${:,} so far", "USD {:,.2f}", "{},50 €"]))
def test_a_formatted_total_is_compared_by_its_change(text):
    def search(payments):
        total = [900]

        def show(run, count):
            total.append(25 * count)
            return {"raised": text.format(sum(total))}

        return Payments(show).search(lambda run: show(run, payments)).verdict

    assert (search(2), search(1)) == ("valid", "violation")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("left", "paid", "verdict"),
    [("cancelled", 1, "valid"), (409, 1, "valid"), ("pending", 1, "violation"), ("cancelled", 2, "violation")],
)
def test_a_refused_request_may_record_its_failure_and_nothing_else(left, paid, verdict):
    run = Payments(lambda run, count: rows(run, count, orders=[{"status": "paid"}] * count), databases=("shop",))
    orders = [{"status": "paid"}, {"status": left}]
    assert run.search(lambda run: rows(run, paid, orders=orders), [response(), response(409)]).verdict == verdict


@pytest.mark.parametrize(
    ("fault", "fields", "is_harmless"),
    [
        (StepFault("kill", "request", "worker", True), ["jobs.*.attempts", "jobs.*.last_error"], True),
        (StepFault("kill", "request", "worker", True), ["jobs.*.attempts", "jobs.*.status"], False),
        (StepFault("kill", "request", "worker", True), ["payment_attempts.*.amount"], False),
        (StepFault("kill", "request", "api"), ["users.*.attempts"], False),
        (None, ["users.*.attempts"], False),
        (None, ["jobs.*.claim.(duplicates)"], True),
        (None, ["invoices.*.number.(duplicates)"], False),
    ],
)
def test_the_bookkeeping_of_a_queue(fault, fields, is_harmless):
    trial = FlowTrial(0, Schedule("fault" if fault else "hold", (PAY,), UPDATE, fault), None)
    assert is_queue_bookkeeping(trial, [tuple(name.split(".")) for name in fields]) == is_harmless


def day(number, pattern):
    return time.strftime(pattern, time.gmtime(1_800_000_000 + number * 86400))


@pytest.mark.slow
@pytest.mark.parametrize(
    "page",
    [
        lambda total: {"stamps": total % 6},
        lambda total: {"used": f"{total * 2.27:.1f} MB"},
        lambda total: day(30 * total, "<p>Your plan renews on %B %d, %Y</p>"),
        lambda total: day(30 * total, "until %d %b %Y, %I:%M %p"),
        lambda total: day(30 * total, "until %d.%m.%Y"),
    ],
)
def test_a_shared_value_may_wrap_around_be_rounded_or_be_a_written_date(page):
    def search(payments):
        counts = []

        def show(run, count):
            counts.append(count)
            return page(sum(counts))

        return Payments(show).serial(2, 2).search(lambda run: show(run, payments)).verdict

    assert (search(2), search(1)) == ("valid", "violation")


def test_times_that_do_not_follow_the_clock_must_stay_distinct():
    slots = itertools.count(4)

    def show(run, count):
        return [day(next(slots) / 96, "%Y-%m-%dT%H:%M:%S") for _ in range(count)]

    assert Payments(show).search().verdict == "valid"
    assert fields_of(Payments(show).search(lambda run: show(run, 1) * 2)) == ["shop.* (duplicates)"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "page",
    [
        lambda names: "".join(f'<item id="{number}"><by>{name}</by></item>' for number, name in enumerate(names)),
        lambda names: "".join(f"{name},{chr(65 + number)}{'X77'[number % 3]}\n" for number, name in enumerate(names)),
        lambda names: "".join(f"<li>\n<b>{name}</b>\n</li>\n" for name in names[-8:]),
    ],
    ids=["markup in one line", "codes without digits", "the newest rows"],
)
def test_the_rows_of_a_text_are_counted(page):
    def search(payments):
        names = []

        def show(run, count):
            names.extend([run.unique] * count)
            return page(names)

        return Payments(show).serial(1, 1, 1).search(lambda run: show(run, payments)).verdict

    assert (search(2), search(3)) == ("valid", "violation")


def test_ids_that_only_an_action_creates_are_no_counter():
    ids = itertools.count(1)

    def show(run, count, step=1):
        new = [next(ids) for _ in range(count)][::step]
        return {"sold": new[:1], "waiting": new[1:]}

    assert Payments(show).search(lambda run: show(run, 2, step=-1)).verdict == "valid"


def test_a_random_token_that_happens_to_have_only_digits_is_no_time():
    payments = Payments(lambda run, count: {"paid": count, "etag": f"9f3c{len(run.events):04x}be7a"})
    assert payments.hold(lambda run: {"paid": 2, "etag": "002302216208"}).search().verdict == "valid"
