"""A replica or its restart is blamed only if its response lacked the write, and it did not turn out to have kept it."""

import pytest

from tests.support.recorded_traffic import MILLISECOND, ScriptedCluster, http_request, http_response

pytestmark = pytest.mark.slow

OLDER = 1_000_015
OLD = 1_000_020
NEW = 1_000_025
KEY = "k1.0"
RESTARTED = "n1 had received the write, restarted, and then lacked it"
OLDER_STATE = "n1 had already received the write, but answered from an older state"
MISSING = "had received the write, and it was missing after a restart"
GET = http_request(f"/get/{KEY}", {})
TEXT_GET = f"GET {KEY}\r\n".encode()
NULL = http_response({"value": None})


def with_status(status, body=b"no"):
    return b"HTTP/1.1 %d Status\r\nContent-Length: %d\r\n\r\n%b" % (status, len(body), body)


def cluster(*earlier_values):
    """Return a run in which n3 misses the last write, and all replicas restart."""
    run = ScriptedCluster()
    for number, value in enumerate(earlier_values):
        run.replicated_write(700 + 100 * number, value, KEY)
    run.write(3000, "n1", NEW, KEY)
    run.append(3002, "n1", "n2", NEW, KEY)
    run.fault("kill", 5000, 5500, "n1", "n2", "n3")
    return run


def consult(run, peer, response, request=GET):
    there, back = run.wire.connect("n3", peer)
    there.send(8002 * MILLISECOND, request)
    if response:
        back.send(8003 * MILLISECOND, response)


@pytest.mark.parametrize(
    ("request_data", "response"),
    [
        *((GET, with_status(status)) for status in (307, 409, 429, 500, 503)),
        (GET, http_response({"value": None, "error": "recovering"})),
        (TEXT_GET, b"-LOADING the dataset is being loaded\r\n"),
        (TEXT_GET, b"SERVER_ERROR recovering\r\n"),
        (TEXT_GET, b'{"type": "error", "code": 11}\n'),
    ],
)
@pytest.mark.parametrize("peers", [["n1"], ["n1", "n2"]])
def test_an_error_does_not_show_that_a_replica_lacks_the_write(request_data, response, peers):
    run = cluster()
    run.read(8000, "n3", None, KEY)
    for peer in peers:
        consult(run, peer, response, request_data)
    assert run.lines()[0] == f"n3 answered from its own copy after an error from {' and '.join(peers)}"


@pytest.mark.parametrize(
    ("request_data", "response"),
    [
        (GET, NULL),
        (GET, with_status(404)),
        (GET, http_response({"error": "not found"})),
        (GET, http_response({"value": None, "error": ""})),
        (TEXT_GET, b"$-1\r\n"),
        (TEXT_GET, b"-ERR no such key\r\n"),
    ],
)
def test_an_unknown_key_is_no_error(request_data, response):
    run = cluster()
    run.read(8000, "n3", None, KEY)
    consult(run, "n1", response, request_data)
    assert run.lines()[0] == RESTARTED


def test_an_error_is_named_next_to_the_replicas_that_answered():
    run = cluster()
    run.read(8000, "n3", None, KEY)
    consult(run, "n1", with_status(503))
    consult(run, "n4", NULL)
    assert run.lines()[0] == (
        "n3 answered after hearing only from n4, which the write had not reached, apart from an error from n1"
    )


@pytest.mark.parametrize(
    ("response", "cause"),
    [
        (NULL, f"n1 and n2 {MISSING}"),
        (with_status(404), f"n1 and n2 {MISSING}"),
        (http_response({"value": OLDER}), f"n1 and n2 {MISSING}"),
        (http_response({"value": NEW}), ""),
        (http_response({"index": 7}), ""),
    ],
)
def test_a_quorum_read_may_return_another_value_than_the_restarted_replicas(response, cause):
    run = cluster(OLDER, OLD)
    run.read(8000, "n3", OLD, KEY)
    for peer in ("n1", "n2"):
        consult(run, peer, response)
    assert run.lines()[0] == cause


@pytest.mark.parametrize("response", [with_status(503), None])
def test_a_quorum_read_blames_only_the_replicas_that_answered(response):
    run = cluster(OLD)
    run.read(8000, "n3", OLD, KEY)
    consult(run, "n1", NULL)
    consult(run, "n2", response)
    assert run.lines()[0] == f"n1 {MISSING}"


@pytest.mark.parametrize(("delivery", "cause"), [(None, OLDER_STATE), (8300, RESTARTED), (8900, OLDER_STATE)])
@pytest.mark.parametrize("is_sent_to_peer", [False, True])
def test_a_restart_is_not_blamed_if_the_replica_has_kept_the_write(delivery, cause, is_sent_to_peer):
    run = cluster(OLD)
    run.read(8000, "n1", OLD, KEY)
    if delivery:
        run.append(delivery, "n2", "n1", NEW, KEY)
    if is_sent_to_peer:
        run.append(8600, "n1", "n3", NEW, KEY)
    else:
        run.read(8600, "n1", NEW, KEY)
        cause = cause.replace(RESTARTED, "n1 restarted, and temporarily answered from an older state")
    assert run.lines()[0] == cause


def test_a_write_that_survived_one_restart_can_be_lost_in_the_next():
    run = cluster(OLD)
    run.append(6000, "n1", "n2", NEW, KEY)
    run.fault("kill", 7000, 7500, "n1")
    run.read(8000, "n1", OLD, KEY)
    assert run.lines()[0] == RESTARTED


@pytest.mark.parametrize(("keepers", "cause"), [(["n1"], f"n2 {MISSING}"), (["n1", "n2"], "")])
def test_a_quorum_read_does_not_blame_the_replicas_that_have_kept_the_write(keepers, cause):
    run = cluster(OLD)
    run.read(8000, "n3", OLD, KEY)
    for peer in ("n1", "n2"):
        consult(run, peer, http_response({"value": OLD}))
    for keeper in keepers:
        run.read(8600, keeper, NEW, KEY)
    assert run.lines()[0] == cause


@pytest.mark.parametrize(("has_kept", "kind"), [(False, "restart"), (True, "not received")])
def test_restarts_do_not_explain_a_missing_write_that_a_replica_has_kept(has_kept, kind):
    run = cluster(OLD)
    run.message(8002, "n1", "n3", {}, "/ping")
    run.read(8000, "n3", OLD, KEY)
    if has_kept:
        run.read(8600, "n1", NEW, KEY)
    assert run.explanation(anomaly="missing write").cause_kind == kind


@pytest.mark.parametrize(("keepers", "kind"), [([], "restart"), (["n1", "n2"], "election")])
def test_a_takeover_is_not_blamed_on_restarts_that_lost_nothing(keepers, kind):
    run = cluster(OLD)
    run.leaders.append((6000, "n3"))
    run.read(8000, "n3", OLD, KEY)
    for keeper in keepers:
        run.read(8600, keeper, NEW, KEY)
    assert run.explanation().cause_kind == kind


@pytest.mark.parametrize(
    ("expected", "response", "is_blamed"),
    [
        (OLD, None, False),
        (OLD, with_status(503), False),
        (OLD, with_status(409), False),
        (OLD, http_response({"ok": True}), True),
        (NEW, with_status(503), False),
        (NEW, with_status(409), True),
    ],
)
@pytest.mark.parametrize("other_key", [KEY, "k5.0"])
def test_a_forwarded_cas_blames_only_a_replica_that_answered_it(expected, response, is_blamed, other_key):
    run = cluster(OLD)
    body = {"from": expected, "to": NEW + 1}
    run.message(8001, "client", "n3", body, f"/cas/{KEY}")
    run.operation(8000, 8010, "n3", "cas", KEY, [expected, NEW + 1], result=expected == OLD)
    consult(run, "n1", response, http_request(f"/cas/{KEY}", body))
    run.message(8004, "n3", "n1", {}, f"/get/{other_key}", response={"value": None})
    assert run.lines()[0] == (RESTARTED if is_blamed else "")
