name: nearest-copy
description: "The origin is in Paris and the clients are in Boston. Reads from the nearest copy are fast, but can be stale."

cluster: simulated
replicas: {server: 4, balancer: 1}
simulation:
  places: {paris: [n1], boston: [n2, n5], chicago: [n3], tokyo: [n4]}
  between_places_ms:
    {paris-boston: 40, paris-chicago: 50, paris-tokyo: 110, boston-chicago: 12, boston-tokyo: 85, chicago-tokyo: 70}
workloads: {register: {processes_per_key: 10, read: 8, write: 2, cas: 0, delete: 0, single_write: 0}}
clients: {concurrency: 10, rate_per_second: 60, mode: n5}
duration_seconds: 8
checks: {checkers: [staleness, availability, faults, invariants]}

cases:
  # Every read crosses the ocean to the origin, so no read is stale.
  - systems: {read-only-replicas: {balancer: none}}
    checks: {checkers: [staleness, linearizable, availability, faults, invariants]}

  # The copies serve reads in turn, including the distant copy in Tokyo.
  - systems: {read-only-replicas: {balancer: hardware}}

  # The copy in Boston serves the reads. It lags by at most the origin's push interval (100 ms) plus the delay from
  # Paris (40 ms). When it crashes, the copy in Chicago takes over.
  - systems: {read-only-replicas: {balancer: nearest}}
    faults: [none, {nearest-dies: [kill: {target: n2, at_seconds: [2], for_seconds: 7}]}]
    checks: {checkers: [staleness, availability, faults, invariants], staleness_limit_ms: 150}
