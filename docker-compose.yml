# A cluster in containers: five replicas and Toxiproxy. Every link between replicas, and from clients, goes through
# Toxiproxy.
#
#   docker compose up -d                      # or docker-compose up -d
#   curl -X PUT localhost:28001/kv/x -d 5     # the replicas are a Multi-Paxos key-value store
#   rashomon run campaigns/quickstart.yaml --cluster docker
#   rashomon down
#
# All ports are published on 127.0.0.1 only:
#   28474         Toxiproxy's HTTP API, only while Rashomon uses it. Toxiproxy listens only inside its container, and Rashomon
#                 creates a proxy for this port. Otherwise any web page could use the API to open ports of the container.
#   28001-28005   the replicas' client ports, through the proxies of the links client->n1 ... client->n5
#   28011-28015   the replicas' control ports, for Rashomon; never behind a proxy
# The links between replicas go through Toxiproxy inside the cluster's network.
#
# TOXIPROXY_IMAGE selects another image that implements Toxiproxy's API, and BASE_IMAGE the base image of the replicas.
# scripts/build-images writes both to the file .env if no registry can be reached.

# The replicas reach each other through the proxies: 21012 is the port of the link n1->n2.
x-peers: &peers --peer-url=http://toxiproxy:210{source}{target}

x-replica: &replica
  image: rashomon-replica:latest
  # The service n1 builds this image for all replicas. No registry has it.
  pull_policy: never
  environment:
    # A token protects the control ports from other programs on this machine. Unless the variable is set, the first replica
    # to start generates one in the shared volume. The harness reads the token from the containers.
    RASHOMON_TOKEN: ${RASHOMON_TOKEN:-}
    RASHOMON_TOKEN_FILE: /shared/token
  mem_limit: 1g
  # A replica uses a thread for each waiting client, up to 300 threads in total.
  pids_limit: 600
  read_only: true
  tmpfs:
    - /tmp
  volumes:
    - /data
    - rashomon-token:/shared
  cap_drop:
    - ALL
  security_opt:
    - no-new-privileges:true
  # Docker must not restart replicas: the harness restarts those that it killed, and has to notice crashes.
  restart: "no"
  # Synced data is in a volume, so a replica needs no graceful shutdown.
  stop_grace_period: 1s
  logging: &logging
    driver: json-file
    options:
      max-size: 20m
  healthcheck: &healthcheck
    test:
      - CMD
      - bash
      - -c
      # Uses the shell's sockets, because starting Python would dominate the cost of this frequent check.
      - exec 3<>/dev/tcp/127.0.0.1/8001 && printf 'GET /ping HTTP/1.0\r\n\r\n' >&3 && grep -q ' 204 ' <&3
    interval: 5s
    timeout: 30s  # a slow machine must not make a working container unhealthy
    retries: 3
    start_period: 60s  # the first response can take long on a busy machine

volumes:
  # Another project of the same name must not have a volume of this name, because `rashomon down` removes it.
  rashomon-token:

services:
  toxiproxy:
    image: ${TOXIPROXY_IMAGE:-ghcr.io/shopify/toxiproxy:2.13.0}
    # The configuration file lists a proxy for every link. The server creates them whenever it starts.
    command: ["--host=127.0.0.1", "--config=/toxiproxy.json"]
    volumes:
      - ./rashomon/harness/clusters/networks/toxiproxy.json:/toxiproxy.json:ro,z
    # In a clone made with a restrictive umask, only the owner may read that file. Root needs DAC_OVERRIDE to read it too.
    user: "0:0"
    cap_add:
      - DAC_OVERRIDE
    labels:
      rashomon.part: toxiproxy
    ports:
      - "127.0.0.1:28474:28474"
      - "127.0.0.1:28001:28001"
      - "127.0.0.1:28002:28002"
      - "127.0.0.1:28003:28003"
      - "127.0.0.1:28004:28004"
      - "127.0.0.1:28005:28005"
    networks:
      default:
        # The replicas' names also resolve to this container. While a replica is down, this is the only address for its name.
        # Nothing listens on the replica's port here, so connections are refused at once. Otherwise Docker would forward the
        # lookup to external DNS servers, and a connection attempt could hang for seconds.
        aliases: [n1, n2, n3, n4, n5]
    mem_limit: 1g
    pids_limit: 200
    read_only: true
    cap_drop:
      - ALL
    security_opt:
      - no-new-privileges:true
    restart: "no"
    stop_grace_period: 1s
    logging: *logging
    healthcheck:
      <<: *healthcheck
      test: ["CMD", "/toxiproxy-cli", "inspect", "client-to-n1"]

  n1:
    <<: *replica
    # Parallel builds of one tag can fail, so only this service has a build section. It must remain the first replica,
    # because Compose 1 looks for the images in the order of this file.
    build:
      context: .
      target: replica
      args:
        BASE_IMAGE: ${BASE_IMAGE:-python:3.15-slim}
    command: ["--id", "n1", "--serve", "n1,n2,n3,n4,n5", *peers]
    labels:
      rashomon.part: n1
    ports:
      - "127.0.0.1:28011:8001"
  n2:
    <<: *replica
    command: ["--id", "n2", "--serve", "n1,n2,n3,n4,n5", *peers]
    labels:
      rashomon.part: n2
    ports:
      - "127.0.0.1:28012:8001"
  n3:
    <<: *replica
    command: ["--id", "n3", "--serve", "n1,n2,n3,n4,n5", *peers]
    labels:
      rashomon.part: n3
    ports:
      - "127.0.0.1:28013:8001"
  n4:
    <<: *replica
    command: ["--id", "n4", "--serve", "n1,n2,n3,n4,n5", *peers]
    labels:
      rashomon.part: n4
    ports:
      - "127.0.0.1:28014:8001"
  n5:
    <<: *replica
    command: ["--id", "n5", "--serve", "n1,n2,n3,n4,n5", *peers]
    labels:
      rashomon.part: n5
    ports:
      - "127.0.0.1:28015:8001"
