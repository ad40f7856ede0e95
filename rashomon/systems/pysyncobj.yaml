description: "a Flask service on the Raft library PySyncObj; local_reads: from a replica's own copy; version 0.3.14 forgets its term"
leader_role: leader
options: {local_reads: false, version: 0.3.17, snapshot_entries: 5000, state_kb: 0}
run: exec /opt/rashomon/pysyncobj-$version/bin/python $HERE/pysyncobj_service.py $local_reads $snapshot_entries $state_kb
http:
  port: 8000
  operations:
    read: {request: "GET /kv/{key}", result: ""}
    write: {request: "PUT /kv/{key}", body: "{value}"}
    cas: {request: "POST /kv/{key}", body: ["{old}", "{new}"], result: ""}
    role: {request: "GET /role", result: ""}
