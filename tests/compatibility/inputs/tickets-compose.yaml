services:
  api:
    image: ${PYTHON_IMAGE:-python:3.12-slim}
    command: [python3, /tickets.py]
    volumes: ["./tickets.py:/tickets.py:ro"]
    stop_signal: SIGINT
    depends_on:
      db: {condition: service_healthy}
  db:
    image: ${POSTGRES_IMAGE:-postgres:15}
    environment:
      POSTGRES_HOST_AUTH_METHOD: trust
      POSTGRES_INITDB_ARGS: --no-sync
    volumes: ["./tickets.sql:/docker-entrypoint-initdb.d/tickets.sql:ro"]
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, postgres]
      interval: 1s
      start_period: 60s
