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
"""
