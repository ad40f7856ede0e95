"""What the traffic shows about the replicas' parts, and about the replicas that a reader has consulted."""

import pytest

from tests.support.packet_runs import KEY, NEW, OLD, PacketRun, ms, operation_at

GET = b"GET /kv/k0.0 HTTP/1.1\r\n\r\n"


def ok(body):
    return b"HTTP/1.1 200 OK\r\n\r\n" + body


def with_samples(*routes, replica="n1"):
    """Return a run without roles, with one write for each route, such as `"n1>n2 n1>n3"`."""
    run = PacketRun()
    run.leaders = []
    for number, route in enumerate(routes, 1):
        run.operation(number, number + 10, replica, "write", f"s{number}", 9_000_000 + number)
        for hop in route.split():
            run.send(20 + number, *hop.split(">"), b"%d" % (9_000_000 + number))
    return run


def test_the_traffic_of_clients_is_no_traffic_between_replicas():
    run = PacketRun()
    run.exchange(1, "client", "n1", b"request", b"response")
    assert not run.recorded().has_traffic


@pytest.mark.slow
@pytest.mark.parametrize(("is_plain", "shown"), [(True, "walrus 1000025"), (False, "*** 1000025")])
def test_only_the_messages_of_a_built_in_protocol_are_known_to_have_no_secret(is_plain, shown):
    run = PacketRun()
    run.operation(1000, 1010, "n1", "write", KEY, NEW)
    run.send(1002, "n1", "n2", b"walrus 1000025")
    recorded = run.recorded(is_plain)
    value = recorded.follow(str(NEW))
    assert value.for_results(value.messages[0], recorded.excerpts).body == {"text": shown}


@pytest.mark.parametrize(("first_packet_at", "is_followed"), [(999, True), (1000, False)])
def test_a_write_from_before_the_kept_traffic_is_not_followed(first_packet_at, is_followed):
    run = PacketRun()
    run.operation(1000, 1010, "n1", "write", KEY, NEW)
    run.send(first_packet_at, "n1", "n2", b"heartbeat")
    assert (run.recorded(is_complete=False).follow(str(NEW)) is not None) == is_followed


# ---- Peers


@pytest.mark.parametrize(
    ("routes", "peers"),
    [
        (["n1>n2", "n1>n2", "n1>n3", ""], ["n1", "n2"]),
        (["n1>n2", "n1>n2", "n1>n3", "n1>n3"], ["n1"]),
        (["n1>n3 n3>n2"] * 3, ["n1"]),
    ],
)
def test_replicas_of_one_part_are_peers_if_they_exchange_most_of_the_visible_samples(routes, peers):
    parts = {"n1": "application", "n2": "application", "n3": "database"}
    assert with_samples(*routes).recorded(parts=parts).peers_of("n1") == peers


def test_the_replicas_of_a_built_in_protocol_are_peers():
    assert PacketRun().recorded(is_plain=True).peers_of("n2") == ["n1", "n2", "n3"]


@pytest.mark.parametrize(
    ("routes", "factor"),
    [([], 3), (["n1>n2 n1>n3"] * 3, 3), (["n1>n2", "n1>n3", "n1>n2 n1>n3"], 2), (["n1>n2", "n1>n3", ""], 1)],
)
def test_the_replication_factor_is_the_smallest_number_of_copies_of_a_key(routes, factor):
    assert with_samples(*routes).recorded().replication_factor(["n1", "n2", "n3"]) == factor


@pytest.mark.parametrize(
    ("routes", "expected"), [(["n1>n2 n1>n3"] * 3, True), (["n1>n2 n2>n3"] * 3, False), ([], False)]
)
def test_a_replica_replicates_if_it_sends_the_writes_of_its_clients_to_several_others(routes, expected):
    assert with_samples(*routes).recorded().replicates("n1") == expected


def test_with_roles_a_follower_forwards_writes():
    recorded = PacketRun().recorded()
    assert [recorded.forwards(node, ms(1000)) for node in ("n1", "n2")] == [False, True]


@pytest.mark.parametrize(
    ("routes", "expected"),
    [(["n1>n2 n2>n3 n2>n1"] * 3, True), (["n1>n2", "n1>n2", "n1>n2 n1>n3"], False), (["n1>n2"] * 2, False)],
)
def test_without_roles_each_sample_must_have_left_its_replica_once(routes, expected):
    assert with_samples(*routes).recorded().forwards("n1", ms(1000)) == expected


def test_senders_are_those_whose_data_arrived_within_the_uncertainty_of_the_clock():
    run = PacketRun()
    for at, source in [(94, "n4"), (95, "n2"), (205, "n3"), (206, "n5")]:
        run.send(at, source, "n1", b"data")
    run.send(150, "n4", "n1", b"data", is_lost=True)
    run.send(150, "n5", "n2", b"data")
    assert run.recorded(uncertainty_ns=ms(5)).senders("n1", ms(100), ms(200)) == ["n2", "n3"]


# ---- A read by n2 from 1000 to 1010 ms


@pytest.fixture
def run():
    run = PacketRun()
    run.operation(100, 110, "n1", "write", KEY, OLD)
    run.operation(1000, 1010, "n2", "read", KEY, None)
    return run


def about_the_read(run, question, *arguments, **options):
    recorded = run.recorded(**options)
    return getattr(recorded, question)(operation_at(recorded, 1000), "n2", *arguments)


def test_a_reader_has_consulted_the_replicas_to_which_it_sent_the_key(run):
    run.send(1001, "n2", "n1", GET)
    run.send(1001, "n2", "n3", b"GET /kv/k1.0 HTTP/1.1\r\n\r\n")
    run.send(1001, "n2", "n3", ok(b"k0.0"))
    run.send(1001, "n1", "n3", GET)
    run.send(1011, "n2", "n3", GET)
    assert about_the_read(run, "receivers_of_key") == ["n1"]


@pytest.mark.parametrize(("body", "receivers"), [(b"%300d" % OLD, []), (b"%301d" % OLD, ["n1"])], ids=["near", "far"])
def test_a_request_with_a_value_in_its_body_is_a_write_of_another_client(run, body, receivers):
    there, _ = run.wire.connect("n2", "n1")
    there.send(ms(1001), b"PUT /kv/k0.0 HTTP/1.1\r\n\r\n")
    there.send(ms(1002), body)
    assert about_the_read(run, "receivers_of_key") == receivers


def test_a_value_after_the_response_belongs_to_the_next_request(run):
    there, _ = run.exchange(1001, "n2", "n1", GET, ok(b"null"))
    there.send(ms(1003), b"PUT /kv/k1.0 HTTP/1.1\r\n\r\n1000020")
    assert about_the_read(run, "receivers_of_key") == ["n1"]


def test_a_replica_that_responded_only_with_errors_has_failed(run):
    error = b"HTTP/1.1 503 Unavailable\r\n\r\n"
    for at, node, response in [(1001, "n1", error), (1003, "n1", ok(b"null")), (1001, "n3", error)]:
        run.exchange(at, "n2", node, GET, response)
    assert (about_the_read(run, "responders"), about_the_read(run, "failed_responders")) == (["n1"], ["n3"])


@pytest.mark.parametrize(("response_at", "responders"), [(1015, ["n1"]), (1016, [])])
def test_a_response_must_arrive_during_the_read_within_the_uncertainty_of_the_clock(run, response_at, responders):
    run.exchange(1001, "n2", "n1", GET, ok(b"null"), response_at)
    assert about_the_read(run, "responders", uncertainty_ns=ms(5)) == responders


@pytest.mark.parametrize(
    ("request_data", "is_lost", "data_at", "responders"),
    [
        (b"get k0.0", False, 1005, ["n1"]),
        (GET, False, 1005, []),
        (b"get k0.0", True, 1005, []),
        (b"get k0.0", False, 1001, []),
        (b"get k0.0", False, 1011, []),
    ],
)
def test_only_other_protocols_than_http_may_respond_on_another_connection(
    run, request_data, is_lost, data_at, responders
):
    run.send(1002, "n2", "n1", request_data, is_lost=is_lost)
    run.send(data_at, "n1", "n2", b"data")
    assert about_the_read(run, "responders") == responders


@pytest.mark.parametrize(
    ("response", "has_value", "has_state"),
    [
        (ok(b"1000020"), True, True),
        (ok(b"null"), False, True),
        (ok(b'{"index": 17}'), False, False),
        (b"HTTP/1.1 503 Unavailable\r\n\r\n1000020", False, False),
        (b"value 1000020", False, True),
    ],
)
def test_a_response_shows_the_state_of_its_sender_if_it_has_a_value_or_says_that_there_is_none(
    run, response, has_value, has_state
):
    run.exchange(1001, "n2", "n1", GET, response)
    run.exchange(1001, "n2", "n3", GET, ok(b"1000020"))
    assert about_the_read(run, "has_got_value", "n1") == has_value
    assert about_the_read(run, "has_got_state", "n1") == has_state


@pytest.mark.parametrize(("source", "key", "expected"), [("n1", KEY, True), ("n3", KEY, False), ("n1", "k1.0", False)])
def test_a_message_is_a_reply_if_its_receiver_has_sent_the_key_to_its_sender(run, source, key, expected):
    run.send(1001, "n2", "n1", b"get k0.0")
    run.send(1002, source, "n2", b"value 1000020")
    recorded = run.recorded()
    assert recorded.is_reply(recorded.follow(str(OLD)).messages[0], key) == expected


# ---- A cas by n2 from 1000 to 1010 ms


@pytest.fixture
def cas():
    run = PacketRun()
    run.operation(1000, 1010, "n2", "cas", KEY, [OLD, NEW], result=True)
    return run


def test_a_cas_that_was_not_forwarded_has_consulted_nobody(cas):
    cas.send(1001, "n2", "n1", GET)
    assert about_the_read(cas, "receivers_of_key") == []


@pytest.mark.parametrize(("at", "responders"), [(1010, ["n1"]), (1011, [])])
def test_the_requests_of_a_cas_are_those_with_its_new_value(cas, at, responders):
    cas.exchange(at, "n2", "n1", b"cas 1000025", b"ok", response_at=at)
    cas.exchange(1001, "n2", "n3", b"get k0.0", b"ok")
    cas.exchange(1001, "n1", "n3", b"append 1000025", b"ok")
    assert about_the_read(cas, "responders", uncertainty_ns=ms(5)) == responders
