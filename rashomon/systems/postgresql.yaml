# Needs the Debian packages postgresql and etcd-server, the Python package psycopg, and Patroni in
# /opt/rashomon/patroni-VERSION.
# With `patroni: 3.0.2`, acknowledged writes can be lost even with `synchronous: true`. With `local_reads: true`, standbys serve
# reads, which may be stale. A primary that was paused during a failover can also serve a stale read when it resumes.
description: >-
  PostgreSQL with failover by Patroni and etcd. A failover can lose acknowledged writes unless `synchronous: true` (Patroni's
  synchronous_mode) is set.
version: echo $($(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1)/postgres --version) with Patroni $patroni
client: postgresql_client.py:PostgreSQL
leader_role: primary
user: postgres
options: {synchronous: false, patroni: 4.1.5, isolation: read committed, local_reads: false}
levels: {repeatable read: snapshot-isolation}
ready_seconds: 60
prepare: |
  cat > patroni.yaml <<END
  scope: main
  name: $ME
  restapi: {listen: "0.0.0.0:8008", connect_address: "$ME:8008"}
  etcd3: {host: "$ME:2379"}
  bootstrap:
    dcs:
      ttl: 8  # newer versions raise this to 20
      loop_wait: 1
      retry_timeout: 3
      synchronous_mode: $synchronous
      postgresql: {use_pg_rewind: true, parameters: {max_connections: 300}}
    initdb: [data-checksums]
  postgresql:
    # Patroni does not sync pg_hba.conf. It rewrites these rules on each start, but rules under bootstrap only once.
    pg_hba: [local all all trust, local replication all trust, host all all all trust, host replication all all trust]
    listen: 0.0.0.0:5432
    connect_address: $ME:5432
    data_dir: data
    bin_dir: $(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1)
    basebackup: [checkpoint: fast]
    authentication: {superuser: {username: postgres}, replication: {username: postgres}}
    parameters: {unix_socket_directories: $PWD}
  END
run:
  etcd: |
    CLUSTER=$(for n in $REPLICAS; do printf "$n=http://$n:2380,"; done)
    exec etcd --name $ME --data-dir etcd --log-level warn \
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$ME:2380 \
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$ME:2379 \
      --initial-cluster ${CLUSTER%,}
  patroni: |
    # Patroni waits for 5 seconds if etcd has no leader yet.
    until python3 -c "from urllib.request import urlopen as get; assert b'not' not in get('http://$ME:2379/version').read()"
    do sleep 0.1; done 2>/dev/null
    exec /opt/rashomon/patroni-$patroni/bin/patroni patroni.yaml
# Wait until all standbys stream from the primary, and in synchronous mode until one standby is synchronous.
assemble: |
  PATH=$(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1):$PATH  # Debian's wrapper reads the files of other clusters
  primary="host=$(echo $REPLICAS | tr ' ' ,) port=5432 dbname=postgres user=postgres target_session_attrs=read-write"
  psql "$primary" -c 'CREATE TABLE IF NOT EXISTS kv (key text PRIMARY KEY, value jsonb)'
  test t = $(psql "$primary" -Atc "
    SELECT count(*) = $COUNT - 1 AND ($COUNT = 1 OR NOT $synchronous OR bool_or(sync_state = 'sync'))
    FROM pg_stat_replication WHERE state = 'streaming'")
maintenance:
  checkpoint: {call: checkpoint, weight: 4}
  vacuum: {call: vacuum, weight: 3}
  switch the log file: {call: switch_wal}
