name: cached
description: "Transactions in caches: callbacks, locks and deadlocks, a server that is replaced, and an owner that dies."

cluster: simulated
workloads: rw-register
clients: {concurrency: 4, attempts: 1, timeout_seconds: 10, mode: pinned}
minimum_operations: 0

cases:
  # Strictly serializable throughout. With leases, clocks may drift, but not jump.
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
    faults:  # far enough apart for a restart, and for a lease to end
      the server or an owner dies:
        - kill: {target: owner, at_seconds: [3], for_seconds: 3}
        - kill: {target: primary, at_seconds: [12], for_seconds: 3}

  # A single server needs no clocks, and everybody waits for the dead.
  - <<: *load
    systems: {cached: {server: single, concurrency: locking, lock_order: true}}
    replicas: {server: 1, cache: 4}
    workloads: bank
    faults: {caches fail: [kill: {target: cache}, pause: {target: cache}, clock]}

  # Each has locked its own item, and wants the other one. The server sees the circle, and one of them starts again.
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

  # The same transactions, but both lock x first.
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

  # The status of n2 counts each transition of its items by name.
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

  # n2 has read its copy of x and waits for y, when the callback for x arrives. It starts again, and reads both new values.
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

  # n2 owns x. It goes on committing while the server is dead, and n3 gets x when the server is back.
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

  # A single server waits for a cache that doesn't answer its callback. The write fails, and says why.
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

  # The server dies, and n5 is cut off with a copy of x and its lease. The next server changes nothing until that lease is over.
  # n4 has answered it, so its copy is called back.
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

  # The server has never seen what n2 has written. When the lease of n2 is over, it reads the log from n3 and n4.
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

  # The same with a local log: n2 has died with the only copy.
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
