# Needs the Debian package mariadb-server and the Python package PyMySQL.
description: >-
  A single MariaDB server, for testing transactions. Needs `replicas: 1`.
version: PATH=$PATH:/usr/sbin mariadbd --version
client: mariadb_client.py:MariaDB
user: mysql
options: {isolation: repeatable read, lock_wait_timeout: 50}
ready_seconds: 60
prepare: |
  if [ $COUNT != 1 ]; then
    echo "this MariaDB is a single server: set \`replicas: 1\`, or use the system galera" >&2
    exit 1
  fi
  cat > my.cnf <<END
  [mysqld]
  datadir = $PWD/data
  socket = $PWD/socket
  pid-file = $PWD/pid
  tmpdir = $PWD
  skip-grant-tables
  skip-name-resolve
  innodb-buffer-pool-size = 64M
  innodb-lock-wait-timeout = $lock_wait_timeout
  innodb-log-file-size = 16M
  END
  mkdir data
  mariadb-install-db --defaults-file=$PWD/my.cnf --skip-test-db >/dev/null
run: exec mariadbd --defaults-file=$PWD/my.cnf
assemble: |
  mariadb --no-defaults -h n1 -e "CREATE DATABASE IF NOT EXISTS main;
    CREATE TABLE IF NOT EXISTS main.kv (name VARBINARY(3000) PRIMARY KEY, value JSON)"
maintenance:
  flush the tables: {run: mariadb --no-defaults -h $ME -e "FLUSH LOCAL TABLES", weight: 2}
  rebuild the table: {run: mariadb --no-defaults -h $ME -e "ALTER TABLE main.kv FORCE"}
