"""The `sql` section: its client's outcomes, the promises of products, and the runs that a search plans for it."""

from __future__ import annotations

import json
import re
import sqlite3
from contextlib import closing

import pytest

from rashomon.checking.history.sql_levels import level_of_key
from rashomon.common.errors import BadInput
from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.harness.systems.executables.clients import Session
from rashomon.harness.systems.external_client import OperationFormat
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.workloads import make_workload
from rashomon.node.protocol import Outcome
from rashomon.systems.sql_products import promises_of
from rashomon.systems.sql_session import TABLES, Rejected, RolledBack, SqlSession, StatementResult
from rashomon.systems.sql_statements import definitions, every_form, script_of, statements_of
from tests.search.test_real_search import can_lose_power, search_of  # noqa: F401
from tests.support.http_service import exchange
from tests.support.sql_histories import LEVELS

URL = "postgresql://ann@localhost/shop"


class ScriptedSession(SqlSession):
    default_port, rollback_codes, read_only_query = 5432, ("40001",), "is read-only"

    def __init__(self, code_by_word=None, read_only=0):
        self.sent, self._code_by_word, self._read_only = [], code_by_word or {}, read_only
        self.options = {"url": URL, "port": None, "secrets": {}, "sessions": [], "primary": "", "has_standbys": True}
        self.options |= {
            "isolation": "serializable",
            "pause_ms": 0,
            "tables": 1,
            "lookup": "primary",
            "upsert": "native",
            "levels": ["read committed", "serializable"],
            "after_create": [],
            "keeps_server_name": False,
        }
        self.connect("n1", 1)

    def open(self, url, timeout):
        self.url = url

    def close(self): ...

    def begin(self, level):
        self.sent.append(level)

    def execute(self, statement):
        if statement == self.read_only_query:
            return StatementResult(1, [[self._read_only]])
        self.sent.append(word := statement.split()[0])
        if word in self._code_by_word:
            raise Rejected(self._code_by_word[word], "no")
        return StatementResult(1, [])


@pytest.mark.parametrize(
    ("code_by_word", "error"),
    [({"INSERT": "40003"}, RolledBack), ({"COMMIT": "40001"}, RolledBack), ({"COMMIT": "40003"}, Rejected)],
)
def test_an_error_at_commit_is_definite_only_if_its_code_says_so(code_by_word, error):
    session = ScriptedSession(code_by_word)
    with pytest.raises(error):
        session.transaction([["append", "x", 1]])
    assert (session.sent[-1] == "ROLLBACK") == (error is RolledBack)


@pytest.mark.parametrize(
    ("key", "read_only", "level"),
    [
        ("x", 0, "serializable"),
        ("x@s", "OFF", "serializable"),
        ("x@rc", 1, "read committed"),
        ("x@s", "on", "repeatable read"),
        ("x@s", "NO_LOCK_NO_ADMIN", "repeatable read"),
    ],
)
def test_the_level_follows_from_the_key_and_the_role(key, read_only, level):
    session = ScriptedSession(read_only=read_only)
    assert session.transaction([["r", key, None]]) == [["r", key, None]]
    assert session.sent == [level, "SELECT", "COMMIT"]


@pytest.mark.parametrize(
    ("read_only", "has_standbys", "role"), [(0, True, "primary"), (1, True, "standby"), (0, False, None)]
)
def test_an_outcome_has_the_role_that_the_server_has_reported(read_only, has_standbys, role):
    session = Session(ScriptedSession, {})
    session.client = ScriptedSession(read_only=read_only)
    session.client.options["has_standbys"] = has_standbys
    operation = {"f": "transaction", "value": [["r", "x", None]]}
    outcome = OperationFormat("", "").outcome(operation, exchange(session, operation))
    assert (outcome.result, getattr(outcome, "server_role", None)) == (operation["value"], role)
    assert exchange(session, {"role": True}).keys() == {"ok"}


class SqliteSession(ScriptedSession):
    """Executes the statements, and has a list with its own number at each of `KEYS`, except for the last key."""

    KEYS = tuple(f"k{number}@rr" for number in range(8))

    def __init__(self, database):
        super().__init__()
        self.options |= {"has_standbys": False, "tables": len(TABLES), "lookup": "mixed"}
        self._database = database
        for statement in definitions("postgresql", TABLES):
            self.execute(statement)
        self.transaction([["append", key, number] for number, key in enumerate(self.KEYS[:-1])])
        self.sent = []

    def execute(self, statement):
        self.sent.append(statement)
        return StatementResult(1, [] if statement == "COMMIT" else self._database.execute(statement).fetchall())


@pytest.fixture
def sqlite_session():
    database = sqlite3.connect(":memory:")
    yield SqliteSession(database)
    database.close()


def reads_from_each_key():
    keys = SqliteSession.KEYS
    return [[["r", key, None] for key in (first, *keys)] for first in keys]


@pytest.mark.slow
def test_some_transactions_read_several_keys_in_one_statement(sqlite_session):
    for reads in reads_from_each_key():
        done = sqlite_session.transaction(reads)
        assert [value for _, _, value in done[1:]] == [[0], [1], [2], [3], [4], [5], [6], None]
    selects = [statement for statement in sqlite_session.sent if statement.startswith("SELECT")]
    assert {statement.count("@rr") for statement in selects} == {1, 9}


def test_a_proof_shows_the_statements_that_were_sent(sqlite_session):
    for reads in reads_from_each_key():
        steps = [*reads, ["append", "k0@rr", 9], ["r", "k0@rr", None]]
        sqlite_session.sent = []
        sqlite_session.transaction(steps)
        sent = [statement.replace(TABLES[0].removesuffix("_0"), "rashomon") + ";" for statement in sqlite_session.sent]
        assert script_of("postgresql", sqlite_session.options, {"value": steps, "type": "ok"})[1:] == sent[1:]


@pytest.mark.slow
def test_a_program_gets_each_read_executed_before_it_sends_the_next_step(sqlite_session):
    for reads in reads_from_each_key():
        sqlite_session.transaction(iter(reads))
    assert not any("UNION" in statement for statement in sqlite_session.sent)


@pytest.mark.slow
def test_the_trial_has_every_form_of_statement_that_transactions_send(sqlite_session):
    def forms(statements):  # a joint read counts as one form, however many keys it has
        plain = (re.sub(r"'[^']*'|rashomon_\w+", "?", statement) for statement in statements)
        return {"joint read" if "UNION" in statement else statement for statement in plain}

    sqlite_session.options["upsert"] = "mixed"
    trial = every_form("postgresql", TABLES, sqlite_session.options, "new")
    for statement in trial:
        sqlite_session.execute(statement)
    sqlite_session.sent = []
    for number, key in enumerate(SqliteSession.KEYS * 3):
        sqlite_session.transaction([["r", key, None], ["r", "x@rr", None], ["append", key, number]])
    assert forms(sqlite_session.sent) - {"serializable", "repeatable read", "COMMIT"} <= forms(trial)
    assert len(forms(trial)) == 7


def test_a_rejected_form_is_named_with_its_level():
    session = ScriptedSession({"UPDATE": "0A000"})
    session.try_statements("")
    assert session.sent.count("ROLLBACK") == 2 and "COMMIT" not in session.sent
    session.options["upsert"] = "mixed"
    with pytest.raises(RolledBack, match=r"no \(0A000\), at read committed, for `UPDATE rashomon_\w+ SET val"):
        session.try_statements("")


class ShardedSession(ScriptedSession):
    """Executes the statements, and records each call of the function `distribute`, which fails for the `broken` table."""

    def __init__(self, database):
        super().__init__()
        self.options |= {"has_standbys": False, "after_create": ["SELECT distribute('{table}', '{key}', '{1}')"]}
        self.distributed, self.broken, self._database = [], None, database
        database.create_function("distribute", 3, self._distribute)

    def _distribute(self, *arguments):
        assert arguments[0] != self.broken
        self.distributed.append(arguments)

    def execute(self, statement):
        if statement == self.read_only_query:
            return super().execute(statement)
        self.sent.append(statement.split()[0])
        statements = [f"DROP TABLE {table}" for table in TABLES] if statement.startswith("DROP") else [statement]
        try:
            return StatementResult(1, [row for text in statements for row in self._database.execute(text)])
        except sqlite3.Error as error:
            raise Rejected("1", str(error)) from None


def test_after_create_follows_each_table_once_and_later_writers_send_no_ddl():
    with closing(sqlite3.connect(":memory:")) as database:
        session = ShardedSession(database)
        session.broken = TABLES[0]
        with pytest.raises(RolledBack, match=r"`SELECT distribute\(.*` in `after_create` has failed"):
            session.create_tables("first")
        assert not database.execute("SELECT name FROM sqlite_master").fetchall()
        session.broken = None
        session.create_tables("first")
        session.sent = []
        session.create_tables("second")
        assert session.distributed == [(table, "id", "{1}") for table in TABLES]
        assert set(session.sent) == {"SELECT", "BEGIN", "INSERT", "COMMIT"}


def test_no_write_is_sent_to_a_standby():
    session = ScriptedSession(read_only=1)
    with pytest.raises(RolledBack, match="read-only"):
        session.transaction([["r", "x@rc", None], ["append", "x@rc", 1]])
    assert session.sent == ["read committed", "SELECT", "ROLLBACK"]


@pytest.mark.slow
def test_no_other_address_takes_the_place_of_the_replica(monkeypatch):
    psycopg = pytest.importorskip("psycopg")
    from rashomon.systems.postgresql_url import PostgreSQLSession

    def connect(**login):
        raise psycopg.OperationalError(f"host={login['host']} hostaddr={login['hostaddr']!r}")

    monkeypatch.setattr(psycopg, "connect", connect)
    session = PostgreSQLSession()
    session.options = {"url": f"{URL}?hostaddr=127.0.0.1", "port": None, "secrets": {}, "keeps_server_name": True}
    monkeypatch.setattr("socket.gethostbyname", {"n2": "10.77.0.2"}.get)
    with pytest.raises(ConnectionError, match=r"host=localhost hostaddr='10\.77\.0\.2'"):
        session.connect("n2", 1)


TIDB = {"version()": "8.0.11-TiDB-v7.5.0", "@@tidb_txn_mode": "optimistic", "@@tidb_disable_txn_auto_retry": "1"}
SNAPSHOTS = {"@@innodb_snapshot_isolation": "1"}
INNODB = {"version()": "10.11.19-MariaDB", "@@innodb_page_size": "16384", "@@default_storage_engine": "InnoDB"}
GROUP = INNODB | {"@@group_replication_group_name": "a"}


@pytest.mark.parametrize(
    ("scheme", "values", "has_several_writers", "promises"),
    [
        ("postgresql", {"version()": "PostgreSQL 15"}, False, ("snapshot-isolation", "serializable")),
        ("postgresql", {"version()": "CockroachDB CCL v24"}, True, ("snapshot-isolation", "serializable")),
        ("postgresql", {"version()": "Other 1.0"}, False, ("read-committed", "serializable")),
        ("mysql", INNODB, False, ("read-committed", "serializable")),
        ("mysql", INNODB | SNAPSHOTS | {"@@wsrep_on": "1"}, True, ("snapshot-isolation", "read-committed")),
        ("mysql", INNODB | SNAPSHOTS | {"@@wsrep_on": "0"}, True, ("read-committed", "serializable")),
        ("mysql", GROUP, True, ("read-committed", "read-committed")),
        ("mysql", GROUP | {"@@group_replication_consistency": "EVENTUAL"}, False, ("read-committed", "read-committed")),
        ("mysql", GROUP | {"@@group_replication_consistency": "BEFORE"}, False, ("read-committed", "serializable")),
        ("mysql", TIDB, True, ("snapshot-isolation", None)),
        ("mysql", TIDB | {"@@tidb_disable_txn_auto_retry": "0"}, True, ("read-committed", None)),
        ("mysql", TIDB | {"@@tidb_txn_mode": "pessimistic"}, True, ("read-committed", None)),
    ],
)
def test_promises(scheme, values, has_several_writers, promises):
    _, levels = promises_of(scheme, lambda expression: values.get(expression, ""), has_several_writers)
    assert (levels["repeatable read"], levels.get("serializable")) == promises


def describe(directory, sql=None, **keys):
    keys = {"run": "exec serve", "leader_role": "primary", "levels": LEVELS, "sql": {"url": URL, **(sql or {})}, **keys}
    (directory / "store.yaml").write_text(json.dumps({key: value for key, value in keys.items() if value}))
    return directory / "store.yaml"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sql", "advice"),
    [
        ({"url": "postgresql://ann:hunter2@localhost/shop"}, "use `password_variable`"),
        ({"url": f"{URL}?sslpassword=hunter2"}, "use `secret_variables`"),
        ({"secret_variables": {"sslkey": "KEY"}}, "use one of sslpassword"),
        ({"url": "mysql://ann@localhost/shop", "secret_variables": {"sslpassword": "KEY"}}, "remove it"),
        ({"sessions": ["SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"]}, "options: {isolation: "),
        ({"sessions": [["SET a = 1", "set default_transaction_isolation to serializable"]]}, "options: {isolation: "),
        ({"sessions": ["SET @@session.tx_isolation = 'SERIALIZABLE'"]}, "options: {isolation: "),
        ({"url": f"{URL}?options=-cdefault_transaction_isolation%3Dserializable"}, "options: {isolation: "),
        ({"sessions": ["SET LOCAL synchronous_commit = off"]}, "write `SET NAME = VALUE`"),
    ],
)
def test_secrets_and_settings_without_effect_are_rejected(tmp_path, sql, advice):
    with pytest.raises(BadInput, match=advice) as error:
        load_external_system(str(describe(tmp_path, sql)))
    assert "hunter2" not in str(error.value)


@pytest.mark.slow
def test_other_settings_with_similar_names_are_accepted(tmp_path):
    load_external_system(str(describe(tmp_path, {"sessions": ["SET transaction_timeout = 100"]})))
    sessions = ["SET LOCAL innodb_snapshot_isolation = ON", "SET tidb_skip_isolation_level_check = 1"]
    load_external_system(str(describe(tmp_path, {"url": "mysql://ann@localhost/shop", "sessions": sessions})))


class Replicas:
    """A clock, and a client whose connections fail with the error that a function returns for a replica and a time."""

    def __init__(self, error_at):
        self.now = 0.0
        self._error_at = error_at

    def sleep(self, seconds):
        self.now += seconds

    def open(self, replica, seconds):
        if error := self._error_at(replica, self.now):
            raise ConnectionError(error)

    def invoke(self, operation, request):
        return Outcome.ok(None)

    def close(self): ...

    def prepare(self, directory, **keys):
        client = load_external_system(
            str(describe(directory, {"password_variable": "SHOP_PASSWORD"}, **keys))
        ).client_kind
        with timing.using_clock(lambda: self.now, self.sleep):
            client.prepare_cluster(["n1", "n2"], lambda: self, 60)


REJECTED = "LoginRejected: password authentication failed"


@pytest.mark.parametrize(
    ("keys", "seconds"), [({}, 16), ({"run": {}, "start": [{"run": "serve", "ports": [5432]}]}, 4)]
)
def test_a_wrong_password_stops_the_start_early(tmp_path, keys, seconds):
    replicas = Replicas(lambda replica, now: REJECTED)
    with pytest.raises(
        ClusterError, match=r"cannot log in: password authentication failed\. Set .* SHOP_PASSWORD to the"
    ):
        replicas.prepare(tmp_path, **keys)
    assert replicas.now < seconds


@pytest.mark.slow
@pytest.mark.parametrize(
    "error_at",
    [
        lambda replica, now: now < 5 and REJECTED,
        lambda replica, now: now < 40 and (REJECTED if replica == "n2" else "ConnectionError: starting up"),
        lambda replica, now: now < 40 and replica == "n2" and REJECTED,
    ],
    ids=["the user is created late", "the primary starts late", "the user is replicated late"],
)
def test_a_login_may_be_rejected_while_the_cluster_starts(tmp_path, error_at):
    Replicas(error_at).prepare(tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "advice"), [("require_tables", "`sql.after_create`"), ("try_statements", "`lookup` and `upsert`")]
)
def test_a_cluster_that_cannot_take_the_workload_names_the_key(tmp_path, function, advice):
    replicas = Replicas(lambda replica, now: None)
    replicas.invoke = lambda operation, _: Outcome.fail("no") if operation["f"] == function else Outcome.ok(None)
    with pytest.raises(ClusterError, match=advice):
        replicas.prepare(tmp_path)


@pytest.mark.long
def test_a_search_opens_with_all_levels_under_mild_latency(tmp_path):
    search = search_of(describe(tmp_path))
    case = search.case_of(search.next_trial())
    assert [stream.choices[0].fault for stream in case.nemesis.streams][:2] == ["latency", "latency"]
    assert (case.workload.name, case.clients.mode, case.skip_idle_time) == ("list-append", "leader", False)
    workload = make_workload(case)
    operations = [workload.bind(workload.plan(0, number), {"number": 900}) for number in range(50)]
    keys = sorted({key for operation in operations for _, key, _ in operation["value"]})
    operations += [final.operation for final in workload.final_operations(keys, ["n1"])]
    levels = {frozenset(level_of_key(key) for _, key, _ in operation["value"]) for operation in operations}
    assert levels == {frozenset([level]) for level in LEVELS}


@pytest.mark.long
def test_one_level_and_reads_on_the_primary_alone(tmp_path):
    search = search_of(describe(tmp_path, {"standby_reads": False}, options={"isolation": "READ COMMITTED"}))
    case = search.case_of(search.next_trial())
    assert (case.workload.options["sql_levels"], case.workload.options["read_replicas"]) == (["read committed"], False)
    assert case.checks.options["isolation"]["sql"]["standbys"] == "unread"


@pytest.mark.parametrize(("scheme", "value"), [("postgresql", "t.val || ',1'"), ("mysql", "CONCAT(t.val, ',1')")])
@pytest.mark.parametrize("upsert", ["native", "update-first"])
def test_an_append_uses_the_form_that_sharded_tables_accept(scheme, value, upsert):
    options = {"tables": 1, "lookup": "primary", "upsert": upsert}
    assert f"val = {value}" in statements_of(scheme, ["t"], options, 0, ["append", "x", 1])[0]


@pytest.mark.parametrize(("keeps_server_name", "name"), [(True, "localhost"), (False, "n2")])
def test_tls_uses_the_files_of_the_project_and_the_name_in_the_url(tmp_path, keeps_server_name, name):
    (tmp_path / "ca.pem").touch()
    session = ScriptedSession()
    url = f"{URL}?sslmode=verify-full&sslrootcert=ca.pem&application_name=ca.pem"
    session.options |= {"url": url, "directory": str(tmp_path), "keeps_server_name": keeps_server_name}
    session.connect("n2", 1)
    assert (session.host, session.url.servers) == ("n2", ((name, "5432"),))
    assert session.url.parameters == {
        "sslmode": "verify-full",
        "sslrootcert": str(tmp_path / "ca.pem"),
        "application_name": "ca.pem",
    }
