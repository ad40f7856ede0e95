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
      point:
        statement: Asynchronous replication acknowledges a write before any backup has it
        events:
          - {complete: 1, outcome: ok, says: The primary acknowledges the write at once}
          - {inject: 1, says: The primary crashes}
          - {role: primary, replica: n2, says: n2 takes over}
          - {complete: 2, results: [null], says: A read misses the write}
        never:
          - {message: update, before: 2, says: The primary sends no update before it crashes}
        anomaly: lost write
  - systems: multi-paxos
    scenario:
      <<: *scenario
      point:
        statement: "The write survived: n2 and n3 had it"
        events:
          - {message: accept, sender: n1, says: The leader sends the write to n2 and n3}
          - {message: accepted, sender: n3, says: "n3 stores the write, which is now on a majority"}
          - {message: accepted, sender: n2, says: n2 stores it too}
          - {complete: 1, outcome: ok, says: The leader acknowledges the write}
          - {inject: 1, says: The leader crashes}
          - {role: leader, replica: n2, says: n2 takes over}
          - {complete: 2, results: [1], says: A read returns the write}
