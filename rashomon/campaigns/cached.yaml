name: cached
description: "Transactions that run in client caches: callbacks, locking, deadlocks, server failover, and the crash of a write-back cache."

cluster: simulated
workloads: rw-register
clients: {concurrency: 4, attempts: 1, timeout_seconds: 10, mode: pinned}
minimum_operations: 0

cases:
  # All of these runs must be strictly serializable. There are no clock faults, because leases tolerate drift but not
  # jumps.
  - &load
    systems: [cached, {cached: {cache: none}}, {cached: {concurrency: locking}}]
    replicas: {server: 3, cache: 2}
    workloads: list-append
    clients: {concurrency: 5, rate_per_second: 60, mode: pinned}
    duration_seconds: 20
    minimum_operations: 100
    faults: {everything but clocks: [partition, latency, reset, kill, pause]}

  - <<: *load
    systems:
      - cached: {cache: write-back, client_log: replicated}
      - cached: {cache: write-back, client_log: replicated, concurrency: locking}
    replicas: 5
    faults:  # far enough apart for a restart and for a lease to expire
      the server or an owner dies:
        - kill: {target: owner, at_seconds: [3], for_seconds: 3}
        - kill: {target: primary, at_seconds: [12], for_seconds: 3}

  # A single server uses no leases, so it tolerates clock faults. Transactions wait for crashed caches to return.
  - <<: *load
    systems: {cached: {server: single, concurrency: locking, lock_order: true}}
    replicas: {server: 1, cache: 4}
    workloads: bank
    faults: {caches fail: [kill: {target: cache}, pause: {target: cache}, clock]}

  # Each transaction has locked one item and needs the other item. The server detects the cycle and restarts one
  # transaction.
  - systems: {cached: {server: single, concurrency: locking, wait_seconds: 4, answer_seconds: 8}}
    replicas: {server: 1, cache: 2}
    duration_seconds: 10
    scenario:
      name: a deadlock is broken
      faults:
        - {fault: latency, options: {latency_ms: 200, jitter_ms: 0}, at_seconds: 1.2, until_seconds: 7}
      operations:
        - &ok {at_seconds: 0.5, process: 2, replica: n2, f: transaction, key: "", value: [[w, x, 1]], outcome: ok}
        - {<<: *ok, at_seconds: 0.5, process: 3, replica: n3, value: [[w, y, 1]]}
        - {<<: *ok, at_seconds: 2, process: 2, replica: n2, value: [[w, x, 2], [w, y, 2]]}
        - {<<: *ok, at_seconds: 2, process: 3, replica: n3, value: [[w, y, 3], [w, x, 3]]}

  # The same two transactions do not deadlock if both lock x first.
  - systems: {cached: {server: single, concurrency: locking, lock_order: true, wait_seconds: 4, answer_seconds: 8}}
    replicas: {server: 1, cache: 2}
    duration_seconds: 10
    scenario:
      name: locks in one order
      faults:
        - {fault: latency, options: {latency_ms: 200, jitter_ms: 0}, at_seconds: 1.2, until_seconds: 7}
      operations:
        - {<<: *ok, at_seconds: 0.5, process: 2, replica: n2, value: [[w, x, 1]]}
        - {<<: *ok, at_seconds: 0.5, process: 3, replica: n3, value: [[w, y, 1]]}
        - {<<: *ok, at_seconds: 2, process: 2, replica: n2, value: [[w, x, 2], [w, y, 2]]}
        - {<<: *ok, at_seconds: 2, process: 3, replica: n3, value: [[w, y, 3], [w, x, 3]]}

  # The item x in the cache n2 goes through every transition between its five states. The status of n2 counts the
  # transitions by name.
  - systems: {cached: {server: single, concurrency: locking, cache: write-back}}
    replicas: {server: 1, cache: 2}
    duration_seconds: 5
    scenario:
      name: five states
      operations:
        - {<<: *ok, at_seconds: 0.5, process: 2, replica: n2, value: [[r, x, null]]}  # fetch, read, end of read
        - {<<: *ok, at_seconds: 1, process: 3, replica: n3, value: [[w, x, 1]]}  # invalidate
        - {<<: *ok, at_seconds: 1.5, process: 2, replica: n2, value: [[w, x, 2]]}  # fetch to write, write, end of write
        - {<<: *ok, at_seconds: 2, process: 3, replica: n3, value: [[r, x, null]], results: [[[r, x, 2]]]}  # downgrade
        - {<<: *ok, at_seconds: 2.5, process: 2, replica: n2, value: [[w, x, 3]]}  # upgrade
        - {<<: *ok, at_seconds: 3, process: 3, replica: n3, value: [[w, x, 4]]}  # give up
        - {<<: *ok, at_seconds: 3.5, process: 2, replica: n2, value: [[r, x, null], [w, x, 5]], results: [[[r, x, 4], [w, x, 5]]]}  # upgrade under lock

  # A transaction on n2 has read its copy of x and is waiting for y when the callback for x arrives. The transaction
  # restarts and reads both new values.
  - systems: {cached: {server: single, wait_seconds: 4, answer_seconds: 8}}
    replicas: {server: 1, cache: 2}
    duration_seconds: 8
    scenario:
      name: a copy is called back
      faults:
        - {fault: latency, options: {target: n2, latency_ms: 600, jitter_ms: 0}, at_seconds: 1.5, until_seconds: 6}
      operations:
        - {<<: *ok, at_seconds: 0.5, process: 2, replica: n2, value: [[w, x, 1]]}
        - {<<: *ok, at_seconds: 3, process: 3, replica: n3, value: [[w, x, 2], [w, y, 2]]}
        - {<<: *ok, at_seconds: 3.3, process: 2, replica: n2, value: [[r, x, null], [r, y, null]], results: [[[r, x, 2], [r, y, 2]]]}

  # n2 owns x, so it can commit while the server is down. n3 can read x after the server has restarted.
  - systems: {cached: {server: single, cache: write-back}}
    replicas: {server: 1, cache: 2}
    duration_seconds: 10
    scenario:
      name: an owner needs no server
      faults:
        - {fault: kill, options: {target: n1}, at_seconds: 1.5, until_seconds: 4}
      operations:
        - {<<: *ok, at_seconds: 0.5, process: 2, replica: n2, value: [[w, x, 1]]}
        - {<<: *ok, at_seconds: 2.5, process: 2, replica: n2, value: [[r, x, null], [w, x, 2]], results: [[[r, x, 1], [w, x, 2]]]}
        - {<<: *ok, at_seconds: 3, process: 2, replica: n2, value: [[w, x, 3]]}
        - {<<: *ok, at_seconds: 9, process: 3, replica: n3, value: [[r, x, null]], results: [[[r, x, 3]]]}

  # A single server keeps waiting for a paused cache that does not respond to a callback. The write fails with an error
  # that names the cache.
  - systems: {cached: {server: single}}
    replicas: {server: 1, cache: 2}
    duration_seconds: 8
    scenario:
      name: a callback without an answer
      faults:
        - {fault: pause, options: {target: n2}, at_seconds: 1.5, until_seconds: 5}
      operations:
        - {<<: *ok, at_seconds: 0.5, process: 2, replica: n2, value: [[r, x, null]]}
        - {<<: *ok, at_seconds: 2.5, process: 3, replica: n3, value: [[w, x, 1]], outcome: fail}
        - {<<: *ok, at_seconds: 7, process: 3, replica: n3, value: [[w, x, 2]]}

  # The server crashes while n5 is cut off with a copy of x and a valid lease. The next server allows no writes until
  # that lease has expired. n4 has reported its copy to the new server, so it receives a callback.
  - systems: {cached: {lease_seconds: 5}}
    replicas: {server: 3, cache: 2}
    duration_seconds: 15
    scenario:
      name: the server is replaced
      faults:
        - {fault: partition, options: {shape: isolate, target: n5}, at_seconds: 2, until_seconds: 15}
        - {fault: kill, options: {target: n1}, at_seconds: 2.2, until_seconds: 15}
      operations:
        - {<<: *ok, at_seconds: 0.5, process: 4, replica: n4, value: [[w, x, 1]]}
        - {<<: *ok, at_seconds: 1, process: 5, replica: n5, value: [[r, x, null]], results: [[[r, x, 1]]]}
        - {<<: *ok, at_seconds: 4, process: 3, replica: n3, value: [[w, x, 2]], outcome: fail}
        - {<<: *ok, at_seconds: 5, process: 5, replica: n5, value: [[r, x, null]], results: [[[r, x, 1]]]}
        - {<<: *ok, at_seconds: 11, process: 3, replica: n3, value: [[w, x, 3]]}
        - {<<: *ok, at_seconds: 12, process: 4, replica: n4, value: [[r, x, null]], results: [[[r, x, 3]]]}
        - {<<: *ok, at_seconds: 12, process: 5, replica: n5, value: [[r, x, null]], outcome: fail}

  # n2 crashes with writes that the server has never seen. When the lease of n2 has expired, the server recovers these
  # writes from the copies of its log on n3 and n4.
  - systems: {cached: {cache: write-back, client_log: replicated}}
    replicas: {server: 1, cache: 3}
    duration_seconds: 8
    scenario:
      name: the owner dies
      faults:
        - {fault: kill, options: {target: owner}, at_seconds: 2.5, until_seconds: 8}
      operations:
        - {<<: *ok, at_seconds: 1, process: 2, replica: n2, value: [[w, x, 1]]}
        - {<<: *ok, at_seconds: 1.5, process: 2, replica: n2, value: [[w, x, 2]]}
        - {<<: *ok, at_seconds: 6, process: 3, replica: n3, value: [[r, x, null]], results: [[[r, x, 2]]]}

  # With a local log, the crashed cache n2 has the only copy of its writes. x is unavailable until n2 restarts.
  - systems: {cached: {cache: write-back}}
    replicas: {server: 1, cache: 3}
    duration_seconds: 14
    scenario:
      name: the owner dies with the only copy
      faults:
        - {fault: kill, options: {target: owner}, at_seconds: 2.5, until_seconds: 8}
      operations:
        - {<<: *ok, at_seconds: 1, process: 2, replica: n2, value: [[w, x, 1]]}
        - {<<: *ok, at_seconds: 1.5, process: 2, replica: n2, value: [[w, x, 2]]}
        - {<<: *ok, at_seconds: 6, process: 3, replica: n3, value: [[r, x, null]], outcome: fail}
        - {<<: *ok, at_seconds: 13, process: 3, replica: n3, value: [[r, x, null]], results: [[[r, x, 2]]]}
