"""The journals record what happens in real databases, without changing how these databases behave."""

from __future__ import annotations

from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import pytest

from rashomon.flows.database.client import SqlClient, SqlError, find_server
from rashomon.flows.database.journal import MIN_DISTINCT_ID, new_id_ranges
from rashomon.flows.database.mysql import MysqlJournal
from rashomon.flows.database.net_change import net_change
from rashomon.flows.database.postgresql import PostgresJournal
from rashomon.flows.database.value_changes import TrialPeriod
from tests.harness.systems.end_to_end.test_compose_applications import docker
from tests.support.database_services import database_service
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

needs_mariadb = pytest.mark.skipif(
    not Path("/usr/sbin/mariadbd").exists(), reason="needs MariaDB: `sudo scripts/install-systems mariadb`"
)


class ObservedServer:
    """A database in a container, with a journal and two sessions of an application."""

    def __init__(self, container, stack):
        self.container = container
        wait_for(self.is_ready, 120)
        self.server = find_server(lambda: container)
        self.is_mysql = self.server.dialect == "mysql"
        self.journal = stack.enter_context(closing((MysqlJournal if self.is_mysql else PostgresJournal)(self.server)))
        self.sql, self.other = (stack.enter_context(closing(SqlClient(self.server, ""))).query_text for _ in range(2))

    def is_ready(self):
        if "entrypoint" in docker("exec", self.container, "cat", "/proc/1/cmdline"):  # it runs a temporary server
            return False
        with suppress(SqlError), closing(SqlClient(find_server(lambda: self.container), "")) as client:
            return client.query_text("SELECT 1;") == ["1"]
        return False

    def state(self):
        return net_change(self.journal.read(), (), TrialPeriod(1e9, 1e9))

    def trial(self, statements=""):
        self.journal.install()
        self.journal.clear()
        self.sql(statements)
        return self.state()


@contextmanager
def started(service):
    options = [f"--env={name}={value}" for name, value in service["environment"].items()]
    options += [f"--volume={volume}" for volume in service["volumes"]]
    container = docker("run", "--detach", "--network=none", *options, service["image"], *service["command"]).strip()
    with ExitStack() as stack:
        stack.callback(docker, "rm", "--force", "--volumes", container)
        yield ObservedServer(container, stack)


@pytest.fixture(scope="module")
def postgresql(tmp_path_factory):
    with started(database_service("postgresql", tmp_path_factory.mktemp("postgresql"))) as server:
        yield server


@pytest.fixture(scope="module")
def mariadb(tmp_path_factory):
    with started(database_service("mariadb", tmp_path_factory.mktemp("mariadb"))) as server:
        yield server


@pytest.fixture(params=["postgresql", pytest.param("mariadb", marks=needs_mariadb)])
def db(request):
    return request.getfixturevalue(request.param)


def test_the_state_is_the_net_change_of_committed_transactions(db):
    db.sql(
        "CREATE TABLE stock (id int PRIMARY KEY, n decimal(9, 2)); INSERT INTO stock VALUES (1, 5.1), (2, 0), (3, 0);"
    )
    assert db.trial(
        "UPDATE stock SET n = n - 0.2 WHERE id = 1; INSERT INTO stock VALUES (4, 1), (5, 1);"
        "UPDATE stock SET n = 2 WHERE id = 4; DELETE FROM stock WHERE id IN (2, 5); BEGIN; DELETE FROM stock; ROLLBACK;"
    ) == {
        "stock": {
            "inserted": [{"id": 4, "n": 2}],
            "updated": [{"id": 1, "n": 4.9, "n (change)": -0.2}],
            "deleted": [{"id": 2, "n": 0}],
        }
    }
    assert db.trial() == {}


def test_equal_rows_without_a_key_are_counted_and_truncated(db):
    db.sql("CREATE TABLE votes (n int); INSERT INTO votes VALUES (1);")
    assert db.trial("UPDATE votes SET n = 3; INSERT INTO votes VALUES (7), (7);") == {
        "votes": {"updated": [{"n": 3, "n (change)": 2}], "inserted": [{"n": 7}, {"n": 7}]}
    }
    assert db.trial("INSERT INTO votes VALUES (8); TRUNCATE votes; INSERT INTO votes VALUES (3), (9);") == {
        "votes": {"deleted": [{"n": 7}, {"n": 7}], "inserted": [{"n": 9}]}
    }


def test_foreign_keys_cascade(db):
    db.sql(
        "CREATE TABLE posts (id int PRIMARY KEY, up int, FOREIGN KEY (up) REFERENCES posts (id) ON DELETE CASCADE);"
        "CREATE TABLE pins (post int, FOREIGN KEY (post) REFERENCES posts (id) ON DELETE SET NULL ON UPDATE CASCADE);"
        "INSERT INTO posts VALUES (1, NULL), (2, 1); INSERT INTO pins VALUES (2);"
    )
    assert db.trial("UPDATE posts SET id = 3 WHERE id = 2;")["pins"] == {"updated": [{"post": 3}]}
    assert db.trial("INSERT INTO posts VALUES (4, 3); DELETE FROM posts WHERE id = 1;") == {
        "posts": {"deleted": [{"id": 1, "up": None}, {"id": 3, "up": 1}]},
        "pins": {"updated": [{"post": None}]},
    }


def test_names_and_values_are_only_data(db):
    table = "`it's; // $$ \"%s``:a`" if db.is_mysql else '"it\'s; // $$ ""%s`:a"'
    moment = "timestamp(1)" if db.is_mysql else "timestamptz"
    zone = "time_zone = '+02:00'" if db.is_mysql else "timezone = 'Etc/GMT-2'"
    db.sql(f"CREATE SCHEMA crm; CREATE TABLE crm.{table} ({table} text, data json, at {moment});")
    state = db.trial(
        f"""SET {zone}; INSERT INTO crm.{table} VALUES ('é\n[', '{{"a":\n[1]}}', '2020-01-01 12:00:00.5');"""
    )
    name = "it's; // $$ \"%s`:a"
    at = "2020-01-01T10:00:00.500000+00:00" if db.is_mysql else "2020-01-01T10:00:00.5+00:00"
    rows = [{name: "é\n[", "data": {"a": [1]}, "at": at}]
    assert state == {f"crm.{name}": {"inserted": rows}}
    assert db.trial(f"TRUNCATE crm.{table};") == {f"crm.{name}": {"deleted": rows}}


def test_a_migration_can_alter_an_observed_table(db):
    db.sql("CREATE TABLE notes (a int, b int);")
    db.trial("ALTER TABLE notes DROP COLUMN b, ADD COLUMN c int; INSERT INTO notes VALUES (1, 2);")
    assert db.trial("INSERT INTO notes VALUES (3, 4);") == {"notes": {"inserted": [{"a": 3, "c": 4}]}}
    db.trial("DROP TABLE notes; CREATE TABLE notes (a int, c int);")
    assert db.trial("INSERT INTO notes VALUES (5, 6);") == {"notes": {"inserted": [{"a": 5, "c": 6}]}}


def test_ids_get_distinct_ranges_and_the_application_reads_its_own_id(db):
    small = "smallint AUTO_INCREMENT PRIMARY KEY" if db.is_mysql else "smallserial"
    db.sql(f"CREATE TABLE tiny (id {small}); CREATE TABLE carts (id serial); CREATE TABLE bills (id serial);")
    db.journal.install()
    db.journal.move_ids(new_id_ranges())
    tables = "tiny", "carts", "bills"
    state = db.trial("".join(f"INSERT INTO {table} VALUES (DEFAULT);" for table in tables))
    tiny, cart, bill = (state[table]["inserted"][0]["id"] for table in tables)
    assert tiny == 1
    assert min(cart, bill) >= MIN_DISTINCT_ID
    assert abs(cart - bill) > 100_000
    assert db.sql("SELECT LAST_INSERT_ID();" if db.is_mysql else "SELECT lastval();") == [str(bill)]


def test_serializable_transactions_conflict_neither_with_each_other_nor_with_the_observer(db):
    db.sql("CREATE TABLE seats (id int PRIMARY KEY);")
    db.trial("INSERT INTO seats VALUES (0);")
    level = "SET TRANSACTION ISOLATION LEVEL SERIALIZABLE;"
    begin = f"{level} BEGIN;" if db.is_mysql else f"BEGIN; {level}"
    db.other(f"{begin} INSERT INTO seats VALUES (1);")
    assert db.trial(f"{begin} INSERT INTO seats VALUES (2);") == {}
    db.other("INSERT INTO seats VALUES (3); COMMIT;")
    db.sql("COMMIT;")
    assert db.state() == {"seats": {"inserted": [{"id": 1}, {"id": 2}, {"id": 3}]}}


def test_the_journal_survives_a_crash(db):
    db.sql("CREATE TABLE ledger (id int PRIMARY KEY);")
    db.trial("INSERT INTO ledger VALUES (1); BEGIN; INSERT INTO ledger VALUES (2);")
    docker("kill", db.container)
    with pytest.raises(SqlError):
        db.state()
    docker("start", db.container)
    wait_for(db.is_ready, 120)
    db.sql("INSERT INTO ledger VALUES (3);")
    assert db.state() == {"ledger": {"inserted": [{"id": 1}, {"id": 3}]}}


def test_a_table_that_was_locked_gets_its_triggers_later(db):
    db.other("CREATE TABLE busy (n int); BEGIN; INSERT INTO busy VALUES (1);")
    db.trial()
    assert "timeout" in db.journal.unobserved["busy"]
    db.other("COMMIT;")
    assert db.trial("DELETE FROM busy;") == {"busy": {"deleted": [{"n": 1}]}}
    assert "busy" not in db.journal.unobserved


def test_a_table_without_triggers_is_named(db):
    db.sql(
        "CREATE TABLE totals (n int) ENGINE MyISAM;" if db.is_mysql else "CREATE MATERIALIZED VIEW totals AS SELECT 1;"
    )
    db.trial()
    assert list(db.journal.unobserved) == ["totals"]


def test_postgresql_has_several_databases_roles_and_partitions(postgresql):
    postgresql.sql("CREATE ROLE clerk; CREATE DATABASE billing OWNER clerk;")
    with closing(SqlClient(postgresql.server, "SET ROLE clerk;", "billing")) as client:
        client.execute("CREATE TABLE fees (n int) PARTITION BY LIST (n); CREATE TABLE rest PARTITION OF fees DEFAULT;")
        postgresql.trial()
        client.execute("INSERT INTO fees VALUES (1);")
    assert postgresql.state() == {"billing.fees": {"inserted": [{"n": 1}]}}


def test_postgresql_names_the_tables_of_other_owners_if_the_login_is_no_superuser(tmp_path):
    with started(database_service("postgresql", tmp_path)) as db:
        db.sql(
            "CREATE ROLE clerk; GRANT CREATE ON DATABASE postgres TO clerk; ALTER ROLE postgres SET role = clerk;"
            "CREATE TABLE theirs (id serial); CREATE TABLE ours (n int); ALTER TABLE ours OWNER TO clerk;"
        )
        assert db.trial("INSERT INTO ours VALUES (1);") == {"ours": {"inserted": [{"n": 1}]}}
        db.journal.move_ids(new_id_ranges())
        assert db.journal.unobserved == {"theirs": "permission denied for table theirs"}


@needs_mariadb
def test_mariadb_copies_rows_of_all_types_as_its_triggers_record_them(mariadb):
    mariadb.sql(
        "CREATE TABLE kinds (a float, b bit(3), c int(4) zerofill, d binary(2), e enum('x'), f date, g time, h datetime, "
        "i char(3) CHARACTER SET latin1, j point, k timestamp NULL, l double AS (a * 2));"
    )
    values = "0.1, 5, 7, 'ab', 'x', '2020-01-02', '03:04', '2020-01-02', 'é', POINT(1, 2), NULL, DEFAULT"
    rows = mariadb.trial(f"INSERT INTO kinds VALUES ({values});")["kinds"]["inserted"]
    assert [rows[0][column] for column in "bcdefik"] == [5, 7, "6162", "x", "2020-01-02", "é", None]
    assert mariadb.trial("CREATE TABLE scratch (n int); TRUNCATE scratch;") == {}
    assert mariadb.trial("TRUNCATE kinds;") == {"kinds": {"deleted": rows}}


@needs_mariadb
@pytest.mark.parametrize("has_binary_log", [False, True])
def test_mariadb_with_a_random_root_password_is_observed_if_its_user_may_create_triggers(tmp_path, has_binary_log):
    service = database_service("mariadb", tmp_path)
    service["environment"] = {"MARIADB_DATABASE": "test", "MYSQL_USER": "shop", "MYSQL_PASSWORD": "secret"}
    service["command"].append("--log-bin" if has_binary_log else "--skip-log-bin")
    with started(service) as db:
        db.sql("CREATE TABLE orders (n int);")
        state = db.trial("INSERT INTO orders VALUES (1);")
        assert state == ({} if has_binary_log else {"orders": {"inserted": [{"n": 1}]}})
        assert ("SUPER privilege" in db.journal.unobserved.get("orders", "")) == has_binary_log
