# The runs that are stored at each release. The last two cases search recordings, and need Docker.
name: stored
replicas: 3
seeds: [1]
cases:
  - cluster: simulated
    systems: {primary-backup: {replication: async, replication_interval_seconds: 0.5}}
    expect: violation
    scenario:
      name: lost write
      faults:
        - {fault: kill, options: {target: n1}, at_seconds: 0.2, until_seconds: 3}
      operations:
        - {at_seconds: 0.1, process: 0, replica: n1, f: write, key: x, value: 1}
        - {at_seconds: 2, process: 1, replica: n2, f: read, key: x}
  - &randomized
    cluster: simulated
    systems: raft
    workloads: [register, list-append]
    faults: {partition: {at_seconds: [1], for_seconds: 1}}
    clients: {concurrency: 3, rate_per_second: 20}
    duration_seconds: 4
    minimum_operations: 5
  - <<: *randomized
    cluster: local
    systems: multi-paxos
    workloads: register
  - systems: coupons.yaml
    replicas: 1
    workloads: flows
    faults: none
    expect: {violation: wrong state}
  - &recording
    systems: sell.yaml
    replicas: 1
    workloads: flows
    faults: none
    expect: {violation: wrong state}
  - <<: *recording
    systems: refund.yaml
    expect: valid
