name: transactions
description: "Transactions on PostgreSQL and MariaDB. Shows which isolation levels hold in several configurations, and which do not."
# If a database or its driver is missing, `rashomon run` says how to install it.
duration_seconds: 20
workloads: {list-append: {keys: 5, read_only: 0.5}}
clients: {concurrency: 20}
cases:
  # What PostgreSQL calls repeatable read is snapshot isolation, which allows write skew.
  - systems: {postgresql-plain: {isolation: repeatable read}}
    replicas: 1
    faults: none
    checks: {options: {isolation: {level: serializable}}}
    expect: violation
  - systems: {postgresql-plain: {isolation: serializable}}
    replicas: 1
    faults: none

  # A standby makes commits visible in log order. The primary makes them visible in the order in which their sessions
  # receive the standby's acknowledgment. Two readers can therefore see two writes in different orders (a long fork).
  # This needs many short transactions, and does not happen if all readers use the primary.
  - systems: &standby {postgresql-plain: {isolation: repeatable read, local_reads: true}}
    replicas: 2
    workloads: {list-append: &short {keys: 20, skew: 0, steps: 1, read_only: 0.5, read_all: 1}}
    clients: {concurrency: 12}
    faults: none
    expect: violation
  - systems: *standby
    replicas: 2
    workloads: {list-append: {<<: *short, read_replicas: false}}
    clients: {concurrency: 12}
    faults: none

  # The long fork also appears with ordinary transactions if half of the commits do not wait for a distant standby.
  - systems: {postgresql-plain: {isolation: repeatable read, commits: mixed, local_reads: true}}
    replicas: 2
    faults: &distant {the standby is far away: [latency: {latency_ms: 100, jitter_ms: 0, at_seconds: [0.5], for_seconds: 19}]}
    expect: violation
  - systems: {postgresql-plain: {isolation: repeatable read, commits: mixed}}
    replicas: 2
    faults: *distant

  # After a lock timeout, MariaDB rolls back only the statement, not the transaction. A client that continued would
  # commit a partial transaction.
  - systems: {mariadb: {lock_wait_timeout: 1}}
    replicas: 1
    faults: {clients are far away: [latency: {links: clients, latency_ms: 100, at_seconds: [0.5], for_seconds: 19}]}
