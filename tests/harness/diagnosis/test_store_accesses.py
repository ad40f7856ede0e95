"""A stale read or an overwritten value in a key-value service is named only if the service's messages prove it."""

import pytest
from inline_snapshot import snapshot

from rashomon.harness.diagnosis.explanation.findings import StoreAccesses
from tests.support.timed_trace import TimedTrace, ns, times

LONG = list(range(10))


class Store(TimedTrace):
    """The accesses to one service, which executes each at once."""

    def __init__(self, service="seq-kv"):
        super().__init__()
        self.service = service

    def read(self, at, node, value, key="k", arrival=None):
        self.call(at, node, self.service, {"type": "read", "key": key}, {"type": "read_ok", "value": value}, arrival)

    def write(self, at, node, value, key="k"):
        self.call(at, node, self.service, {"type": "write", "key": key, "value": value}, {"type": "write_ok"})

    def cas(self, at, node, old, new):
        self.call(at, node, self.service, {"type": "cas", "key": "k", "from": old, "to": new}, {"type": "cas_ok"})

    def fail(self, at, node, kind, code):
        self.call(at, node, self.service, {"type": kind, "key": "k"}, {"type": "error", "code": code})

    def ask(self, question, request_times, *arguments, clients_overwrite=False):
        """Return what `StoreAccesses` says about the requests of these times."""
        traffic = self.traffic()
        requests = [traffic.between(ns(at), ns(at))[0] for at in request_times]
        return getattr(StoreAccesses(traffic, clients_overwrite), question)(requests, *arguments)

    def is_stale(self, at):
        return self.ask("stale_read", [at], ()) is not None


@pytest.fixture
def store():
    return Store()


# ---- Stale reads


def test_a_stale_read_shows_the_values_in_focus(store):
    store.cas(1, "n1", None, [*LONG, 10])
    store.read(2, "n2", LONG)
    cause = store.ask("stale_read", [2], {"4"})
    assert (cause.summary, times(cause.messages)) == snapshot(
        (
            'seq-kv returned [..., 4, ..., 9] for the key "k" to n2 at 2.000 s, although it had acknowledged n1\'s change to [..., 4, ..., 10] at 1.000 s. Reads from seq-kv can be stale. To read the latest state, first write a new, unique value to any key.',
            [1.0, 1.0, 2.0, 2.0],
        )
    )


def test_a_missing_key_can_be_stale():
    store = Store("lww-kv")
    store.write(1, "n1", 5)
    store.fail(2, "n2", "read", 20)
    assert store.ask("stale_read", [2], ()).summary == snapshot(
        'lww-kv returned no value for the key "k" to n2 at 2.000 s, although it had acknowledged n1\'s change to 5 at 1.000 s. Reads from lww-kv can be stale.'
    )


@pytest.mark.parametrize(("kind", "code"), [("read", 11), ("cas", 20)])
def test_another_error_is_no_access(store, kind, code):
    store.write(1, "n1", 5)
    store.fail(2, "n2", kind, code)
    store.read(3, "n2", 5)
    assert not store.is_stale(2)
    assert not store.is_stale(3)


def test_a_change_of_another_key_makes_no_read_stale(store):
    store.write(1, "n1", 5, key="other")
    store.read(2, "n2", 4)
    assert not store.is_stale(2)


@pytest.mark.parametrize(("values", "expected"), [({"2"}, True), ({"1"}, False), ({"3"}, False)])
def test_a_stale_read_explains_a_missing_value_only_if_the_change_had_it_and_the_read_lacks_it(store, values, expected):
    store.write(1, "n1", [1, 2])
    store.read(2, "n2", [1])
    assert (store.ask("stale_read", [2], values, True) is not None) == expected


def test_the_read_of_a_later_key_may_be_the_one_that_lacks_the_value(store):
    for at, key, value in [(1, "a", [1]), (2, "b", [2])]:
        store.write(at, "n1", value, key)
        store.read(at + 2, "n2", [], key)
    assert times(store.ask("stale_read", [3, 4], {"2"}, True).messages) == [2, 2, 4, 4]


@pytest.mark.parametrize(("service", "expected"), [("seq-kv", False), ("lww-kv", True)])
def test_the_sequential_store_may_execute_a_write_of_an_earlier_value_on_that_earlier_state(service, expected):
    store = Store(service)
    for at, value in enumerate([5, 6, 5], 1):
        store.write(at, "n1", value)
    store.read(4, "n2", 6)
    assert store.is_stale(4) == expected


def test_a_value_that_was_only_read_or_is_long_gone_is_no_earlier_state(store):
    store.write(1, "n1", 5)
    for value in range(100, 228):
        store.write(2, "n1", value)
    store.read(3, "n2", 5)
    store.write(4, "n1", 5)
    store.read(5, "n2", 227)
    assert store.is_stale(5)


def test_a_cas_that_changes_nothing_may_have_seen_an_earlier_state(store):
    store.write(1, "n1", 5)
    store.write(2, "n1", 6)
    store.cas(3, "n2", 5, 5)
    store.read(4, "n2", 6)
    store.read(5, "n3", 5)
    assert [store.is_stale(4), store.is_stale(5)] == [False, True]


@pytest.mark.parametrize(("response", "expected"), [("write_ok", False), ("cas_ok", False), ("read_ok", True)])
def test_a_change_without_a_known_request_may_have_affected_any_key(store, response, expected):
    store.write(1, "n1", 5)
    store.send(2, "seq-kv", "n3", {"type": response})
    store.read(3, "n2", 4)
    store.write(4, "n1", 6)
    store.read(5, "n2", 4)
    assert [store.is_stale(3), store.is_stale(5)] == [expected, True]


# ---- Overwritten values


def race(service="lin-kv", before=(), lost=(1,), written=(2,), loser="n1"):
    """n2 reads at 1 s, another write follows at 2 s, and n2 writes at 3 s."""
    store = Store(service)
    store.read(1, "n2", before)
    store.write(2, loser, lost)
    store.write(3, "n2", written)
    return store


def test_an_overwrite_shows_the_read_and_both_writes():
    cause = race(lost=LONG).ask("overwrite_of", [2], {"4"})
    assert (cause.summary, times(cause.messages)) == snapshot(
        (
            'n2 overwrote the key "k" in lin-kv at 3.000 s, without having read the value [..., 4, ..., 9] that n1 stored at 2.000 s. A `read` followed by a `write` is not atomic: use `cas`, and retry if it fails.',
            [1.0, 1.0, 2.0, 2.0, 3.0, 3.0],
        )
    )


def test_the_eventual_store_has_no_atomic_cas():
    assert race("lww-kv").ask("overwrite_of", [2], {"1"}).summary.endswith("not atomic: give each node its own key.")


@pytest.mark.parametrize(
    ("loser", "requests", "values", "expected"),
    [
        ("n1", [2], {"1"}, True),
        ("n2", [2], {"1"}, True),
        ("n1", [3], {"1"}, False),
        ("n1", [2], {"9"}, False),
        ("n1", [2, 3], {"9"}, True),
        ("n2", [2, 3], {"9"}, False),
    ],
)
def test_an_overwrite_matters_if_it_removed_the_value_or_is_a_race_within_the_proof(loser, requests, values, expected):
    assert (race(loser=loser).ask("overwrite_of", requests, values) is not None) == expected


def test_a_node_may_overwrite_if_its_clients_do():
    assert race().ask("overwrite_of", [2], {"1"}, clients_overwrite=True) is None


@pytest.mark.parametrize(("arrival", "expected"), [(3, False), (3.5, True)])
def test_a_write_overwrites_nothing_if_the_value_had_reached_its_node_in_a_read(arrival, expected):
    store = race()
    store.read(2.5, "n2", [1], arrival=arrival)
    assert (store.ask("overwrite_of", [2], {"1"}) is not None) == expected


def test_a_write_without_a_read_is_no_mistake():
    store = Store("lin-kv")
    store.write(2, "n1", [1])
    store.write(3, "n2", [2])
    assert store.ask("overwrite_of", [2], {"1"}) is None


def test_a_write_that_may_have_changed_nothing_cannot_be_overwritten():
    store = race("seq-kv")
    store.write(0.5, "n3", [1])
    assert store.ask("overwrite_of", [2], {"1"}) is None


@pytest.mark.parametrize(
    ("options", "read_at", "expected"),
    [
        ({"before": None, "lost": 1, "written": 2}, 3.5, True),
        ({"before": None, "lost": 1, "written": 2}, 2.5, False),
        ({"before": None, "lost": 1, "written": 2, "loser": "n2"}, 4, False),
        ({"before": None, "lost": 1, "written": 0}, 4, False),
        ({"before": 0, "lost": 1, "written": None}, 4, False),
        ({"before": 5, "lost": 6, "written": 5}, 4, False),
        ({"before": 5, "lost": 6, "written": 0}, 4, True),
    ],
)
def test_a_counter_is_low_after_a_race_of_two_changes_before_its_read(options, read_at, expected):
    store = race(**options)
    store.read(read_at, "n3", 0)
    assert (store.ask("overwrite_before", [read_at]) is not None) == expected
