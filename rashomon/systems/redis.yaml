# Needs the programs `redis-server` and `redis-sentinel`, and the Python package redis.
# Redis syncs only once per second, so a power loss also discards acknowledged writes.
description: >-
  Redis with failover by Sentinel. Replication is asynchronous, so partitioning the primary loses acknowledged writes.
client: redis_client.py:Redis
leader_role: primary
options: {sentinel: true}
prepare: |
  cat > redis.conf <<END
  bind 0.0.0.0
  protected-mode no
  appendonly yes
  $([ $ME = n1 ] || echo replicaof n1 6379)
  END
  cat > sentinel.conf <<END
  bind 0.0.0.0
  protected-mode no
  sentinel resolve-hostnames yes
  sentinel monitor main n1 6379 $((COUNT / 2 + 1))
  sentinel down-after-milliseconds main 1000
  sentinel failover-timeout main 3000
  END
# Wait until every Sentinel sees all backups as healthy. Before that, a failover is not possible.
assemble: |
  for replica in $REPLICAS; do
    test $(redis-cli -h $replica -p 26379 sentinel replicas main | grep -A1 master-link-status | grep -c ok) = $((COUNT - 1))
  done
run:
  redis: exec redis-server redis.conf
  sentinel: exec redis-sentinel sentinel.conf
survives:
  - clock  # Sentinel enters its TILT mode
  - restart
  - disk-slow
  - disk-full  # Redis rejects writes until it can append to its file again
