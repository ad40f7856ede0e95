# Needs the program `redis-server` and the Python package redis.
description: >-
  Redlock, a lock with leases on a majority of independent Redis servers. It has no fencing tokens, and relies on their clocks.
version: redis-server --version
client: redlock_client.py:Redlock
options: {lease_seconds: 2.0, refuses_under_contention: true}
run: exec redis-server --bind 0.0.0.0 --protected-mode no --appendonly yes --appendfsync always
