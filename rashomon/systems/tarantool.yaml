# Needs the program `tarantool` and the Python package tarantool.
# With `synchronous: true`, a master that was killed stalls after its restart:
# https://github.com/tarantool/tarantool/issues/5856
# A replica may fail to start after a power loss unless `wal_mode` is `fsync`.
description: >-
  Tarantool with a single master. With `local_reads: true`, reads may be stale. With `synchronous: true`, writes wait for a
  majority.
version: tarantool --version
client: tarantool_client.py:Tarantool
leader_role: master
measured: {start_seconds: 3.1, restart_seconds: 1.8, no_failover_within_seconds: 45}
options: {synchronous: false, local_reads: false, wal_mode: write}  # wal_mode `fsync` survives a power loss
# Replicas and clients connect as `guest`, without a password. Its rights are granted last, so a replica that accepts requests
# already has the spaces.
prepare: |
  cat > replica.lua <<END
  box.cfg{
      listen = '0.0.0.0:3301',
      read_only = $([ $ME = n1 ] && echo false || echo true),
      replication = {$(printf "'%s:3301', " $REPLICAS)},
      wal_mode = '$wal_mode',
      replication_timeout = 0.5,
      replication_synchro_quorum = $((COUNT / 2 + 1)),
      replication_synchro_timeout = 3600,
  }
  if not box.cfg.read_only then
      box.schema.space.create('kv', {is_sync = $synchronous, if_not_exists = true})
      box.space.kv:create_index('primary', {parts = {1, 'string'}, if_not_exists = true})
      box.schema.space.create('reads', {is_local = true, if_not_exists = true})
      box.space.reads:create_index('primary', {if_not_exists = true})
      box.schema.user.grant('guest', 'super', nil, nil, {if_not_exists = true})
  end
  END
run: exec tarantool replica.lua
maintenance:
  snapshot: {call: snapshot}
