# Needs the Debian package postgresql and the Python package psycopg.
description: >-
  PostgreSQL with synchronous standbys and no failover; n1 is always the primary. With `local_reads: true`, standbys serve
  reads.
version: $(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1)/postgres --version
client: postgresql_client.py:PostgreSQL
leader_role: primary
user: postgres
options: {isolation: read committed, local_reads: false, commits: synchronous}
levels: {repeatable read: snapshot-isolation}
prepare: |
  [ $ME = n1 ] || exit 0
  $(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1)/initdb --pgdata data --no-sync --auth trust >/dev/null
  cat >> data/postgresql.conf <<END
  listen_addresses = '*'
  unix_socket_directories = '$PWD'
  max_connections = 300
  hot_standby_feedback = on  # otherwise standbys cancel reads of rows that the primary has vacuumed
  synchronous_standby_names = '$([ $COUNT = 1 ] || echo '*')'
  synchronous_commit = $([ $local_reads = true ] && echo remote_apply || echo on)  # standbys must show acknowledged writes
  END
  printf 'host %s all all trust\n' all replication >> data/pg_hba.conf
run: |
  PATH=$(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1):$PATH
  until [ -e data ]; do  # rename the copy only when it is complete and synced
    rm -rf copy
    pg_basebackup --host n1 --pgdata copy --checkpoint fast --write-recovery-conf && mv copy data || sleep 0.1
  done 2>/dev/null
  for lock in data/postmaster.pid .s.PGSQL.5432.lock; do  # a crash during a start can leave them empty
    [ -s $lock ] || rm -f $lock  # PostgreSQL leaves that to the operator
  done
  exec postgres -D data
assemble: |
  PATH=$(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1):$PATH  # Debian's wrapper reads the files of other clusters
  primary="host=n1 dbname=postgres user=postgres"
  test $((COUNT - 1)) = $(psql "$primary" -Atc "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'")
  psql "$primary" -c 'CREATE TABLE IF NOT EXISTS kv (key text PRIMARY KEY, value jsonb)'
maintenance:
  checkpoint: {call: checkpoint, weight: 4}
  vacuum: {call: vacuum, weight: 3}
  switch the log file: {call: switch_wal}
survives:  # not `corrupt`, because data checksums may be off
  - clock
  - restart: {signal: INT}  # after SIGTERM, the server waits until all clients have disconnected
  - disk-slow
  - disk-full
  - sync-fails  # the server panics, and recovers from its write-ahead log
