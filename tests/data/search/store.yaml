# A description for tests that plan runs and never start them.
run: exec sleep 100
http:
  port: 8000
  operations:
    write: {request: "PUT /{key}", body: "{value}"}
    read: {request: "GET /{key}", result: ""}
