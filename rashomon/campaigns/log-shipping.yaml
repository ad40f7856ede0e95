name: log-shipping
description: "Backups store the primary's log on disk and execute it later. Shows that a backup must replay its log at failover."

replicas: 3
clients: {concurrency: 9, rate_per_second: 120}
duration_seconds: 12

cases:
  # Primaries and backups crash. A backup replays its log before it becomes the primary.
  - systems:
      - log-shipping
      - log-shipping: {passive: true, compact_every: 300}
    faults:
      - none
      - crashes:
          - kill: {target: primary, every_seconds: 5, for_seconds: 2}
          - kill: {target: one, every_seconds: 7, for_seconds: 1, first_seconds: 4}

  # Without the replay, the new primary has the acknowledged writes on its disk, but reads do not return them.
  - systems: {log-shipping: {passive: true, bugs: [promoted-without-replay]}}
    faults: {crashes: [kill: {target: primary, every_seconds: 5, for_seconds: 2}]}
    expect: violation
