description: A store of registers and sets on Viewstamped Replication, whose backups forward requests to the primary.
run: |
  export PYTHONPATH="$HERE"
  exec "$PYTHON" -B -S -m viewstore --bug "$bug" $ME $REPLICAS
options: {bug: [none]}
leader_role: primary
survives:
  - clock
  - restart
  - kill: {power: true}
  - corrupt: {damage: flip}
http:
  port: 8000
  not_done: [400, 503]
  operations:
    read: {request: "GET /keys/{key}", result: value}
    write: {request: "PUT /keys/{key}", body: {value: "{value}"}}
    delete: {request: "DELETE /keys/{key}"}
    cas: {request: "POST /cas/{key}", body: {old: "{old}", value: "{new}"}, result: value}
    add: {request: "POST /add/{key}", body: {value: "{value}"}}
    remove: {request: "POST /remove/{key}", body: {value: "{value}"}}
    contains: {request: "POST /contains/{key}", body: {value: "{value}"}, result: value}
    role: {request: GET /role, result: value}
