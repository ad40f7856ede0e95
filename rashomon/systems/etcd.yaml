# Needs the program `etcd` (Debian package etcd-server).
# `snapshot_count` says how often a member writes a snapshot. A member also keeps 5,000 older entries in memory, so a follower
# that is less far behind receives a snapshot only if the leader has restarted since.
description: >-
  etcd, a key-value store based on Raft. With `serializable: true`, reads use a replica's local copy and may be stale.
version: etcd --version
client: etcd_client.py:Etcd
leader_role: leader
measured: {start_seconds: 2.7, restart_seconds: 1.5, failover_seconds: 2.4}
options: {serializable: false, lease_seconds: 2.0, snapshot_count: 0}  # 0 keeps the default of etcd
search_options: {snapshot_count: 50}
run: |
  CLUSTER=$(for n in $MEMBERS; do printf "$n=http://$n:2380,"; done)
  [ $snapshot_count = 0 ] || export ETCD_SNAPSHOT_COUNT=$snapshot_count
  exec etcd --name $ME --data-dir data --log-level warn \
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$ME:2380 \
    --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$ME:2379 \
    --initial-cluster ${CLUSTER%,} --initial-cluster-state $STATE
maintenance:
  defragment: {call: defragment, weight: 3}
  compact: {call: compact, weight: 2}
  move the leader: {call: move_leader}
assertions:
  replicas agree: {run: $PYTHON -S $HERE/agreement.py etcd, output: "", retry: false}
survives:
  - clock  # elections and leases do not depend on the wall clock
  - restart
  - disk-slow
  - disk-full
  - sync-fails
  - corrupt: {file: "*.wal"}  # only the write-ahead log has a checksum for every record
  - pause-client  # a lock's revision is its fencing token
