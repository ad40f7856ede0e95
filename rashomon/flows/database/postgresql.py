"""The journal in PostgreSQL: the table `rashomon.journal` in each database.

The application only appends to that table, which has no index, so its transactions get no additional waits or serialization
failures. The entries are ordered by their position in the WAL, because a sequence would change `lastval()`.
"""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator

from rashomon.flows.database.client import SqlClient, SqlError, SqlServer
from rashomon.flows.database.journal import (
    INSTALL_ATTEMPTS,
    MATERIALIZED_VIEW,
    MAX_MOVED_ID,
    MIN_DISTINCT_ID,
    IdRanges,
    ObservedTable,
    RowChange,
    RowJournal,
    RowRestorer,
)
from rashomon.flows.database.postgresql_restore import PostgresRestorer

_SETTINGS = """
SET client_min_messages = error; SET lock_timeout = '900ms'; SET statement_timeout = 0; SET search_path = pg_catalog;
SET default_transaction_isolation = 'read committed'; SET synchronous_commit = local; SET standard_conforming_strings = on;
"""
"""The lock timeout is shorter than `deadlock_timeout`, so that no transaction of the application is aborted."""
_DATABASES = """
SELECT json_build_array(datname, datname = current_database()) FROM pg_database WHERE datallowconn AND NOT datistemplate;
"""
_CREATE = """
BEGIN;
CREATE SCHEMA IF NOT EXISTS rashomon;
CREATE TABLE IF NOT EXISTS rashomon.journal (position pg_lsn, relation oid, old_row text, new_row text,
                                             old_image text, new_image text);
ALTER TABLE rashomon.journal REPLICA IDENTITY FULL; -- a publication of all tables would otherwise forbid deletions

CREATE OR REPLACE FUNCTION rashomon.record_change() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog SET timezone = 'UTC' SET intervalstyle = iso_8601 SET extra_float_digits = 3
SET bytea_output = hex SET datestyle = iso AS $$
DECLARE old_row text; new_row text; old_image text; new_image text;
BEGIN
  IF TG_OP = 'TRUNCATE' THEN
    EXECUTE format('INSERT INTO rashomon.journal SELECT pg_current_wal_insert_lsn(), %s, to_json(t.*), NULL, ROW(t.*)::text
                    FROM ONLY %s t', TG_ARGV[0], TG_RELID::regclass);
    RETURN NULL;
  END IF;
  IF TG_OP <> 'INSERT' THEN old_row := to_json(OLD); old_image := OLD::text; END IF;
  IF TG_OP <> 'DELETE' THEN new_row := to_json(NEW); new_image := NEW::text; END IF;
  INSERT INTO rashomon.journal VALUES (pg_current_wal_insert_lsn(), TG_ARGV[0]::oid, old_row, new_row, old_image, new_image);
  RETURN NULL;
END $$;

-- Returns the error, if any. Triggers fire in the order of their names, and these should be the first.
CREATE OR REPLACE FUNCTION rashomon.add_triggers(relation regclass) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE format('CREATE TRIGGER "!rashomon" AFTER INSERT OR UPDATE OR DELETE ON %1$s
                  FOR EACH ROW EXECUTE PROCEDURE rashomon.record_change(%2$s);
                  CREATE TRIGGER "!rashomon truncate" BEFORE TRUNCATE ON %1$s
                  EXECUTE PROCEDURE rashomon.record_change(%2$s)', relation, relation::oid);
  BEGIN -- also with session_replication_role = replica
    EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER "!rashomon", ENABLE ALWAYS TRIGGER "!rashomon truncate"', relation);
  EXCEPTION WHEN insufficient_privilege OR feature_not_supported THEN NULL;
  END;
  RETURN NULL;
EXCEPTION WHEN OTHERS THEN RETURN SQLERRM;
END $$;
COMMIT;
"""
_IS_USERS = """
nspname !~ '^(pg_|_timescaledb|information_schema$|rashomon$)'
AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
"""
_NEW_TABLES = f"""
SELECT json_build_array(c.oid::bigint, relkind) FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind IN ('r', 'm', 'f') AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND tgname = '!rashomon')
AND {_IS_USERS};
"""
_DESCRIBE = """
WITH RECURSIVE ancestors(id) AS (
  SELECT {oid}::oid UNION
  SELECT inhparent FROM ancestors JOIN pg_inherits ON inhrelid = id JOIN pg_class c ON c.oid = id WHERE relispartition
), keys AS (
  SELECT contype, attname FROM pg_constraint JOIN pg_attribute ON attrelid = conrelid AND attnum = ANY (conkey)
  WHERE conrelid = {oid} ORDER BY attname
)
SELECT json_build_array(concat(nullif(nspname, 'public') || '.', relname),
  ARRAY(SELECT attname FROM keys WHERE contype = 'p'), ARRAY(SELECT attname FROM keys WHERE contype = 'f'))
FROM ancestors JOIN pg_class c ON c.oid = id JOIN pg_namespace n ON n.oid = relnamespace WHERE NOT relispartition;
"""
"""A partition has the name of its partitioned table."""
_MOVABLE_SEQUENCES = f"""
WITH filled AS (
  SELECT objid AS id, refobjid AS relation, refobjsubid AS number FROM pg_depend WHERE classid = 'pg_class'::regclass UNION
  SELECT refobjid, adrelid, adnum FROM pg_depend JOIN pg_attrdef d ON d.oid = objid WHERE classid = 'pg_attrdef'::regclass
), holding AS (
  SELECT * FROM filled UNION
  SELECT id, conrelid, conkey[array_position(confkey, number::int2)] FROM filled JOIN pg_constraint ON confrelid = relation
)
SELECT json_build_array(c.oid::bigint)
FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = relnamespace
WHERE seqincrement > 0 AND seqstart < {MIN_DISTINCT_ID} AND seqmax > {MAX_MOVED_ID} AND {_IS_USERS}
AND has_sequence_privilege(seqrelid, 'UPDATE') AND has_sequence_privilege(seqrelid, 'SELECT')
AND c.oid NOT IN (SELECT id FROM holding JOIN pg_attribute ON attrelid = relation AND attnum = number
                  WHERE atttypid NOT IN ('int4'::regtype, 'int8'::regtype))
ORDER BY c.oid;
"""
_READ = """
SELECT json_build_array(concat(position, ctid), relation::bigint, old_row, new_row)
FROM rashomon.journal ORDER BY position, ctid;
"""
_REASON_BY_KIND = {"m": MATERIALIZED_VIEW, "f": "a foreign table has its rows elsewhere"}


class _JournaledDatabase:
    """One database of the server. The names of its tables begin with `prefix`."""

    def __init__(self, client: SqlClient, prefix: str, journal: RowJournal) -> None:
        self.client = client
        self.tables_by_oid: dict[int, ObservedTable] = {}
        self.restorer = PostgresRestorer(client, self.tables_by_oid, journal, self._forget_moves)
        self._prefix = prefix
        self._failures_by_oid = Counter[int]()
        self._moved_oids: set[int] = set()
        self._may_have_new_sequences = False

    def install(self) -> Iterator[tuple[str, str | None]]:
        """Add the missing triggers. Yields the name of each new table, and why it cannot be observed."""
        missing = self.client.query(_NEW_TABLES)
        new = {oid: kind for oid, kind in missing if self._failures_by_oid[oid] < INSTALL_ATTEMPTS}
        if new and not self.tables_by_oid:
            self.client.query(_CREATE)
        for oid, kind in new.items():
            for name, key, references in self.client.query(_DESCRIBE.format(oid=oid)):
                table = ObservedTable(self._prefix + name, tuple(key), tuple(references))
                self.tables_by_oid[oid] = table
                self._may_have_new_sequences = True
                problem = _REASON_BY_KIND.get(kind)
                if problem is None:
                    ((problem,),) = self.client.execute(f"SELECT json_build_array(rashomon.add_triggers({oid}));")
                if problem:
                    self._failures_by_oid[oid] += 1
                yield table.name, problem

    def move_ids(self, ranges: IdRanges) -> None:
        if not self._may_have_new_sequences:
            return
        for (oid,) in self.client.query(_MOVABLE_SEQUENCES):
            if oid not in self._moved_oids:
                is_small = f"coalesce(pg_sequence_last_value({oid}), 0) < {MIN_DISTINCT_ID}"
                self.client.query(f"SELECT json_build_array(setval({oid}, {next(ranges)})) WHERE {is_small};")
                self._moved_oids.add(oid)
        self._may_have_new_sequences = False

    def _forget_moves(self) -> None:
        self._moved_oids.clear()
        self._may_have_new_sequences = True

    def read(self) -> Iterator[RowChange]:
        for entry, oid, old, new in self.client.query(_READ):
            if oid not in self.tables_by_oid:
                raise SqlError("it was copied from a database that had a journal already")
            yield RowChange(entry, self.tables_by_oid[oid], old and json.loads(old), new and json.loads(new))


class PostgresJournal(RowJournal):
    def __init__(self, server: SqlServer) -> None:
        super().__init__()
        self._server = server
        self._main = _JournaledDatabase(SqlClient(server, _SETTINGS), "", self)
        self._databases: dict[str, _JournaledDatabase] = {}

    def install(self) -> None:
        for name, is_main in self._main.client.query(_DATABASES):
            title = f"the database {name}"
            if title in self.unobserved:
                continue
            if name not in self._databases:
                other = _JournaledDatabase(SqlClient(self._server, _SETTINGS, name), f"{name}.", self)
                self._databases[name] = self._main if is_main else other
            database = self._databases[name]
            try:
                for table, problem in database.install():
                    self._record_attempt(table, problem)
            except SqlError as error:
                if database.tables_by_oid:
                    raise
                self.unobserved[title] = str(error)

    def move_ids(self, ranges: IdRanges) -> None:
        for database in self._with_tables():
            database.move_ids(ranges)

    def read(self) -> list[RowChange]:
        return [change for database in self._with_tables() for change in database.read()]

    def clear(self) -> None:
        for database in self._with_tables():
            database.client.query("DELETE FROM rashomon.journal;")

    def _listens_on_tcp(self) -> bool:
        return self._main.client.query_text("SELECT current_setting('listen_addresses') = '';") != ["t"]

    def is_standby(self) -> bool:
        return self._main.client.query_text("SELECT pg_is_in_recovery();") == ["t"]

    def restorers(self) -> list[RowRestorer]:
        return [database.restorer for database in self._with_tables()]

    def close(self) -> None:
        for database in (self._main, *self._databases.values()):
            database.client.close()

    def _with_tables(self) -> list[_JournaledDatabase]:
        return [database for database in self._databases.values() if database.tables_by_oid]
