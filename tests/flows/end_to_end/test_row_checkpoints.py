"""Checkpoints restore the rows of real databases exactly. The databases' own output is the reference."""

from __future__ import annotations

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

from rashomon.flows.checkpoints import rows
from rashomon.flows.checkpoints.rows import RowStore
from rashomon.flows.checkpoints.store import INITIAL, RestoreError
from rashomon.flows.database.client import SqlError
from rashomon.flows.database.journal import MIN_DISTINCT_ID, new_id_ranges
from tests.flows.end_to_end import test_database_journals as journals
from tests.harness.systems.end_to_end.test_compose_applications import docker
from tests.support.database_services import database_service
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

db = journals.db
mariadb = journals.mariadb
postgresql = journals.postgresql

VALUES = {
    "decimal(40, 20)": ["12345678901234567890.12345678901234567891", "0.10"],
    "float4": ["0.1", "16777215", "1.2345678e-30"],
    "float8": ["0.30000000000000004", "1e308"],
    "json": ["'null'", """'{"b":  1.10, "a":\n[]}'""", """'"text"'"""],
    "text": ["''", "'a'", "'A'", "'a '", "'NULL'", "'it''s \\\\ :x (é😀,\")\n\t'"],
    "char(3)": ["'a'"],
    "time(6)": ["'01:02:03.000004'"],
}
POSTGRESQL_VALUES = {
    "bytea": ["'\\x00ff'", "''"],
    "jsonb": ["'null'", "'[1.10]'"],
    "int[]": ["'[0:1]={1,NULL}'", "'{{1},{2}}'", "'{}'"],
    "float": ["'NaN'", "'-0'"],
    "timestamptz": ["clock_timestamp()", "'infinity'"],
    "interval": ["'-1 month 2 days -0.5 seconds'"],
    "point": ["'(0.1,2)'"],
    "tsvector": ["'a:1 b'"],
}
MYSQL_VALUES = {
    "blob": ["X'00ff'", "''"],
    "bit(64)": ["18446744073709551615", "0"],
    "timestamp(6) NULL ON UPDATE CURRENT_TIMESTAMP(6)": ["NOW(6)", "'2038-01-01 00:00:00.999999'", "0"],
    "datetime(3)": ["NOW(3)", "0"],
    "date": ["'2020-01-02'", "0"],
    "year": ["2020", "0"],
    "enum('2', '1')": ["'1'", "'2'"],
    "set('a', 'b')": ["'a,b'", "''"],
    "varchar(5) CHARACTER SET latin1": ["'é'", "X'000d81'"],
    "float(7, 2)": ["1.15"],
    "point": ["POINT(0.1, 2)"],
}


def store_of(db):
    db.journal.install()
    store = RowStore("db", db.journal)
    store.save(INITIAL)
    return store


def content(db, *tables):
    return {table: sorted(db.sql(f"SELECT {'*' if db.is_mysql else 't::text'} FROM {table} t;")) for table in tables}


@pytest.mark.parametrize("seed", range(2))
def test_random_changes_are_restored_in_a_random_tree(db, seed):
    rng = random.Random(seed)
    values = VALUES | (MYSQL_VALUES if db.is_mysql else POSTGRESQL_VALUES)
    choices = {f"c{number}": [*literals, "NULL"] for number, literals in enumerate(values.values())}
    columns = ", ".join(f"c{number} {kind}" for number, kind in enumerate(values))
    parent, child, loose, split = tables = [f"{name}{seed}" for name in ("parent", "child", "loose", "split")]
    identity = "AUTO_INCREMENT" if db.is_mysql else "GENERATED ALWAYS AS IDENTITY"
    partitions = "".join(
        f"; CREATE TABLE {split}_{n} PARTITION OF {split} FOR VALUES WITH (MODULUS 2, REMAINDER {n})" for n in (0, 1)
    )
    without_geometry = columns.replace("point", "blob") if db.is_mysql else columns
    reference = f"FOREIGN KEY (n) REFERENCES {parent} (n) ON UPDATE CASCADE ON DELETE"
    db.sql(
        f"CREATE TABLE {parent} (n int PRIMARY KEY, {columns}, twice int GENERATED ALWAYS AS (n * 2) STORED);"
        f"CREATE TABLE {child} (id int {identity} PRIMARY KEY, n int, {columns}, {reference} CASCADE);"
        f"CREATE TABLE {loose} (n int, {columns}, {reference} SET NULL);"
        f"CREATE TABLE {split} (n int, {without_geometry}) PARTITION BY HASH (n) {'PARTITIONS 2' if db.is_mysql else partitions};"
    )

    def change():
        table = rng.choice(tables)
        column = rng.choice(list(choices))
        n = rng.randrange(4)
        row = ", ".join(map(rng.choice, choices.values()))
        insert = f"INSERT INTO {table} (n, {', '.join(choices)}) VALUES ({n}, {row});"
        statements = [
            *(insert, insert, insert if table == parent else insert + insert),
            f"UPDATE {table} SET {column} = {rng.choice(choices[column])} WHERE n >= {n};",
            f"UPDATE {table} SET n = {rng.randrange(4)} WHERE n = {n};",
            f"DELETE FROM {table} WHERE n = {n};" if n else f"TRUNCATE {rng.choice(tables[1:])};",
        ]
        settings = "SET time_zone = '+02:00', sql_mode = '';" if db.is_mysql else "SET datestyle = german;"
        try:
            db.other(settings + rng.choice(statements))
        except SqlError as error:
            if "key" not in str(error):
                raise

    def state():
        exact = " UNION ALL ".join(f"SELECT CAST(c1 AS double), HEX(c7) FROM {table}" for table in tables)
        return content(db, *tables), db.is_mysql and sorted(db.sql(f"{exact};"))

    db.sql(f"INSERT INTO {parent} (n) VALUES (0), (1), (2);")
    for _ in range(20):
        change()
    store = store_of(db)
    states = [state()]
    for _ in range(40):
        for _ in range(rng.randrange(6)):
            change()
        if rng.random() < 0.5:
            store.save(len(states))
            states.append(state())
        else:
            store.restore(number := rng.randrange(len(states)))
            assert state() == states[number]
        assert store.changes() == []
    store.reset()
    assert state() == states[INITIAL]


def test_the_triggers_of_the_application_run_except_during_a_restore(db):
    db.sql("CREATE TABLE items (name varchar(50)); CREATE TABLE audit (name varchar(50));")
    if db.is_mysql:
        db.sql(
            "CREATE TRIGGER a BEFORE INSERT ON items FOR EACH ROW SET NEW.name = CONCAT(NEW.name, 'é');"
            "CREATE TRIGGER b BEFORE INSERT ON items FOR EACH ROW PRECEDES a SET NEW.name = CONCAT(NEW.name, '''\\\\');"
            "\nDELIMITER //\n"
            "CREATE TRIGGER c AFTER INSERT ON items FOR EACH ROW x: BEGIN\n\tINSERT INTO audit VALUES (NEW.name); END//"
            "\nDELIMITER ;\n"
            "CREATE TRIGGER d BEFORE DELETE ON audit FOR EACH ROW SIGNAL SQLSTATE '45000';"
        )
    else:
        db.sql(
            "CREATE FUNCTION mark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.name := NEW.name || '''\\é';"
            "INSERT INTO audit VALUES (NEW.name); RETURN NEW; END $$;"
            "CREATE TRIGGER a BEFORE INSERT ON items FOR EACH ROW EXECUTE FUNCTION mark();"
            "ALTER TABLE items ENABLE ALWAYS TRIGGER a; CREATE RULE kept AS ON DELETE TO audit DO INSTEAD NOTHING;"
        )
    store = store_of(db)
    for number in (1, 2):
        db.sql("INSERT INTO items VALUES ('x');")
        store.save(number)
        store.restore(INITIAL)
        assert content(db, "items", "audit") == {"items": [], "audit": []}
    store.restore(2)
    assert db.sql("SELECT * FROM items; SELECT * FROM audit;") == ["x'\\é", "x'\\é"]


def test_only_a_reset_repeats_ids(db):
    def new_id():
        return int(db.sql("INSERT INTO tickets VALUES (DEFAULT); SELECT max(id) FROM tickets;")[0])

    db.sql("CREATE TABLE tickets (id serial); INSERT INTO tickets VALUES (DEFAULT);")
    store = store_of(db)
    for _ in range(2):
        db.sql("TRUNCATE tickets;" if db.is_mysql else "TRUNCATE tickets RESTART IDENTITY;")
        store.restore(INITIAL)
        assert new_id() == 2
        store.restore(INITIAL)
        assert new_id() == 3
        store.move_ids(new_id_ranges())
        assert new_id() > MIN_DISTINCT_ID
        store.reset()
        assert new_id() == 2
        store.reset()


def test_a_worker_can_write_during_restores(db):
    db.sql(
        "CREATE TABLE total (id int PRIMARY KEY, n int); INSERT INTO total VALUES (1, 0); CREATE TABLE jobs (id serial);"
    )
    store = store_of(db)
    done = threading.Event()

    def work():
        while not done.is_set():
            with suppress(SqlError):
                db.other(
                    "BEGIN; SELECT n FROM total FOR UPDATE; INSERT INTO jobs VALUES (DEFAULT); UPDATE total SET n = n + 1; COMMIT;"
                )

    with ThreadPoolExecutor() as pool:
        pool.submit(work)
        try:
            for number in range(1, 20):
                wait_for(store.changes)
                store.save(number)
                store.restore(number // 2)
                assert db.sql("SELECT n - (SELECT count(*) FROM jobs) FROM total;") == ["0"]
        finally:
            done.set()
    store.restore(INITIAL)
    assert db.sql("SELECT n FROM total; SELECT count(*) FROM jobs;") == ["0", "0"]


def test_a_transaction_that_stays_open_is_reported(db, monkeypatch):
    db.sql("CREATE TABLE held (id int PRIMARY KEY);")
    store = store_of(db)
    db.other("INSERT INTO held VALUES (1); BEGIN; UPDATE held SET id = 2;")
    with monkeypatch.context() as patch:
        patch.setattr(rows, "RETRY_SECONDS", 0)
        with pytest.raises(RestoreError, match="no transaction stays open"):
            store.restore(INITIAL)
    db.other("COMMIT;")
    store.restore(INITIAL)
    assert content(db, "held") == {"held": []}


def test_checkpoints_survive_a_crash(db):
    db.sql("CREATE TABLE ledger (id int PRIMARY KEY);")
    store = store_of(db)
    db.sql("INSERT INTO ledger VALUES (1);")
    store.save(1)
    db.sql("UPDATE ledger SET id = 2; BEGIN; INSERT INTO ledger VALUES (3);")
    docker("kill", db.container)
    docker("start", db.container)
    store.restore(1)
    assert db.sql("SELECT * FROM ledger;") == ["1"]


def test_new_tables_are_restored_and_altered_tables_are_listed(db):
    db.sql("CREATE TABLE altered (id serial); CREATE TABLE dropped (id serial);")
    store = store_of(db)
    db.sql("INSERT INTO altered VALUES (1); INSERT INTO dropped VALUES (1); CREATE TABLE late (n int);")
    store.save(1)
    assert store.new_tables == {"late"}
    db.sql("INSERT INTO late VALUES (1); ALTER TABLE altered ADD m int; DROP TABLE dropped;")
    store.reset()
    assert content(db, "late") == {"late": []}
    assert sorted(store.unrestored) == ["altered in db", "dropped in db"]
    assert store.notes()[0].startswith("late in db appeared")


@journals.needs_mariadb
def test_mariadb_restores_cascades_in_a_large_table_and_resets_sequences(mariadb):
    mariadb.sql(
        "CREATE TABLE owners (id int PRIMARY KEY); INSERT INTO owners VALUES (0), (1); CREATE SEQUENCE numbers;"
        "CREATE TABLE pets (id int PRIMARY KEY, owner int, FOREIGN KEY (owner) REFERENCES owners (id) ON DELETE CASCADE);"
        "INSERT INTO pets SELECT seq, seq < 3 FROM seq_1_to_50001; CREATE TABLE old (n int) ENGINE MyISAM;"
    )
    store = store_of(mariadb)
    assert mariadb.sql("DELETE FROM owners WHERE id = 1; SELECT NEXTVAL(numbers);") == ["1"]
    store.reset()
    assert mariadb.sql("SELECT count(*) FROM pets; SELECT NEXTVAL(numbers); DROP TABLE pets, old;") == ["50001", "1"]
    assert "MyISAM" in store.unrestored["old in db"]
    mariadb.journal.unobserved.clear()


@journals.needs_mariadb
def test_mariadb_tells_an_update_without_effect_from_an_update_of_the_time(mariadb):
    mariadb.sql(
        "CREATE TABLE seen (id int PRIMARY KEY, n int, at datetime ON UPDATE CURRENT_TIMESTAMP);"
        "INSERT INTO seen VALUES (1, 0, '2020-01-01');"
    )
    store = store_of(mariadb)
    mariadb.sql("UPDATE seen SET n = 0; LOCK TABLES seen WRITE; UPDATE seen SET at = NOW(); UNLOCK TABLES;")
    assert [change.old == change.new for change in store.changes()] == [True, False]
    store.restore(INITIAL)
    assert mariadb.sql("SELECT at FROM seen;") == ["2020-01-01 00:00:00"]


def test_postgresql_needs_a_superuser(tmp_path):
    with journals.started(database_service("postgresql", tmp_path)) as db:
        db.sql(
            "CREATE ROLE clerk; GRANT CREATE ON DATABASE postgres TO clerk; ALTER ROLE postgres SET role = clerk;"
            "CREATE TABLE ours (n int); ALTER TABLE ours OWNER TO clerk;"
        )
        with pytest.raises(RestoreError, match=r"no superuser.*write flows"):
            store_of(db)
