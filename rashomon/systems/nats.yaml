# Needs the program `nats-server` and the Python package nats-py. The bucket is stored on at most five replicas.
# Even without `direct_reads`, a partitioned leader can serve stale reads. A power loss discards acknowledged writes unless
# `sync_interval` is `always`. Version 2.9 may apply two compare-and-sets that expect the same value.
description: >-
  A NATS JetStream key-value bucket. With `direct_reads: true`, reads use any replica's local copy and may be stale.
version: PATH=$PATH:/usr/sbin nats-server --version
client: nats_client.py:Nats
leader_role: leader
measured: {start_seconds: 4.6, restart_seconds: 5.0, failover_seconds: 5.9}
options: {direct_reads: false, sync_interval: ""}  # `always` syncs every write (needs version 2.10)
prepare: |
  ROUTES=$(for n in $REPLICAS; do [ $n = $ME ] || printf "nats://$n:6222,"; done)
  cat > nats.conf <<END
  server_name: $ME
  listen: 0.0.0.0:4222
  jetstream { store_dir: data${sync_interval:+, sync_interval: $sync_interval} }
  $([ $COUNT = 1 ] || echo "cluster { name: main, listen: 0.0.0.0:6222, routes: [${ROUTES%,}] }")
  END
run: exec nats-server -c nats.conf
assemble: $PYTHON $HERE/nats_client.py $ME $COUNT $direct_reads
maintenance:
  snapshot: {call: snapshot, weight: 5}
  step down: {call: step_down}
