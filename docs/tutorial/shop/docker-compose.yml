# A small shop. SHOP_BUG switches on one of the bugs that api/shop.py lists.
# If no registry can be reached, `scripts/build-images --all` builds substitutes for the three images, and names them in .env.
services:
  api:
    build: &build
      context: api
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.15-slim}
    deploy: {replicas: 2}
    restart: unless-stopped
    ports: ["127.0.0.1::8000"]
    environment:
      DATABASE_URL: postgresql://shop:secret@db/shop
      REDIS_URL: redis://cache
      SHOP_BUG: ${SHOP_BUG:-}
      ADMIN_PASSWORD: ${ADMIN_PASSWORD:-}   # without a password, nobody can log in
    depends_on:
      db: {condition: service_healthy}
      cache: {condition: service_healthy}
    healthcheck:
      test: [CMD, bash, -c, ": </dev/tcp/127.0.0.1/8000"]
      interval: 2s
      start_period: 60s

  worker:
    build: *build
    command: [python3, /app/worker.py]
    restart: unless-stopped
    environment:
      DATABASE_URL: postgresql://shop:secret@db/shop
    depends_on:
      db: {condition: service_healthy}

  db:
    image: ${POSTGRES_IMAGE:-postgres:19}
    restart: unless-stopped
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: secret
    volumes:
      - orders:/var/lib/postgresql
      - ./schema.sql:/docker-entrypoint-initdb.d/schema.sql:ro
    healthcheck:
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, shop]
      interval: 2s
      start_period: 60s

  cache:
    image: ${REDIS_IMAGE:-redis:8}
    restart: unless-stopped
    volumes: [/data]
    healthcheck:
      test: [CMD, redis-cli, ping]
      interval: 2s
      start_period: 60s

volumes:
  orders:
