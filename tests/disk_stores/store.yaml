description: A store with a journal, which can ignore disk errors or skip its checksums.
run: exec $PYTHON -IS $HERE/store.py
options: {ignores_errors: false, checksums: true}
ready_seconds: 120
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: value}
    write: {request: "PUT /{key}", body: "{value}"}
