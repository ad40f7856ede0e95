"""Tests the clients of the built-in systems. Their libraries are replaced by fakes, and need not be installed."""

from __future__ import annotations

import asyncio
import importlib
import random
import socket
import sys
from contextlib import nullcontext, suppress
from types import ModuleType, SimpleNamespace
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from tests.support.snapshots import message_contains


class NotFoundError(Exception):
    def __init__(self, err_code: int) -> None:
        self.err_code = err_code


class KeyNotFoundError(Exception):
    pass


NATS = {
    "nats": {},
    "nats.js": {},
    "nats.js.errors": {"KeyNotFoundError": KeyNotFoundError, "BucketNotFoundError": NotFoundError},
}


@pytest.fixture
def load(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Return a function that imports a client, with these modules in place of those of its library."""
    monkeypatch.syspath_prepend(str(BUILTIN_SYSTEMS_DIRECTORY))

    def load(name: str, modules: dict[str, dict[str, Any]]) -> Any:
        for module, members in modules.items():
            stand_in = ModuleType(module)
            vars(stand_in).update(members)
            monkeypatch.setitem(sys.modules, module, stand_in)
        monkeypatch.delitem(sys.modules, name, raising=False)
        return importlib.import_module(name)

    return load


def postgresql(load: Any, connect: Any) -> Any:
    names = ("ReadOnlySqlTransaction", "SerializationFailure", "DeadlockDetected", "LockNotAvailable")
    errors = SimpleNamespace(**dict.fromkeys(names, PermissionError))
    library = {"errors": errors, "Error": RuntimeError, "connect": connect}
    return load("postgresql_client", {"psycopg": library}).PostgreSQL()


@pytest.mark.parametrize(("timeout", "whole"), [(0.5, 2), (1.9, 2), (2.5, 3)])
def test_postgresql_always_has_a_limit_for_connecting(
    load: Any, monkeypatch: pytest.MonkeyPatch, timeout: float, whole: int
) -> None:
    """libpq rounds down, and 0 is no limit."""
    monkeypatch.setenv("REPLICAS", "n1 n2")
    calls: list[Any] = []
    client = postgresql(load, lambda **options: calls.append(options["connect_timeout"]))
    client.options = {"local_reads": False}
    client.connect("n1", timeout)
    assert calls == [whole]


@pytest.mark.slow
def test_postgresql_does_not_close_a_connection_that_another_thread_uses(load: Any) -> None:
    here, there = socket.socketpair()
    with here, there:
        client = postgresql(load, None)
        client.timeout = 0.01
        with client.limit(SimpleNamespace(fileno=here.fileno)):  # it has no `close`
            assert here.recv(1) == b""  # waits for a response that never comes


@pytest.mark.parametrize(
    ("level", "steps", "calls"),
    [
        ("repeatable read", [["r", "x", None], ["r", "y", None]], ["n2 SELECT"]),
        ("serializable", [["r", "x", None]], ["n2 SELECT"]),
        ("read committed", [["r", "x", None], ["r", "y", None]], ["n2 BEGIN", "n2 SELECT", "n2 SELECT", "n2 COMMIT"]),
        ("repeatable read", [["append", "x", 1]], ["n1 INSERT"]),
        ("repeatable read", [["r", "x", None], ["w", "x", 1]], ["n1 BEGIN", "n1 SELECT", "n1 INSERT", "n1 COMMIT"]),
    ],
)
def test_short_transactions_on_postgresql_are_one_statement(
    load: Any, monkeypatch: pytest.MonkeyPatch, level: str, steps: list[Any], calls: list[str]
) -> None:
    """And those that only read go to the replica of the client, if they may."""
    monkeypatch.setenv("REPLICAS", "n1 n2")
    log: list[str] = []

    def connect(host: str, **options: Any) -> Any:
        name = "n1" if "target_session_attrs" in options else host

        def execute(statement: str, values: Any = None) -> Any:
            log.append(f"{name} {statement.split()[0]}")
            return SimpleNamespace(rowcount=1, fetchone=lambda: ([5],), fetchall=lambda: [("x", [5])])

        return SimpleNamespace(execute=execute, info=SimpleNamespace(host=name), close=lambda: None)

    client = postgresql(load, connect)
    client.options = {"local_reads": True, "isolation": level}
    client.connect("n2", 5.0)
    assert log == ["n1 SET", "n2 SET"]
    log.clear()
    done = client.transaction(iter(steps))
    client.close()
    assert log == calls
    assert [step[:2] for step in done] == [step[:2] for step in steps]
    assert done[0][0] != "r" or done[0][2] == [5]


@pytest.mark.parametrize(("code", "is_missing_key"), [(10037, True), (10059, False)])
def test_nats_distinguishes_a_missing_key_from_a_missing_bucket(load: Any, code: int, is_missing_key: bool) -> None:
    async def get(key: str) -> None:
        try:
            raise NotFoundError(code)
        except NotFoundError:
            raise KeyNotFoundError  # noqa: B904 (as the library does)

    client = load("nats_client", NATS).Nats()
    client.bucket = SimpleNamespace(get=get)
    if is_missing_key:
        assert asyncio.run(client.read("k")) is None
    else:
        with pytest.raises(RuntimeError, check=message_contains(snapshot("the bucket is gone"))):
            asyncio.run(client.read("k"))


def test_keys_that_nats_rejects_get_other_characters(load: Any) -> None:
    plain = load("nats_client", NATS).plain
    assert plain("k0") == "k0"
    odd = ["a.b", "a b", "a=20b", "a%20b", ".a", "a..b", "ä", "~", "a/b", "x" * 300]
    names = {plain(key) for key in odd}
    assert len(names) == len(odd)
    assert all(name.isascii() and name.replace("/", "").replace("=", "").isalnum() for name in names)


def test_clients_of_mongodb_find_the_primary_while_another_replica_is_down(
    load: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    def open_replica(replica: str, **_: Any) -> Any:
        if replica == "n1":
            raise ConnectionError
        hello = {"isWritablePrimary": replica == "n3"}
        database = SimpleNamespace(get_collection=lambda *_, **__: None)
        return SimpleNamespace(admin=SimpleNamespace(command=lambda _: hello), test=database, close=lambda: None)

    library = {
        "pymongo": {"MongoClient": open_replica},
        "pymongo.errors": {"DuplicateKeyError": KeyError, "OperationFailure": ValueError},
        "pymongo.read_concern": {"ReadConcern": str},
        "pymongo.write_concern": {"WriteConcern": str},
    }
    monkeypatch.setenv("REPLICAS", "n1 n2 n3")
    random.seed(1)
    client = load("mongodb_client", library).MongoDB()
    client.options = {"write_concern": "majority", "read_concern": "local"}
    for _ in range(20):
        with suppress(ConnectionError):
            client.connect("n2", 1.0)
            return
    pytest.fail("each attempt contacted n1 before n3")


def redis(load: Any, connection: Any = None, sentinel: Any = None) -> Any:
    library = {
        "redis": {
            "VERSION": (6, 0, 0),
            "Redis": connection,
            "RedisCluster": None,
            "ReadOnlyError": KeyError,
            "RedisError": TimeoutError,
        },
        "redis.backoff": {"NoBackoff": object},
        "redis.retry": {"Retry": lambda *_: None},
        "redis.sentinel": {"MasterNotFoundError": KeyError, "Sentinel": sentinel},
    }
    return load("redis_client", library)


def test_redis_does_not_take_nil_for_an_acknowledgment(load: Any) -> None:
    client = redis(load).Redis()
    client.primary = SimpleNamespace(set=lambda key, value: None)
    with pytest.raises(RuntimeError, check=message_contains(snapshot("the response to SET was not OK"))):
        client.write("k", 1)


@pytest.mark.parametrize("value", [5, 2**62 + 1, "5", "größe", ""])
def test_redis_returns_a_value_as_it_was_written_until_it_is_deleted(load: Any, value: Any) -> None:
    data: dict[str, bytes] = {}
    client = redis(load).Redis()
    client.primary = SimpleNamespace(
        get=data.get,
        set=lambda key, text: data.setdefault(key, text.encode()),
        delete=lambda key: int(data.pop(key, None) is not None),
    )
    client.write("k", value)
    assert client.read("k") == value
    client.delete("k")
    assert client.read("k") is None


def test_nats_swaps_a_deleted_key_at_the_revision_of_its_marker(load: Any) -> None:
    updates = []

    async def get(key: str) -> None:
        error: Any = KeyNotFoundError()
        error.entry = SimpleNamespace(revision=7)
        raise error

    async def update(key: str, data: bytes, last: int) -> int:
        updates.append((data, last))
        return 8

    client = load("nats_client", NATS).Nats()
    client.bucket = SimpleNamespace(get=get, update=update)
    assert asyncio.run(client.cas("k", None, "new"))
    assert updates == [(b'"new"', 7)]


@pytest.mark.parametrize(("rows", "calls"), [(1, ["DELETE"]), (0, ["DELETE", "BEGIN", "INSERT", "DELETE", "COMMIT"])])
def test_a_delete_on_postgresql_always_replicates_a_change(load: Any, rows: int, calls: list[str]) -> None:
    log: list[str] = []

    def execute(statement: str, values: Any = None) -> Any:
        log.append(statement.split()[0])
        return SimpleNamespace(rowcount=rows if len(log) == 1 else 1)

    client = postgresql(load, None)
    client.options = {"isolation": "serializable"}
    client.limit = nullcontext
    client.primary = SimpleNamespace(execute=execute)
    client.delete("k")
    assert log == calls


def test_redis_learns_the_name_of_the_primary_from_a_sentinel_that_responds(load: Any) -> None:
    def time_out() -> None:
        raise TimeoutError

    def sentinel(addresses: Any, sentinel_kwargs: Any, password: str, **_: Any) -> Any:
        servers = [SimpleNamespace(sentinel_masters=time_out), SimpleNamespace(sentinel_masters=lambda: {"carts": {}})]
        return SimpleNamespace(
            sentinels=servers, master_for=lambda name: [name, addresses[0], sentinel_kwargs["password"], password]
        )

    module = redis(load, lambda *_, **__: None, sentinel)
    module.SENTINELS = [("s1", 5001), ("s2", 5002)]
    module.MASTER_NAME = ""
    module.LOGIN = {"password": "data"}
    module.SENTINEL_LOGIN = {"password": "watch"}
    client = module.Redis()
    client.options = {"sentinel": True}
    client.connect("n2", 1.0)
    assert client.primary == ["carts", ("s2", 5002), "watch", "data"]


def test_a_driver_that_repeats_writes_to_a_redis_cluster_is_rejected(load: Any) -> None:
    module = redis(load, lambda *_, **__: None, None)
    module.VERSION = (5, 2, 1)
    client = module.Redis()
    client.options = {"sentinel": False}
    client.connect("n1", 1.0)
    client.options["cluster"] = True
    with pytest.raises(ImportError, match="redis>=6"):
        client.connect("n1", 1.0)


def mysql_with_replicas(load: Any, writable: str, log: list[str], row_count: int = 1) -> Any:
    """Return a client whose servers log each statement on the table. Only `writable` is not read-only."""

    def connect(host: str, **_: Any) -> Any:
        def execute(statement: str, values: Any = ()) -> int:
            if "main.kv" in statement:
                log.append(f"{host} {statement.split()[0]}")
            cursor.fetchall = lambda: [] if statement.startswith("SHOW") else [("1",)]
            cursor.fetchone = lambda: (host == writable,) if "read_only" in statement else ("1",)
            return row_count

        cursor = SimpleNamespace(execute=execute)
        return SimpleNamespace(cursor=lambda: nullcontext(cursor), close=lambda: None)

    library = {
        "pymysql": {"connect": connect, "OperationalError": TimeoutError},
        "pymysql.constants": {"CLIENT": SimpleNamespace(FOUND_ROWS=2), "ER": None},
    }
    client = load("mariadb_client", library).MariaDBWithReplicas()
    client.options = {"isolation": "serializable", "source": "n1", "local_reads": False}
    return client


@pytest.mark.parametrize(
    ("options", "writable", "statements"),
    [
        ({}, "n1", ["n1 INSERT", "n1 SELECT"]),
        ({"local_reads": True}, "n1", ["n1 INSERT", "n2 SELECT"]),
        ({"source": "group"}, "n3", ["n3 INSERT", "n3 SELECT"]),
    ],
)
def test_mysql_writes_only_to_the_source(
    load: Any, monkeypatch: pytest.MonkeyPatch, options: dict[str, Any], writable: str, statements: list[str]
) -> None:
    monkeypatch.setenv("REPLICAS", "n1 n2 n3")
    log: list[str] = []
    client = mysql_with_replicas(load, writable, log)
    client.options |= options
    client.connect("n2", 1.0)
    client.write("k", 1)
    assert client.read("k") == 1
    assert log == statements
    assert client.role() == "replica"


def test_mysql_does_not_use_a_read_only_source(load: Any) -> None:
    with pytest.raises(ConnectionError, check=message_contains(snapshot("the source is read-only"))):
        mysql_with_replicas(load, "n2", []).connect("n1", 1.0)


def test_a_write_of_no_row_is_not_acknowledged(load: Any) -> None:
    client = mysql_with_replicas(load, "n1", [], row_count=0)
    client.connect("n1", 1.0)
    with pytest.raises(RuntimeError, match="wrote no row"):
        client.write("k", 1)
    client = postgresql(load, None)
    client.primary = SimpleNamespace(execute=lambda *_: SimpleNamespace(rowcount=0))
    client.limit = lambda server: nullcontext()
    with pytest.raises(RuntimeError, match="wrote no row"):
        client.write("k", 1)


def test_etcd_needs_a_header_in_the_response_to_a_write(load: Any) -> None:
    response = SimpleNamespace(status=200, read=lambda: b"{}")
    client = load("etcd_client", {}).Etcd()
    client.http = SimpleNamespace(request=lambda *_: None, getresponse=lambda: response)
    with pytest.raises(RuntimeError, match="did not acknowledge"):
        client.write("k", 1)


def test_zookeeper_raises_the_error_that_a_transaction_returns(load: Any) -> None:
    errors = dict.fromkeys(("BadVersionError", "NodeExistsError", "NoNodeError", "RolledBackError"), KeyError)
    library = {"kazoo": {}, "kazoo.client": {"KazooClient": None}, "kazoo.exceptions": errors}
    client = load("zookeeper_client", library).ZooKeeper()
    results = [KeyError("rolled back"), PermissionError()]
    transaction = SimpleNamespace(check=lambda *_: None, set_data=lambda *_: None, commit_async=lambda: results)
    client.zookeeper = SimpleNamespace(
        transaction=lambda: transaction, exists_async=lambda _: SimpleNamespace(version=0)
    )
    client.look = lambda key: (1, 0)
    client.wait = lambda result: result
    with pytest.raises(PermissionError):
        client.cas("k", 1, 2)
