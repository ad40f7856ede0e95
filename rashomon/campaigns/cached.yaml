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
      point:
        statement: The server breaks a deadlock by restarting one transaction
        events:
          - {message: want, sender: n2, fields: {items: {y: write}}, says: "n2 has locked x, and now needs y"}
          - {message: locked, sender: n3, says: "n3 keeps y, because its own transaction has locked y and waits for x"}
          - {message: deadlock, says: "The server finds the cycle, and restarts one of the transactions"}
          - {state: invalid, of: y, replica: n3, says: The restarted transaction gives up y}
          - {complete: 3, outcome: ok, says: The other transaction can now commit}
          - {complete: 4, outcome: ok, says: The restarted transaction commits after it}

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
      point:
        statement: Transactions that lock their items in one order cannot deadlock
        events:
          - {message: want, sender: n3, fields: {items: {x: write}},
             says: "n3 wants to write y and x, but asks for x before it locks y"}
          - {message: released, sender: n3, says: "y is not locked, so n3 releases it when n2 needs it"}
          - {complete: 3, outcome: ok, says: The transaction of n2 commits}
          - {complete: 4, outcome: ok, says: The transaction of n3 commits after it}
        never:
          - {message: deadlock, says: The server never restarts a transaction}

  # The item x in the cache n2 goes through every transition between its five states.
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
      point:
        statement: "A cached item has five states: invalid, read-only, read-lock, write-only and write-lock"
        events:
          - {state: read-only, of: x, replica: n2, says: "n2 fetches x, so its copy is read-only"}
          - {state: read-lock, of: x, replica: n2, says: "A transaction reads the copy, and holds a read-lock until it ends"}
          - {state: invalid, of: x, replica: n2, says: "n3 wants to write x, so a callback makes the copy of n2 invalid"}
          - {state: write-only, of: x, replica: n2, says: "n2 fetches x to write it, and has the only copy: write-only"}
          - {state: write-lock, of: x, replica: n2, says: "A transaction writes the copy, and holds a write-lock until it ends"}
          - {state: read-only, of: x, replica: n2, says: "n3 wants to read x, so the copy of n2 is downgraded to read-only"}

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
      point:
        statement: A callback restarts a transaction that has read an outdated copy
        events:
          - {message: callback, receiver: n2, says: "n3 wants to commit a new x, so the server calls back the copy of n2"}
          - {message: want, sender: n2, fields: {items: {y: read}},
             says: "Before the callback arrives, a transaction on n2 reads the old x and waits for y"}
          - {state: invalid, of: x, replica: n2, says: "The callback invalidates the copy, and the transaction restarts"}
          - {complete: 3, results: [[[r, x, 2], [r, y, 2]]], says: The restarted transaction reads both new values}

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
      point:
        statement: A write-back cache commits the items that it owns while the server is down
        events:
          - {state: write-only, of: x, replica: n2, says: n2 becomes the owner of x}
          - {inject: 1, says: The only server crashes}
          - {complete: 3, outcome: ok, says: n2 commits two transactions to its own log}
          - {heal: 1, says: The server restarts}
          - {complete: 4, results: [[[r, x, 3]]], says: Another cache reads the last value that n2 committed}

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
      point:
        statement: One unresponsive cache blocks a write, because the server waits for its callback
        events:
          - {state: read-only, of: x, replica: n2, says: n2 caches x}
          - {inject: 1, says: n2 is paused}
          - {message: callback, receiver: n2, says: "Before x may change, the server must call back the copy of n2"}
          - {complete: 2, outcome: fail, says: "n2 does not respond, so the write fails"}
          - {message: released, sender: n2, says: "n2 resumes, and releases its copy"}
          - {complete: 3, outcome: ok, says: The next write succeeds}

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
      point:
        statement: A new server allows no write until the lease of an unreachable cache has expired
        events:
          - {inject: 1, says: "n5 is cut off, with a copy of x and a valid lease"}
          - {inject: 2, says: "The server crashes, and loses its table of cached items"}
          - {message: poll, receiver: n5, fields: {term: 2}, says: The new server asks all caches which items they hold}
          - {complete: 3, outcome: fail, says: "A write fails, because n5 may still be using its copy"}
          - {log: the lease of n5 has expired, says: The lease of n5 expires}
          - {complete: 5, outcome: ok, says: Now a write succeeds}
          - {complete: 7, outcome: fail, says: "Without a lease, n5 does not serve its outdated copy"}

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
      point:
        statement: The writes of a crashed cache survive, because other caches have copies of its log
        events:
          - {message: log, sender: n2, says: "n2 commits a write, and sends its log to other caches instead of the server"}
          - {inject: 1, says: n2 crashes}
          - {log: the lease of n2 has expired, says: The server waits until the lease of n2 has expired}
          - {log: newer items from the log of n2, says: The server recovers the writes from the copies of the log}
          - {complete: 3, results: [[[r, x, 2]]], says: Another cache reads the last write of n2}
          - {heal: 1, says: n2 restarts only after that}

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
      point:
        statement: An item is unavailable while the cache with its only copy is down
        events:
          - {complete: 2, outcome: ok, says: n2 commits a write to its local log}
          - {inject: 1, says: n2 crashes}
          - {complete: 3, outcome: fail, says: "A read fails, because no running replica has the last write"}
          - {heal: 1, says: n2 restarts}
          - {log: newer items from the log of n2, says: The server recovers the write from the log of n2}
          - {complete: 4, results: [[[r, x, 2]]], says: The next read returns it}
