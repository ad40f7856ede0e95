"""The built-in SQL clients take an error at COMMIT for a rollback only if the transaction cannot have committed."""

from __future__ import annotations

from contextlib import closing, nullcontext
from types import SimpleNamespace

import pytest

pytestmark = pytest.mark.slow  # the drivers take time to import

OPTIONS = {
    "url": "mysql://ann@localhost/shop",
    "port": None,
    "secrets": {},
    "keeps_server_name": False,
    "sessions": [],
    "has_standbys": False,
}
OPTIONS |= {"isolation": "serializable", "pause_ms": 0, "tables": 1, "lookup": "primary", "upsert": "native"}
APPEND = [["append", "x", 1]]


class DeadlockingServer:
    """A connection whose COMMIT ends with a deadlock. A Galera node shows a new membership only after a causal read."""

    def __init__(self, pymysql, kind):
        self._pymysql = pymysql
        self._kind = kind
        self._has_committed = False
        self._name = ""
        self.values = {"wsrep_on": "OFF" if kind == "no Galera" else "ON", "wsrep_cluster_conf_id": "3"}
        self.values["wsrep_sync_wait"] = "0"

    def cursor(self):
        return nullcontext(self)

    def execute(self, statement, values=()):
        self._name = statement.split("'")[1] if statement.startswith("SHOW") else ""
        if statement.startswith("SET SESSION wsrep_sync_wait"):
            self.values["wsrep_sync_wait"] = statement.split()[-1]
        if statement == "COMMIT":
            self._has_committed = True
            raise self._pymysql.OperationalError(1213, "Deadlock found")
        if statement == "START TRANSACTION" and self._has_committed and self.values["wsrep_sync_wait"] != "0":
            if self._kind != "healthy":
                self.values["wsrep_cluster_conf_id"] = "5"
            if self._kind == "cut off":
                raise self._pymysql.OperationalError(1205, "Lock wait timeout exceeded")
        return 1

    def fetchall(self):
        return [(self._name, self.values[self._name])] if self._name else []


@pytest.mark.parametrize("name", ["MySQLSession", "MySQLByUrl"])
@pytest.mark.parametrize(
    ("kind", "is_certain"), [("no Galera", True), ("healthy", True), ("cut off", False), ("rejoined", False)]
)
def test_a_deadlock_at_commit_is_certain_unless_galera_lost_its_cluster(monkeypatch, name, kind, is_certain):
    server = DeadlockingServer(pytest.importorskip("pymysql"), kind)
    from rashomon.systems import mariadb_client, mysql_url

    monkeypatch.setattr(mysql_url, "_connect", lambda *arguments: server)
    client = getattr(mysql_url, name)()
    client.options = OPTIONS | {"table": "kv", "login": {}, "has_links": False}
    client.connect("n1", 1)
    with pytest.raises(client.not_done if is_certain else mariadb_client.CommitUnknown):
        client.transaction(APPEND)
    assert server.values["wsrep_sync_wait"] == "0"


@pytest.mark.parametrize("name", ["PostgreSQLSession", "PostgreSQLByUrl"])
@pytest.mark.parametrize(
    ("failing", "message", "is_certain"),
    [
        ("COMMIT", "could not serialize access", True),
        ("COMMIT", "could not serialize access\nDETAIL: Transaction 5704 expired or aborted by a conflict", False),
        ("INSERT", "current transaction is expired or aborted", True),
    ],
)
def test_a_transaction_that_has_expired_at_commit_may_have_committed(monkeypatch, name, failing, message, is_certain):
    psycopg = pytest.importorskip("psycopg")
    from rashomon.systems import postgresql_client, postgresql_url

    def execute(statement, values=()):
        if statement.startswith(failing):
            raise psycopg.errors.SerializationFailure(message)
        return SimpleNamespace(rowcount=1, description=None)

    connection = SimpleNamespace(execute=execute, closed=False, close=lambda: None)
    monkeypatch.setattr(postgresql_url, "_connect", lambda login: connection)
    client = getattr(postgresql_url, name)()
    monkeypatch.setattr("socket.gethostbyname", lambda host: "127.0.0.1")
    client.options = OPTIONS | {"url": "postgresql://localhost", "table": "kv", "login": {}, "has_links": False}
    client.connect("n1", 1)
    with closing(client), pytest.raises(client.not_done if is_certain else postgresql_client.TransactionExpired):
        client.transaction(APPEND)
