# Needs the programs `redis-server` and `redis-sentinel`, and the Python package redis.
# Redis syncs only once per second, so a power loss also discards acknowledged writes.
description: >-
  Redis with failover by Sentinel. Replication is asynchronous, so partitioning the primary loses acknowledged writes.
version: redis-server --version
client: redis_client.py:Redis
leader_role: primary
measured: {start_seconds: 14.1, restart_seconds: 0.7, failover_seconds: 2.5}
options: {sentinel: true, aof_rewrite_size: 64mb, backlog_size: 1mb}
search_options: {aof_rewrite_size: 32kb, backlog_size: 16kb}
prepare: |
  cat > redis.conf <<END
  bind 0.0.0.0
  protected-mode no
  appendonly yes
  auto-aof-rewrite-min-size $aof_rewrite_size
  repl-backlog-size $backlog_size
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
maintenance:  # no failover, which may lose writes
  rewrite the log: {run: redis-cli -e -h $ME bgrewriteaof, weight: 2}
  snapshot: {run: redis-cli -e -h $ME bgsave schedule}
survives:
  - clock  # Sentinel enters its TILT mode
  - restart
  - disk-slow
  - disk-full  # Redis rejects writes until it can append to its file again
