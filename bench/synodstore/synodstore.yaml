description: A linearizable key-value store based on Multi-Paxos.
run: |
  export PYTHONPATH="$HERE"
  exec "$PYTHON" -B -u -m synod --bug "$bug" $ME $REPLICAS
options: {bug: [none]}
leader_role: leader
http:
  port: 8000
  not_done: [503]
  operations:
    read: {request: "GET /kv/{key}", result: value}
    write: {request: "PUT /kv/{key}", body: {value: "{value}"}}
    delete: {request: "DELETE /kv/{key}"}
    cas: {request: "POST /kv/{key}", body: {old: "{old}", value: "{new}"}, results: {200: true, 412: false}}
    role: {request: GET /role, result: value}
