compose: docker-compose.yml
replicas: [api]            # the services that clients talk to; each instance is a replica
record_name: order
http:
  port: 8000
  operations:
    create: {request: "POST /orders", body: {item: "{value}"}, headers: {Idempotency-Key: "{request_id}"}}
    list: {request: "GET /orders", result: "orders.*.item"}
assertions:
  every order has a payment: {service: db, run: "psql -U shop -Atc 'select count(*) from unpaid'", output: "0"}
