run: exec $PYTHON $HERE/http_server.py
http:
  port: 8000
  operations:
    read: {request: "GET /keys/{key}", result: value}
    write: {request: "PUT /keys/{key}", body: {value: "{value}"}}
