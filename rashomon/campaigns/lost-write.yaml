name: lost-write
description: "The same write and the same crash on two protocols. Asynchronous primary-backup loses the write, and Multi-Paxos keeps it."

cluster: simulated
replicas: 3
workloads: {register: {cas: 0}}
cases:
  - systems: {primary-backup: {replication: async, replication_interval_seconds: 0.5}}
    expect: violation
    scenario: &scenario
      name: the leader dies after its answer
      faults:
        - {fault: kill, options: {target: n1}, at_seconds: 0.2, until_seconds: 3}
      operations:
        - {at_seconds: 0.1, process: 0, replica: n1, f: write, key: x, value: 1}
        - {at_seconds: 2, process: 1, replica: n2, f: read, key: x}
        - {at_seconds: 5, process: 1, replica: n1, f: read, key: x}   # n1 has restarted
  - systems: multi-paxos
    scenario: *scenario
