# Needs the program `consul`.
description: >-
  Consul's key-value store. The option `reads` is `consistent`, `default` (rarely stale) or `stale` (served from any replica's
  local copy).
leader_role: Leader
version: PATH=$PATH:/opt/rashomon/consul/bin consul version
measured: {start_seconds: 4.1, restart_seconds: 2.2, failover_seconds: 2.9}
options: {reads: consistent, snapshot_entries: 0}  # 0 keeps the defaults of Consul
search_options: {snapshot_entries: 100}
# Consul does not sync the node ID that it generates, and cannot start with an empty ID file after a power loss.
prepare: mkdir data; cp /proc/sys/kernel/random/uuid data/node-id
run: |
  PATH=$PATH:/opt/rashomon/consul/bin
  [ $snapshot_entries = 0 ] || set -- -hcl="raft_snapshot_threshold = $snapshot_entries" \
    -hcl="raft_trailing_logs = $snapshot_entries" -hcl='raft_snapshot_interval = "1s"'
  exec consul agent -server -node=$ME -data-dir=data -bind=$(getent hosts $ME | cut -d ' ' -f 1) -client=0.0.0.0 \
    -bootstrap-expect=$COUNT $(printf -- '-retry-join=%s ' $REPLICAS) -retry-interval=1s -log-level=warn \
    -hcl='performance { raft_multiplier = 1 }' "$@"
assemble: |
  PATH=$PATH:/opt/rashomon/consul/bin
  test $(consul operator raft list-peers | grep -cE 'leader|follower') = $COUNT
maintenance:
  snapshot: {request: "GET /v1/snapshot?stale"}
http:
  port: 8500
  operations:
    read: {request: "GET /v1/kv/{key}?raw&{reads}", result: "", results: {404: null}}
    write: {request: "PUT /v1/kv/{key}", body: "{value}"}
    delete: {request: "DELETE /v1/kv/{key}"}
    role: {request: "GET /v1/agent/self", result: Stats.raft.state}
