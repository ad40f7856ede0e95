# The cluster of docker-compose.yml with nine replicas, for partitioned data: three groups of three.
#
#   docker compose -f docker-compose.nine.yml up -d
#   rashomon run campaigns/partitioned.yaml --cluster docker
#   rashomon down
#
# See docker-compose.yml for details. Here the replicas use ports 28001-28009 and 28011-28019. Only one of the two
# clusters can run at a time.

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
      - ./rashomon/harness/clusters/networks/toxiproxy.nine.json:/toxiproxy.json:ro,z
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
      - "127.0.0.1:28006:28006"
      - "127.0.0.1:28007:28007"
      - "127.0.0.1:28008:28008"
      - "127.0.0.1:28009:28009"
    networks:
      default:
        # The replicas' names also resolve to this container. While a replica is down, this is the only address for its name.
        # Nothing listens on the replica's port here, so connections are refused at once. Otherwise Docker would forward the
        # lookup to external DNS servers, and a connection attempt could hang for seconds.
        aliases: [n1, n2, n3, n4, n5, n6, n7, n8, n9]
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
    command: ["--id", "n1", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n1
    ports:
      - "127.0.0.1:28011:8001"
  n2:
    <<: *replica
    command: ["--id", "n2", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n2
    ports:
      - "127.0.0.1:28012:8001"
  n3:
    <<: *replica
    command: ["--id", "n3", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n3
    ports:
      - "127.0.0.1:28013:8001"
  n4:
    <<: *replica
    command: ["--id", "n4", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n4
    ports:
      - "127.0.0.1:28014:8001"
  n5:
    <<: *replica
    command: ["--id", "n5", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n5
    ports:
      - "127.0.0.1:28015:8001"
  n6:
    <<: *replica
    command: ["--id", "n6", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n6
    ports:
      - "127.0.0.1:28016:8001"
  n7:
    <<: *replica
    command: ["--id", "n7", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n7
    ports:
      - "127.0.0.1:28017:8001"
  n8:
    <<: *replica
    command: ["--id", "n8", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n8
    ports:
      - "127.0.0.1:28018:8001"
  n9:
    <<: *replica
    command: ["--id", "n9", "--serve", "n1,n2,n3,n4,n5,n6,n7,n8,n9", *peers]
    labels:
      rashomon.part: n9
    ports:
      - "127.0.0.1:28019:8001"
