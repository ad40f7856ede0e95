description: A store that ignores disk errors loses writes, and a store without checksums serves corrupted data.
replicas: 1
clients: {timeout_seconds: 30}
cases:
  - systems: &careless {store.yaml: {ignores_errors: true}}
    expect: {violation: [lost write, stale read]}
    scenario: &failed_sync
      name: a sync fails
      faults:
        - {fault: sync-fails, at_seconds: 0.2, until_seconds: 0.4}
        - &kill {fault: kill, at_seconds: 0.6, until_seconds: 0.7}
      operations: &operations
        - {at_seconds: 0.1, process: 0, replica: n1, f: write, key: x, value: 1}
        - {at_seconds: 0.3, process: 1, replica: n1, f: write, key: x, value: 2}
        - {at_seconds: 0.5, process: 2, replica: n1, f: write, key: z, value: 3}
        - {at_seconds: 0.8, process: 3, replica: n1, f: read, key: x}
        - {at_seconds: 0.9, process: 3, replica: n1, f: read, key: z}
      order: &order
        - {event: invoke, number: 1, at_seconds: 0.1}
        - {event: complete, number: 1, at_seconds: 0.15}
        - {event: inject, number: 1, at_seconds: 0.2}
        - {event: invoke, number: 2, at_seconds: 0.3}
        - {event: complete, number: 2, at_seconds: 0.35}
        - {event: heal, number: 1, at_seconds: 0.4}
        - {event: invoke, number: 3, at_seconds: 0.5}
        - {event: complete, number: 3, at_seconds: 0.55}
        - {event: inject, number: 2, at_seconds: 0.6}
        - {event: heal, number: 2, at_seconds: 0.7}
        - {event: invoke, number: 4, at_seconds: 0.8}
        - {event: complete, number: 4, at_seconds: 0.85}
        - {event: invoke, number: 5, at_seconds: 0.9}
        - {event: complete, number: 5, at_seconds: 0.95}
  - systems: store.yaml
    scenario: *failed_sync

  - systems: *careless
    expect: {violation: [lost write, stale read]}
    scenario: &full_disk
      name: the disk is full
      faults: [{fault: disk-full, at_seconds: 0.2, until_seconds: 0.4}, *kill]
      operations: *operations
      order: *order
  - systems: store.yaml
    scenario: *full_disk

  - systems: {store.yaml: {checksums: false}}
    replicas: 2
    expect: {violation: value from nowhere}
    scenario: &flip
      name: a bit flips
      faults: [{fault: corrupt, options: {target: n2, bits: 1, on_exit: wipe}, at_seconds: 0.2, until_seconds: 0.3}]
      operations:
        - {at_seconds: 0.1, process: 0, replica: n2, f: write, key: x, value: mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm}
        - {at_seconds: 0.4, process: 1, replica: n2, f: read, key: x}
      order:
        - {event: invoke, number: 1, at_seconds: 0.1}
        - {event: complete, number: 1, at_seconds: 0.15}
        - {event: inject, number: 1, at_seconds: 0.2}
        - {event: heal, number: 1, at_seconds: 0.3}
        - {event: invoke, number: 2, at_seconds: 0.4}
        - {event: complete, number: 2, at_seconds: 0.45}
  - systems: store.yaml
    replicas: 2
    scenario: *flip
