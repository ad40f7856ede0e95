description: A store with an asynchronous standby, which an operator promotes.
kinds:
  server: {replicas: 2, run: exec $PYTHON -S $HERE/store.py serve $ME $regression}
options: {regression: none}
client: store.py:Client
leader_role: primary
promote: $PYTHON -S $HERE/store.py promote $ME
rejoin: $PYTHON -S $HERE/store.py follow $ME $PRIMARY
accept:
  - {lost_before: takeover, within_seconds: 1.5, reason: Replication is asynchronous.}
