"""Saves and restores the data of a Compose project: rows, Redis keys, and the files in volumes.

project.py     the checkpoints of all stores together
store.py       the interface of a store, and the tree of its deltas
rows.py        PostgreSQL, MySQL and MariaDB, through their journals
containers.py  finds the volumes and Redis servers, and starts their helpers
helper.py      the process that keeps a store's checkpoints in a container, and its client
files.py       the files in volumes
redis_keys.py  Redis and Valkey

The last three files and `store.py` run in containers, and import only the standard library.
"""
