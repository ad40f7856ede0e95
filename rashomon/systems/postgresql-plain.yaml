description: "PostgreSQL without Patroni: n1 stays the primary, others are synchronous standbys; local_reads: they serve reads"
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
  hot_standby_feedback = on  # else standbys cancel reads of rows that the primary has cleaned up
  synchronous_standby_names = '$([ $COUNT = 1 ] || echo '*')'
  synchronous_commit = $([ $local_reads = true ] && echo remote_apply || echo on)  # standbys show what was acknowledged
  END
  printf 'host %s all all trust\n' all replication >> data/pg_hba.conf
run: |
  PATH=$(ls -d /usr/lib/postgresql/*/bin | sort -V | tail -n 1):$PATH
  until [ -e data ]; do  # the copy gets its name only when it is complete and synced
    rm -rf copy
    pg_basebackup --host n1 --pgdata copy --checkpoint fast --write-recovery-conf && mv copy data || sleep 0.1
  done 2>/dev/null
  exec postgres -D data
assemble: |
  primary="host=n1 dbname=postgres user=postgres"
  test $((COUNT - 1)) = $(psql "$primary" -Atc "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'")
  psql "$primary" -c 'CREATE TABLE IF NOT EXISTS kv (key text PRIMARY KEY, value jsonb)'
