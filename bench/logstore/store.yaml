description: A single-node store of registers, with a checksummed log, snapshots and eight optional durability bugs.
run: |
  export PYTHONPATH="$HERE"
  exec "$PYTHON" -B -S -m logstore --bug "$bug"
options: {bug: ""}
http:
  port: 8000
  not_done: [400, 503]
  operations:
    read: {request: "GET /keys/{key}", result: value}
    write: {request: "PUT /keys/{key}", body: {value: "{value}"}}
    cas: {request: "POST /cas/{key}", body: {old: "{old}", value: "{new}"}, result: value}
