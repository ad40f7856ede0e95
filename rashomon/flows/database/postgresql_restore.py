"""Writes rows back to PostgreSQL. A row's image is the text of its record, and names the table by its OID."""

from __future__ import annotations

import json
import random
import re
from collections import defaultdict
from collections.abc import Callable, Mapping
from typing import Any

from rashomon.flows.database.client import SqlClient, SqlError
from rashomon.flows.database.journal import (
    ObservedTable,
    RowDelta,
    RowImage,
    RowJournal,
    RowRestorer,
    UnrestorableRows,
    difference,
)

_CREATE = """
CREATE OR REPLACE FUNCTION rashomon.write_rows(relation regclass, removed text[], added text[]) RETURNS void
LANGUAGE plpgsql SET extra_float_digits = 3 SET jit = off AS $$
DECLARE
  row_type regtype := (SELECT reltype FROM pg_class WHERE oid = relation);
  stored text; present text; wanted text; lookup text; disabling text; enabling text;
BEGIN
  SELECT string_agg(format('%I', attname), ','), string_agg(format('t.%I', attname), ','),
         string_agg(format('(g.r).%I', attname), ','),
         string_agg(format(' AND t.%1$I = (g.r).%1$I', attname), '') FILTER (WHERE attnotnull AND EXISTS (
           SELECT FROM pg_index WHERE indrelid = relation AND indisunique AND attnum = ANY (indkey[0:indnkeyatts - 1])))
  INTO stored, present, wanted, lookup FROM pg_attribute a
  WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped AND coalesce(to_json(a) ->> 'attgenerated', '') = '';

  -- The role `replica` switches off all other triggers, and the foreign keys.
  SELECT string_agg(format('DISABLE TRIGGER %I', tgname), ','),
         string_agg(format('ENABLE %s TRIGGER %I', CASE tgenabled WHEN 'A' THEN 'ALWAYS' ELSE 'REPLICA' END, tgname), ',')
  INTO disabling, enabling FROM pg_trigger WHERE tgrelid = relation AND tgenabled IN ('A', 'R') AND tgname !~ '^!rashomon';
  IF disabling IS NOT NULL THEN EXECUTE format('ALTER TABLE ONLY %s %s', relation, disabling); END IF;

  IF removed <> '{}' THEN
    EXECUTE format('DELETE FROM ONLY %1$s WHERE ctid = ANY (ARRAY(SELECT place FROM (
                      SELECT t.ctid AS place, g.copies, row_number() OVER (PARTITION BY g.image) AS number
                      FROM (SELECT image, image::%2$s AS r, count(*) AS copies FROM unnest($1) image GROUP BY image) g
                      JOIN ONLY %1$s t ON ROW(%3$s)::text COLLATE "C" = ROW(%4$s)::text %5$s) found WHERE number <= copies))',
                   relation, row_type, present, wanted, lookup) USING removed;
  END IF;
  IF added <> '{}' THEN
    EXECUTE format('INSERT INTO %1$s (%2$s) OVERRIDING SYSTEM VALUE SELECT %2$s FROM unnest($1::%3$s[])',
                   relation, stored, row_type) USING added;
  END IF;
  IF enabling IS NOT NULL THEN EXECUTE format('ALTER TABLE ONLY %s %s', relation, enabling); END IF;
END $$;
"""
_BEGIN = """
BEGIN; SET LOCAL session_replication_role = replica; SET LOCAL deadlock_timeout = '20ms'; SET LOCAL lock_timeout = '400ms';
SET LOCAL search_path TO DEFAULT;
"""
"""In a deadlock, the restore gives way. The functions in the application's constraints may need its search path."""
_TAKE = """
WITH taken AS (DELETE FROM rashomon.journal RETURNING *)
SELECT json_build_array(relation::text, old_image, new_image) FROM taken ORDER BY position;
"""
_TABLES = """
SELECT json_build_array(c.oid::bigint, c.oid::regclass::text, relnatts, relpersistence = 'u')
FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid WHERE tgname = '!rashomon';
"""
_SEQUENCES = "pg_sequence JOIN pg_class c ON c.oid = seqrelid WHERE relpersistence <> 't'"
_LAST_VALUES = f"""
SELECT json_build_array(c.oid::bigint, pg_sequence_last_value(c.oid))
FROM {_SEQUENCES} AND seqincrement > 0 AND NOT seqcycle;
"""
_LOCK_MODES = ("SHARE ROW EXCLUSIVE", "EXCLUSIVE")
"""The first mode does not wait for `SELECT FOR UPDATE`, and the second cannot deadlock with it."""


class PostgresRestorer(RowRestorer):
    def __init__(
        self,
        client: SqlClient,
        tables_by_oid: Mapping[int, ObservedTable],
        journal: RowJournal,
        after_reset: Callable[[], None],
    ) -> None:
        self._client = client
        self._tables_by_oid = tables_by_oid
        self._journal = journal
        self._after_reset = after_reset
        self._widths_by_oid: dict[int, int] = {}
        self._lock_plan = 0
        """Selects the order and the mode of the locks. A restore begins with the plan that last succeeded."""
        self._reset_statements = ""
        self._last_values: dict[int, int] = {}

    def prepare(self) -> None:
        if self._client.query_text("SHOW is_superuser;") != ["on"]:
            raise UnrestorableRows("the user in POSTGRES_USER is no superuser")
        self._client.query(_CREATE)
        sequences = self._client.query(
            f"SELECT json_build_array(c.oid::bigint, c.oid::regclass::text) FROM {_SEQUENCES};"
        )
        reads = "".join(
            f"SELECT json_build_array({oid}, last_value, is_called) FROM {name};" for oid, name in sequences
        )
        self._reset_statements = "".join(
            f"SELECT setval(seqrelid, {value}, {is_called}) FROM pg_sequence WHERE seqrelid = {oid};"
            for oid, value, is_called in self._client.query(reads)
        )
        self._widths_by_oid.clear()
        self._last_values.clear()

    def take_delta(self) -> RowDelta:
        self._restorable_tables()
        self._rewound_sequences()
        delta = _delta_of(self._client.execute(f"BEGIN; {_TAKE}"))
        self._commit()
        return delta

    def restore(self, delta: RowDelta, attempt: int) -> None:
        names_by_oid = self._restorable_tables()
        for oid in self._rewound_sequences():
            self._client.execute(f"SELECT setval({oid}, {self._last_values[oid]});")
        names = list(names_by_oid.values())
        plan = self._lock_plan + attempt
        random.Random(plan).shuffle(names)  # a fixed order could deadlock with the same worker each time
        lock = f"LOCK ONLY {', ONLY '.join(names)} IN {_LOCK_MODES[plan % 2]} MODE;" if names else ""
        needed = difference(delta, _delta_of(self._client.execute(_BEGIN + lock + _TAKE)))
        needed = RowDelta({row: count for row, count in needed.items() if int(row.table) in names_by_oid})
        try:
            written = _delta_of(self._client.execute(_write_statements(needed) + _TAKE))
        except SqlError as error:
            raise SqlError(re.sub(r': ".*', "", str(error))) from None  # the quoted value may be a secret
        wrong = {self._tables_by_oid[int(row.table)].name for row in difference(needed, written)}
        if wrong := wrong - self._journal.caveats.keys() - self._journal.altered:
            self._client.execute("ROLLBACK;")
            raise UnrestorableRows(f"rows of {min(wrong)} differ after they were written back")
        self._commit()
        self._lock_plan = plan

    def reset_ids(self) -> None:
        self._client.query(self._reset_statements)
        self._last_values.clear()
        self._rewound_sequences()
        self._after_reset()

    def _commit(self) -> None:
        try:
            self._client.execute("COMMIT;")
        except SqlError as error:
            raise UnrestorableRows(f"the outcome of a commit is unknown: {error}") from None

    def _restorable_tables(self) -> dict[int, str]:
        """Return the quoted name of each table that can be restored, and report the other tables to the journal."""
        names_by_oid = {}
        for oid, name, width, is_unlogged in self._client.query(_TABLES):
            if oid in self._tables_by_oid and self._widths_by_oid.setdefault(oid, width) == width:
                names_by_oid[oid] = name
                if is_unlogged:
                    self._journal.caveats[self._tables_by_oid[oid].name] = (
                        "is unlogged, so its rows are not restored after a crash"
                    )
        self._journal.altered |= {
            self._tables_by_oid[oid].name for oid in self._widths_by_oid if oid not in names_by_oid
        }
        return names_by_oid

    def _rewound_sequences(self) -> list[int]:
        """Record the highest value of each sequence, and return the sequences that are now below that value.

        After `TRUNCATE ... RESTART IDENTITY`, new IDs would collide with those of the restored rows.
        """
        rewound = []
        for oid, value in self._client.query(_LAST_VALUES):
            if value is not None and value >= self._last_values.get(oid, value):
                self._last_values[oid] = value
            elif oid in self._last_values:
                rewound.append(oid)
        return rewound


def _delta_of(entries: list[Any]) -> RowDelta:
    removed = RowDelta(RowImage(table, old) for table, old, _ in entries if old)
    return difference(RowDelta(RowImage(table, new) for table, _, new in entries if new), removed)


def _write_statements(delta: RowDelta) -> str:
    deltas_by_table = defaultdict[str, RowDelta](RowDelta)
    for row, count in delta.items():
        deltas_by_table[row.table][row] = count
    return "".join(
        f"SELECT rashomon.write_rows({oid}, {_array(-rows)}, {_array(+rows)});\n"
        for oid, rows in deltas_by_table.items()
    )


def _array(rows: RowDelta) -> str:
    """Return an array of images, ordered by their first column. Queries without `ORDER BY` show the order of insertion."""
    images = sorted((row.text for row in rows.elements()), key=lambda text: (text.find(","), text))
    quoted = json.dumps(images, ensure_ascii=False).replace("'", "''")
    return f"ARRAY(SELECT json_array_elements_text('{quoted}'))"
