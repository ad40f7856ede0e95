# Needs the Debian package mariadb-server and the Python package PyMySQL.
description: >-
  MariaDB Galera Cluster. With `sync_wait: 0`, reads may be stale. With `flush: 0`, killing all replicas loses acknowledged
  writes.
version: PATH=$PATH:/usr/sbin mariadbd --version
client: galera_client.py:Galera
user: mysql
options: {sync_wait: 7, flush: 1}
ready_seconds: 120
setup: mkdir stopped
prepare: |
  cat > my.cnf <<END
  [mysqld]
  datadir = $PWD/data
  socket = $PWD/socket
  pid-file = $PWD/pid
  tmpdir = $PWD
  skip-grant-tables
  skip-name-resolve
  binlog-format = ROW
  innodb-autoinc-lock-mode = 2
  innodb-buffer-pool-size = 64M
  innodb-flush-log-at-trx-commit = $flush
  innodb-flush-log-at-timeout = 10  # in seconds; the default interval would lose almost nothing with flush 0
  innodb-log-file-size = 16M
  wsrep-on = ON
  wsrep-provider = /usr/lib/galera/libgalera_smm.so
  wsrep-provider-options = "evs.keepalive_period=PT0.5S; evs.suspect_timeout=PT2S; evs.inactive_timeout=PT4S; evs.install_timeout=PT4S"
  wsrep-cluster-address = gcomm://$(echo $REPLICAS | tr ' ' ,)
  wsrep-node-name = $ME
  wsrep-node-address = $ME
  wsrep-sync-wait = $sync_wait
  END
  mkdir data bin
  # Galera's script for state transfers does not sync the files that a joining replica receives. This wrapper does.
  cat > bin/wsrep_sst_rsync_synced <<END
  #!/bin/sh -e
  $(command -v wsrep_sst_rsync) "\$@"
  case "\$*" in *"--role joiner"*) sync --file-system $PWD/data;; esac
  END
  chmod +x bin/wsrep_sst_rsync_synced
  [ ! -x bin/wsrep_sst_rsync_synced ] || echo "wsrep-sst-method = rsync_synced" >> my.cnf  # unless the mount is noexec
  [ $ME != n1 ] || mariadb-install-db --defaults-file=$PWD/my.cnf --wsrep-on=OFF --skip-test-db >/dev/null
# The cluster recovers after a stop of one replica, or of all replicas at once. If a second replica is killed while the first is
# still rejoining, Galera may wait for an operator to decide which replica has the newest data. Use `at_seconds` to space out kills.
run: |
  PATH=$PWD/bin:$PATH
  has_cluster() {
    for replica in $REPLICAS; do mariadb --no-defaults --connect-timeout=2 -h $replica -e "" 2>/dev/null && return; done
    false
  }
  # At first, and after a clean stop of all replicas, an operator has to start a new cluster at the replica with the newest data.
  await_cluster() {
    echo "$1 $ME" > $SHARED/stopped/$ME
    until has_cluster; do
      if [ "$(cat $SHARED/stopped/* | sort -n | sed -n "$COUNT s/.* //p")" = $ME ]; then
        if [ -e data/grastate.dat ]; then
          sed -i 's/safe_to_bootstrap: 0/safe_to_bootstrap: 1/' data/grastate.dat
          sync data/grastate.dat
        fi
        START="$START --wsrep-new-cluster"
        break
      fi
      sleep 0.2
    done
    rm $SHARED/stopped/$ME
  }
  # Galera aborts if it cannot continue, for example if its donor leaves during a state transfer. Restart it, as Debian does.
  status=134
  while [ $status = 134 ]; do
    status=0 START=
    rm -f $SHARED/stopped/$ME  # the replica may have been killed while it waited
    if [ -e data/grastate.dat ]; then
      START=$(galera_recovery --defaults-file=$PWD/my.cnf)  # the last transaction that this replica has
      [ -e data/gvwstate.dat ] || await_cluster ${START##*:}  # a clean stop removes that file
    elif [ $ME = n1 ]; then
      await_cluster -2  # a new or erased replica ranks below all others, and only n1 has the system tables
    else
      await_cluster -3
    fi
    mariadbd --defaults-file=$PWD/my.cnf $START || status=$?
  done
  exit $status
assemble: |
  for replica in $REPLICAS; do
    test "$(mariadb --no-defaults -h $replica -Ne "SHOW STATUS LIKE 'wsrep_cluster_size'; SHOW STATUS LIKE 'wsrep_ready'" | cut -f 2 | xargs)" = "$COUNT ON"
  done
  mariadb --no-defaults -h n1 -e "CREATE DATABASE IF NOT EXISTS main;
    CREATE TABLE IF NOT EXISTS main.kv (name VARBINARY(3000) PRIMARY KEY, value JSON)"
maintenance:
  flush the tables: {run: mariadb --no-defaults -h $ME -e "FLUSH LOCAL TABLES", weight: 2}
  rebuild the table: {run: mariadb --no-defaults -h $ME -e "ALTER TABLE main.kv FORCE"}
