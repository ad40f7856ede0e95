"""Observes the rows that a trial changes in PostgreSQL, MySQL or MariaDB.

observers.py     the observers of a run, and the notes about what they cannot see
client.py        a long-lived SQL client in the database's container
journal.py       the journal of changed rows, which triggers fill
postgresql.py    the journal in PostgreSQL
mysql.py         the journal in MySQL and MariaDB
mysql_schema.py  their tables, and their rows as JSON
table_copies.py  the changes for which MySQL fires no trigger
net_change.py    the state that a journal adds up to
value_changes.py how the values of a row have changed

`postgresql_restore.py` and `mysql.py` write rows back, for the checkpoints of a recording.

The state of a trial is the net change since before `setup`, in all databases and schemas of the server. The journal is
the schema `rashomon` in PostgreSQL, and the tables `rashomon_journal_*` in MySQL and MariaDB. Its triggers lock none of
the application's rows. With a binary log, only MySQL's `root` can create them.

After the first `setup`, each sequence and `AUTO_INCREMENT` moves to its own range above 317 million, so that a new ID can
be recognized in any column or text. `keep_ids: true` prevents that.

These changes are not observed, and a note names them:

- materialized views, foreign tables, and tables of other engines than InnoDB
- tables for which the login lacks permission, or that an open transaction keeps locked
- in MySQL and MariaDB, `TRUNCATE` and cascades to the initial rows of a table with more than 50,000 rows
- other stores of the project, such as Redis

No note names files, the tables of extensions, dropped tables, or the rows that an unlogged table loses in a crash.
"""
