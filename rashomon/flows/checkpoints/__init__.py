"""Saves and restores the data of a Compose project: rows, Redis keys, and the files in volumes.

project.py     the checkpoints of all stores together
store.py       the interface of a store, and the tree of its deltas
rows.py        PostgreSQL, MySQL and MariaDB, through their journals
containers.py  finds the volumes and Redis servers, and starts their helpers
helper.py      the process that keeps a store's checkpoints in a container, and its client
files.py       the files in volumes
redis_keys.py  Redis and Valkey

The last three files and `store.py` run in containers, and import only the standard library.

Limits of a restore:

- A volume with more than 100,000 files or 2 GB, or a Redis with more than 100,000 keys, is not restored. The expiry of a
  restored key starts again.
- A table of ID counters is restored like any other table, so an application that caches blocks of IDs may issue one twice.
- In MySQL and MariaDB, a restore redefines the application's triggers, and misses cascades to the initial rows of a table
  with more than 500,000 rows.
"""
