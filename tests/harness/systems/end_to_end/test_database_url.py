"""Databases that are named by URL: Rashomon tests them, and leaves behind neither a table nor the password."""

from __future__ import annotations

import json
import os
import signal
import sqlite3
import subprocess
import tempfile
from contextlib import ExitStack, closing
from itertools import takewhile
from pathlib import Path
from urllib.parse import quote

import psycopg
import pytest
from click.testing import CliRunner
from inline_snapshot import snapshot

from rashomon.cli.main import main
from rashomon.common.text import counted
from rashomon.harness.clusters.kinds import make_cluster
from rashomon.harness.scenes.search import SceneSearch, find_venue
from rashomon.harness.systems.by_name import make_system
from tests.studies.end_to_end.test_isolation import assert_published_rows
from tests.support.external_systems import require_program
from tests.support.ports import free_port
from tests.support.snapshots import wording
from tests.support.trial import Trial, ended
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.one_setup]

SECRET = "Zq7secret"
PASSWORD = f"{SECRET}@/:#?%é{SECRET}"


@pytest.fixture(scope="module")
def postgresql():
    """An administrator's connection to a server that asks for passwords. Only the user `app` may create tables."""
    require_program("psql")
    programs = max(Path("/usr/lib/postgresql").glob("*/bin"), default=None)
    if programs is None:
        pytest.skip("needs PostgreSQL")
    port, user = free_port(), "postgres" if os.getuid() == 0 else None
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # the user `postgres` cannot enter pytest's directories
        Path(directory).chmod(0o777)

        def run(program, *arguments):
            command = [programs / program, "--pgdata", "data", *arguments]
            subprocess.run(command, cwd=directory, user=user, check=True, stdout=subprocess.DEVNULL)

        run(
            "initdb",
            "--no-sync",
            "--username=admin",
            "--encoding=UTF8",
            "--auth-local=trust",
            "--auth-host=scram-sha-256",
        )
        run("pg_ctl", "--log=log", "--options", f"-h 127.0.0.1 -p {port} -k {directory} -F", "start")
        try:
            with psycopg.connect(host=directory, port=port, user="admin", dbname="postgres", autocommit=True) as admin:
                admin.execute(
                    f"CREATE USER app PASSWORD '{PASSWORD}'; CREATE USER reader PASSWORD '{SECRET}';"
                    "REVOKE CREATE ON SCHEMA public FROM PUBLIC; GRANT CREATE ON SCHEMA public TO app;"
                    "CREATE TABLE kv (key text)"
                )
                yield admin
        finally:
            run("pg_ctl", "--mode=immediate", "stop")


def tables(admin):
    return [name for (name,) in admin.execute("SELECT tablename FROM pg_tables WHERE schemaname = 'public'")]


def url(admin, credentials=f"app:{PASSWORD}"):
    return f"postgresql://{credentials}@127.0.0.1:{admin.info.port}/postgres"


@pytest.mark.long
def test_postgresql_prevents_what_is_published(postgresql, tmp_path, monkeypatch):
    monkeypatch.setenv("PGPASSWORD", PASSWORD)
    code, output = Trial(tmp_path).run("isolation", url(postgresql, "app"), "--json", "--seconds", "0")
    assert code == 0, output
    assert_published_rows("postgresql-plain", output)
    assert tables(postgresql) == ["kv"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("published", "is_logged"), [("ALL TABLES", False), ("TABLES IN SCHEMA public", False), ("TABLE kv", True)]
)
def test_the_table_reaches_no_subscriber(postgresql, published, is_logged):
    system = make_system(url(postgresql))
    postgresql.execute(f"CREATE PUBLICATION mine FOR {published}")
    try:
        system.acquire_resources()
        assert postgresql.execute("SELECT tablename FROM pg_publication_tables").fetchall() == [("kv",)]
        is_permanent = "SELECT relpersistence = 'p' FROM pg_class WHERE relkind = 'r' AND relname ~ '^rashomon_'"
        assert postgresql.execute(is_permanent).fetchall() == [(is_logged,)]
        assert system.describe_lost_resources() is None
        postgresql.execute(f"TRUNCATE {system.client_options['table']}")  # as the recovery from a crash does
        assert (system.describe_lost_resources() is None) == is_logged
    finally:
        system.release_resources()
        postgresql.execute("DROP PUBLICATION mine")


def allows_write_skew_with_ignored_insert(admin):
    """Play the bug that PostgreSQL 15.18 has at serializable, and that 15.20 no longer has."""
    with psycopg.connect(url(admin, f"app:{quote(PASSWORD, safe='')}")) as first:
        admin.execute(
            "CREATE TABLE skew (id text PRIMARY KEY); INSERT INTO skew VALUES ('x'); GRANT ALL ON skew TO app"
        )
        first.isolation_level = psycopg.IsolationLevel.SERIALIZABLE
        try:
            with first.transaction():
                first.execute("INSERT INTO skew VALUES ('x') ON CONFLICT DO NOTHING")
                admin.execute("BEGIN ISOLATION LEVEL SERIALIZABLE; DELETE FROM skew WHERE id = 'x'; COMMIT")
                first.execute("INSERT INTO skew VALUES ('x')")
        except psycopg.errors.SerializationFailure:
            return False
        finally:
            admin.execute("DROP TABLE skew")
    return True


def first_proof_against_serializability(admin, level):
    with make_cluster("local", 1, make_system(url(admin))) as cluster:
        cluster.begin_run("scenes", seed=0)
        venue = find_venue(cluster)._replace(level=level)
        search = SceneSearch(venue, "serializable", 1, lambda: bool(search.report.proofs))
        return search.run(300).proofs[0]


@pytest.mark.long
def test_the_script_of_the_bug_in_postgresql_has_the_same_results_in_psql(postgresql):
    if not allows_write_skew_with_ignored_insert(postgresql):
        pytest.skip("needs PostgreSQL 15.18: this server has the fix")
    proof = first_proof_against_serializability(postgresql, "serializable")
    assert (proof.anomaly, proof.needs) == ("write skew", ["ignored insert", "delete"])
    assert len(proof.lines) <= 9
    assert proof.repeats == 20
    assert_same_results_in_psql(postgresql, proof)


@pytest.mark.long
def test_the_script_of_an_anomaly_at_repeatable_read_has_the_same_results_in_psql(postgresql):
    proof = first_proof_against_serializability(postgresql, "repeatable read")
    assert proof.repeats == 20
    assert_same_results_in_psql(postgresql, proof)


def assert_same_results_in_psql(postgresql, proof):
    command = ["psql", "--no-psqlrc", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1", url(postgresql, "app")]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "env": {**os.environ, "PGPASSWORD": PASSWORD}}
    with ExitStack() as stack:
        consoles = {name: stack.enter_context(subprocess.Popen(command, text=True, **pipes)) for name in proof.sessions}
        for block in proof.script.split("\n\n")[1:]:
            heading, *lines = block.splitlines()
            console = consoles[heading.removeprefix("-- ")]
            for line in lines:
                print(line, r"\echo done", sep="\n", file=console.stdin, flush=True)
                output = list(takewhile(lambda text: text != "done", map(str.strip, console.stdout)))
                expected = line.partition("  -- ")[2]
                assert not expected or as_comment(line, output) == expected, proof.script
                assert line != "COMMIT;" or output == ["COMMIT"]
    assert tables(postgresql) == ["kv"]


def as_comment(statement, output):
    """Return the output of psql as a script describes it."""
    if not statement.startswith("SELECT"):
        return counted(int(output[0].split()[-1]), "row") + " affected"
    rows = (row.rpartition("|") for row in output)
    return " and ".join(f"{key} = '{value}'".removeprefix(" = ") for key, _, value in rows) or "no rows"


@pytest.mark.long
def test_a_violated_promise_fails_the_command_and_is_saved(postgresql, tmp_path):
    arguments = ["--require", "read-committed=serializable", "--require", "serializable=causal"]
    arguments += ["--require", "repeatable-read=causal", "--results", str(tmp_path)]
    # A busy machine needs more time for the same scenes.
    commands = (["isolation", url(postgresql), *arguments, "--seconds", seconds] for seconds in ("1", "10", "100"))
    result = next(result for command in commands if (result := CliRunner().invoke(main, command)).exit_code)
    assert result.exit_code == 1, result.output
    assert "At read committed, which must be serializable" in result.output
    assert "At serializable" not in result.output
    (page,) = tmp_path.glob("isolation/*/scenes.html")
    assert "BEGIN ISOLATION LEVEL READ COMMITTED;" in page.read_text()
    assert list(page.parent.glob("read-committed-*.sql"))
    assert "No order of the transactions explains" in (tmp_path / "isolation/junit.xml").read_text()
    assert tables(postgresql) == ["kv"]


@pytest.mark.long
def test_a_weak_requirement_is_checked_with_the_fixed_scenes(postgresql):
    arguments = ["--seconds", "0", "--require", "read-committed=cursor-stability"]
    result = CliRunner().invoke(main, ["isolation", url(postgresql), *arguments])
    assert result.exit_code == 1, result.output
    assert "cursor-stability, a fixed interleaving shows the anomaly `lost update`" in " ".join(result.output.split())


@pytest.mark.long
def test_an_interrupted_search_keeps_its_findings(postgresql, tmp_path, monkeypatch):
    add_proof = SceneSearch._add_proof

    def interrupt_after_finding(search, *arguments):
        add_proof(search, *arguments)
        monkeypatch.setattr(SceneSearch, "_add_proof", add_proof)
        os.kill(os.getpid(), signal.SIGINT)

    monkeypatch.setattr(SceneSearch, "_add_proof", interrupt_after_finding)
    arguments = ["--seconds", "10000", "--require", "read-committed=serializable", "--results", str(tmp_path)]
    result = CliRunner().invoke(main, ["isolation", url(postgresql), *arguments])
    assert result.exit_code == 1, result.output
    assert "in the literature" in result.output
    assert list(tmp_path.glob("isolation/*/read-committed-*.sql"))
    assert tables(postgresql) == ["kv"]


@pytest.mark.long
def test_a_run_that_is_terminated_during_a_partition_leaves_no_table_and_no_password(postgresql, tmp_path):
    trial = Trial(tmp_path)
    campaign = f"""
        systems: {{"{url(postgresql)}": {{isolation: repeatable read}}}}
        duration_seconds: 200
        minimum_operations: 0
        clients: {{concurrency: 3, rate_per_second: 20}}
        faults: {{partition: {{shape: clients, at_seconds: [1], for_seconds: 190}}}}
    """
    with ended(trial.start(campaign, "-v")) as process:
        wait_for(lambda: trial.has_happened("nemesis", "partition") or process.poll() is not None, 120)
        assert len(tables(postgresql)) == 2
        for running in trial.running():
            for name in ("cmdline", "environ"):
                assert SECRET.encode() not in read_if_present(Path(f"/proc/{running.pid}/{name}"))
        process.send_signal(signal.SIGTERM)
        output, _ = process.communicate(timeout=120)
    assert process.returncode == 130, output
    assert "snapshot-isolation in this database" in " ".join(output.split())
    assert tables(postgresql) == ["kv"]
    stored = [*trial.results.rglob("*"), *trial.state.rglob("*")]
    assert trial.run_directory() / "report.html" in stored
    assert SECRET not in output + str(stored)
    assert [path for path in stored if path.is_file() and SECRET.encode() in path.read_bytes()] == []

    code, output = trial.run("replay", str(trial.run_directory()))
    assert code == 3
    assert snapshot("supply the correct password with the environment variable PGPASSWORD, or ~/.pgpass") in wording(
        output
    )


def read_if_present(path):
    try:
        return path.read_bytes()
    except OSError:  # the process has just ended
        return b""


@pytest.mark.long
@pytest.mark.parametrize(
    ("credentials", "message"),
    [
        (
            f"app:{SECRET}",
            snapshot(
                'rashomon: cannot log in to postgresql://app@127.0.0.1:PORT/postgres: password authentication failed for user "app"; check the user, the password and the database in the URL, where a literal % must be written as %25\n'
            ),
        ),
        (
            f"reader:{SECRET}",
            snapshot(
                "rashomon: cannot create a table in postgresql://reader@127.0.0.1:PORT/postgres: permission denied for schema public; Rashomon needs the right to create, use and drop a table there\n"
            ),
        ),
    ],
    ids=["wrong password", "no right to create"],
)
def test_a_rejected_user_gets_one_sentence(postgresql, credentials, message):
    result = CliRunner().invoke(main, ["isolation", url(postgresql, credentials)])
    assert result.exit_code == 3
    assert result.output.replace(str(postgresql.info.port), "PORT") == message


def test_an_unreachable_server_is_named():
    address = f"127.0.0.1:{free_port()}"
    result = CliRunner().invoke(main, ["isolation", f"postgresql://app:{SECRET}@{address}/shop"])
    assert result.exit_code == 4
    assert result.output.replace(address, "ADDRESS") == snapshot(
        "rashomon: cannot connect to postgresql://app@ADDRESS/shop: Connection refused\n"
    )


@pytest.mark.long
def test_a_table_that_cannot_be_dropped_is_named(postgresql, capsys):
    system = make_system(url(postgresql))
    system.acquire_resources()
    table = system.client_options["table"]
    postgresql.execute(f"ALTER TABLE {table} OWNER TO admin")
    system.release_resources()
    postgresql.execute(f"DROP TABLE {table}")
    assert capsys.readouterr().err.replace(table, "TABLE").replace(str(postgresql.info.port), "PORT") == snapshot(
        "rashomon: the table TABLE remains in postgresql://app@127.0.0.1:PORT/postgres; remove it with `DROP TABLE TABLE`. Dropping it failed: must be owner of table TABLE\n"
    )


@pytest.mark.long
def test_a_new_sqlite_file_is_serializable_and_is_removed(tmp_path):
    trial = Trial(tmp_path)
    code, output = trial.run("isolation", f"sqlite:///{tmp_path}/new.db", "--json")
    assert code == 0, output
    assert [(level["name"], level["literature"]) for level in json.loads(output)] == [("serializable", "serializable")]
    assert list(tmp_path.glob("new.db*")) == []
    trial.assert_nothing_left({})


@pytest.mark.long
def test_an_existing_sqlite_file_is_restored_even_if_rashomon_is_killed(tmp_path):
    file = tmp_path / "mine.db"

    def query(statement):
        with closing(sqlite3.connect(file, timeout=30, isolation_level=None)) as connection:
            return connection.execute(statement).fetchall()

    query("PRAGMA journal_mode = WAL")
    query("CREATE TABLE kv AS SELECT 'mine' AS key")
    trial = Trial(tmp_path)
    with ended(trial.start("systems: sqlite:///mine.db\nduration_seconds: 200")) as process:
        wait_for(lambda: trial.has_happened('"ok"', "append") or process.poll() is not None, 120)
        assert len(query("SELECT name FROM sqlite_master WHERE type = 'table'")) == 2
    wait_for(lambda: not trial.running(), 60)
    assert query("SELECT name FROM sqlite_master") == [("kv",)]
    assert (query("SELECT * FROM kv"), query("PRAGMA journal_mode")) == ([("mine",)], [("wal",)])


@pytest.mark.long
def test_a_file_that_is_not_a_database_is_left_alone(tmp_path):
    (tmp_path / "notes.txt").write_text("my notes\n" * 100)
    result = CliRunner().invoke(main, ["isolation", f"sqlite:///{tmp_path}/notes.txt"])
    assert (result.exit_code, (tmp_path / "notes.txt").read_text()) == (3, "my notes\n" * 100)
    assert "is not a SQLite database" in result.output
