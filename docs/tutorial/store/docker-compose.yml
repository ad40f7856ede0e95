# Three replicas of store.py. They reach each other through Toxiproxy, which has a proxy for each link (toxiproxy.json).
# If no registry can be reached, `make images` builds substitutes for the two images, and writes their names to .env.
x-replica: &replica
  build:
    context: .
    args:
      PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.15-slim}
  stop_signal: SIGINT
  depends_on: [toxiproxy]

services:
  store1:
    <<: *replica
    ports: ["127.0.0.1:8001:8000"]
    environment:
      PEERS: http://toxiproxy:9012,http://toxiproxy:9013
  store2:
    <<: *replica
    ports: ["127.0.0.1:8002:8000"]
    environment:
      PEERS: http://toxiproxy:9021,http://toxiproxy:9023
  store3:
    <<: *replica
    ports: ["127.0.0.1:8003:8000"]
    environment:
      PEERS: http://toxiproxy:9031,http://toxiproxy:9032

  toxiproxy:
    image: ${TOXIPROXY_IMAGE:-ghcr.io/shopify/toxiproxy:2.13.0}
    command: ["-host=127.0.0.1", "-config=/toxiproxy.json"]
    user: "0:0"  # only the owner may be able to read toxiproxy.json
    volumes:
      - ./toxiproxy.json:/toxiproxy.json:ro,z
