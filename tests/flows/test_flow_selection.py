"""Which messages of a request get a hold, and which get a fault."""

from __future__ import annotations

from rashomon.checking.history.flow_trials import HoldPoint, Schedule, TrialMessage
from rashomon.flows.fault_selection import RequestProfile, rank_messages
from rashomon.flows.hold_selection import holds_against_request, holds_against_workers
from rashomon.flows.messages import middle_rounds, renumbered


def request(*statements):
    messages = []
    for text in statements:
        verb, *tables = text.split()
        writes = verb in ("UPDATE", "INSERT")
        messages.append(TrialMessage(0, HoldPoint("api", "db", text, 1), 0, tuple(tables), writes))
    return renumbered(messages)


def chances(holds):
    return {str(hold.point): hold.chance.name for hold in holds}


REDEEM = request(
    "BEGIN", "SELECT coupons", "SELECT users", "SELECT credits", "UPDATE coupons", "INSERT credits", "COMMIT"
)


def test_another_request_is_most_dangerous_before_a_write_or_a_commit():
    assert chances(holds_against_request(REDEEM, REDEEM)) == {
        "BEGIN": "UNLIKELY",
        "SELECT coupons": "UNLIKELY",
        "SELECT users": "UNLIKELY",
        "SELECT credits": "POSSIBLE",
        "UPDATE coupons": "LIKELY",
        "INSERT credits": "LIKELY",
        "COMMIT": "LIKELY",
    }
    assert set(chances(holds_against_request(REDEEM, request("UPDATE orders"))).values()) == {"UNLIKELY"}


def test_workers_compete_only_after_the_first_write():
    assert chances(holds_against_workers(REDEEM, True)) == {"INSERT credits": "POSSIBLE", "COMMIT": "LIKELY"}
    assert chances(holds_against_workers(REDEEM, False)) == {"INSERT credits": "UNLIKELY", "COMMIT": "UNLIKELY"}


def test_a_savepoint_does_not_end_the_transaction():
    messages = request("SAVEPOINT", "UPDATE coupons", "RELEASE", "COMMIT")
    assert chances(holds_against_request(messages, messages))["COMMIT"] == "LIKELY"


def test_a_loop_keeps_its_first_rounds_and_its_last():
    assert {point.occurrence for point in middle_rounds(request(*["UPDATE items"] * 7))} == {5, 6}


def test_a_write_outside_a_transaction_ranks_as_a_commit():
    messages = request("INSERT log", "BEGIN", "UPDATE coupons", "COMMIT", "SELECT coupons", "COMMIT")
    assert [rank.name for rank in rank_messages(messages)] == ["COMMIT", "READ", "WRITE", "COMMIT", "READ", "READ"]


def test_each_fault_has_its_steps():
    profile = RequestProfile(request("UPDATE coupons", "COMMIT"), "api", HoldPoint("client", "api", "POST /redeem", 1))
    candidates = [
        candidate for name in ("reset", "lose-response", "kill") for candidate in profile.candidates(name, False)
    ]
    assert [Schedule("fault", (), candidate.point, candidate.fault).fault_name for candidate in candidates] == [
        "reset api before UPDATE coupons",
        "reset api before COMMIT",
        "lose-response api after UPDATE coupons",
        "lose-response api after COMMIT",
        "lose-response the client after POST /redeem",
        "kill api after UPDATE coupons",
        "kill api after COMMIT",
        "kill api before COMMIT",
        "kill db after the acknowledgment",
        "kill api after the acknowledgment",
    ]
