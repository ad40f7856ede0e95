# Needs a virtual environment /opt/rashomon/pysyncobj-VERSION with the Python packages pysyncobj, flask and waitress.
# With `snapshot_entries: 50`, acknowledged writes are lost when a partitioned former leader receives a snapshot. With
# `state_kb: 500` in addition, a kill just after a snapshot loses writes too.
description: >-
  A Flask service on the Raft library PySyncObj. With `local_reads: true`, reads may be stale. With `version: 0.3.14`, a
  restarted replica forgets its term and vote.
leader_role: leader
version: echo PySyncObj $version
measured: {start_seconds: 4.3, restart_seconds: 2.6, failover_seconds: 0.7}
options: {local_reads: false, version: 0.3.17, snapshot_entries: 5000, state_kb: 0}
run: exec /opt/rashomon/pysyncobj-$version/bin/python $HERE/pysyncobj_service.py $local_reads $snapshot_entries $state_kb
http:
  port: 8000
  operations:
    read: {request: "GET /kv/{key}", result: ""}
    write: {request: "PUT /kv/{key}", body: "{value}"}
    delete: {request: "DELETE /kv/{key}"}
    cas: {request: "POST /kv/{key}", body: ["{old}", "{new}"], result: ""}
    role: {request: "GET /role", result: ""}
# The library's timeouts use the monotonic clock. It makes no promise about disk errors.
survives: [clock, restart]
