# The faults that an exploration of real replicas tries, in order. They use the syntax of campaigns. `playbook.py` reads this file.
# The names are stored in explore-real.json, so they must not change.

# A fault with `for_seconds` is injected during the other faults of its pattern. A `leader` or `follower` that the system lacks
# is a random replica. Most patterns for a follower are then left out, except those with `is_heavy`.
# A pattern with the key `faults` has the fields of `FaultPattern`.

# For maintainers: adding a fault pattern
#
# A fault pattern is a fixed episode of existing faults. The code also calls it a shape. Random episodes are made of the faults
# of the patterns, so add a pattern only for a new fault, or for a situation that `random_episodes.py` cannot generate.
#
# 1. Add the pattern under `patterns` if every system should survive it, and otherwise under `optional_patterns`. Patterns
#    are tried roughly in the order of this file, so add it near the end, unless it finds a known bug sooner.
#
#     a follower is paused before a failover:
#       faults: {pause: {target: follower}}
#       once_for_seconds: 4
#       afterwards: [{kill: {target: leader, for_seconds: 4}}]
#
# 2. The faults in `afterwards` need `for_seconds`, and begin when the others have healed. To overlap two faults, put both
#    under `faults`: the fault with `for_seconds` starts halfway through the other.
# 3. If the pattern makes no sense for an application, also list its name under `cluster_patterns`, so that it is not
#    reported as impossible.
# 4. Servers in virtual time use the `patterns` that have no `once_for_seconds`, so such a pattern changes the runs of
#    their seeds. If `tests/compatibility/test_generated_specs.py` fails, raise `GENERATOR_VERSION` as
#    `tests/compatibility/README.md` describes.
# 5. Test the planned run in `tests/search/test_real_first_pass.py`. Run
#    `scripts/update-snapshots tests/search`, which updates `tests/search/orders/`. To try the pattern
#    on a real system, save its `entry` from `PatternSearch.first_pass()` as a campaign.
# 6. Each pattern delays those after it, so compare the times of `python bench/known_bugs.py` with `docs/benchmarks.md`.

patterns:
  the leader is isolated:
    partition: {shape: isolate, target: leader}
  the leader is paused:
    pause: {target: leader}
  a failover on slow links:  # without latency, hardly any message is on its way when the partition begins
    faults: {latency: &slight {latency_ms: 25}, partition: {shape: isolate, target: leader, for_seconds: 4}}
    once_for_seconds: 1
  several failovers:  # many bugs are races during a failover
    faults: {partition: {shape: isolate, target: leader}}
    once_for_seconds: 4
    afterwards: [&isolation {partition: {shape: isolate, target: leader, for_seconds: 4}}, *isolation]
    best_workload: register
  one follower does not hear the leader:  # a split brain is more likely if the link is silent than if it refuses requests
    faults: {partition: {from: leader, to: follower, block: drop}}
    once_for_seconds: 6
  a follower is isolated silently:  # requests time out, whereas the long partitions refuse them at once
    faults: {partition: {shape: isolate, target: follower, block: drop}}
    once_for_seconds: 3
    hits_each_replica: true
  a follower is paused:  # a blocked reader must time out during the pause, and then read a write that the follower has missed
    faults: {pause: {target: follower}}
    once_for_seconds: 4
    hits_each_replica: true
  a follower is killed: {faults: {kill: {target: follower, power: false}}, once_for_seconds: 2, hits_each_replica: true}
  the leader loses power:
    faults: {kill: {target: leader, power: true}}
    once_for_seconds: 6
  a follower loses power: {faults: {kill: {target: follower, power: true}}, once_for_seconds: 2, hits_each_replica: true}
  a replica takes over after a power loss:  # the old leader cannot repair the others
    faults: {partition: {shape: isolate, target: leader}, kill: {target: all, power: true, for_seconds: 0.5}}
    once_for_seconds: 6
    overlap_at: 0.05
  the leader is isolated for long:
    faults: {partition: {shape: isolate, target: leader}}
    once_for_seconds: 22
    is_heavy: true
    best_workload: register
    afterwards: [&restart-all {kill: {target: all, for_seconds: 0.5}}]
  clean stops and crashes:
    faults: {restart: {target: all, rolling: false}}
    once_for_seconds: 0.1
    begins_empty: true
    afterwards:
      - *restart-all
      - &stop-all {restart: {target: all, rolling: false, for_seconds: 0.1}}
      - *restart-all
      - *stop-all  # only the last restart of a run shows that the replicas recover from its kind
  several restarts:
    faults: {kill: {target: leader}}
    once_for_seconds: 6
    varies_values: true
    afterwards: [&failover {kill: {target: leader, for_seconds: 4}}, *restart-all]
  unreliable links between replicas:
    faults: {lose-response: {links: replicas, share: 0.05}}
    once_for_seconds: 3
    afterwards:
      - lose-response: {links: replicas, share: 0.02, connection: hang, for_seconds: 3}
      - reset: {links: replicas, target: all, share: 0.05, for_seconds: 3}
      - {packet-duplicate: {for_seconds: 1.5}, packet-reorder: {for_seconds: 1.5}}
  requests between replicas arrive late:  # after newer ones, on other connections
    faults: {lose-response: {late: true, links: replicas, target: all, share: 0.1}}
    once_for_seconds: 2
    afterwards: [lose-response: {late: true, links: replicas, target: all, share: 0.2, connection: hang, for_seconds: 2}]
  several pauses:  # replies arrive after their requests have timed out, and earlier leaders return to power
    faults: {pause: {target: leader}}
    once_for_seconds: 4
    afterwards: [&stall {pause: {target: leader, for_seconds: 2}}, *stall, *stall, *stall]
    best_workload: register
  several bridges:  # a single random bridge may separate only followers, which need not talk
    faults: {partition: {shape: bridge}}
    once_for_seconds: 4
    afterwards: [{partition: {shape: bridge, for_seconds: 4}}]
  a restart after outages of a follower:
    faults: {kill: {target: follower}}
    once_for_seconds: 6
    afterwards: [*restart-all]  # just after the follower has caught up
  rising latency between replicas:  # `of_failover` is the latency as a fraction of the measured failover time
    faults: {latency: {of_failover: 0.1}}
    once_for_seconds: 3
    afterwards:
      - latency: {target: leader, of_failover: 0.3, for_seconds: 3}
      - latency: {target: leader, of_failover: 0.8, for_seconds: 4}
  a follower is down for long:
    faults: {kill: {target: follower}}
    once_for_seconds: 22
    is_heavy: true
    varies_values: true
    afterwards: [*failover]
  the leader is killed:
    kill: {target: leader}
  the leader is not heard:
    partition: {shape: one-way, target: leader, direction: outgoing}
  the leader hears nobody:
    partition: {shape: one-way, target: leader, direction: incoming}
  one replica connects two sides:
    partition: {shape: bridge}
  all are restarted:
    kill: {target: all, power: false, for_seconds: 0.5}
  all lose power:
    kill: {target: all, power: true, for_seconds: 0.5}
  the leader is isolated while all are restarted:
    partition: {shape: isolate, target: leader}
    kill: {target: all, for_seconds: 0.5}
  the leader is killed while packets are lost:
    packet-loss: {}
    kill: {target: leader, for_seconds: 0.5}
  a follower rejoins while the leader is down:
    faults: {partition: {shape: isolate, target: follower}, kill: {target: leader, for_seconds: 5}}
    once_for_seconds: 3
  the leader is replaced:
    replace: {target: leader}
  connections of clients are reset:
    reset: {links: clients, target: leader}
  messages are lost:
    message-loss: {}
  messages are reordered:
    reorder: {}
  messages are duplicated:
    duplicate: {}
  a follower needs a snapshot:  # the restart discards the log entries that the others keep in memory for slow followers
    faults: {partition: {shape: isolate, target: follower}, kill: {target: all, for_seconds: 0.5}}
    once_for_seconds: 6
  a member is replaced during a partition:
    faults: {partition: {shape: isolate, target: leader}, replace: {target: one, for_seconds: 2}}
    once_for_seconds: 4
  all stop cleanly: {faults: {restart: {target: all, rolling: false}}, once_for_seconds: 0.1}

# A search with the SQL client begins with these patterns, which last their whole time. On one machine, replicas lag too little
# for most anomalies between them.
mild_latency:
  links and then disks are a little slow:
    faults: {latency: {latency_ms: 25, jitter_ms: 4}}
    once_for_seconds: 6
    afterwards:
      - latency: {latency_ms: 100, jitter_ms: 0, for_seconds: 8}
      - disk-slow: {target: all, slow_ms: 10, for_seconds: 8}

# The patterns of a description with `promote`. The search begins with the first. Each has its own cluster, and nothing follows
# its promotion, because the old primary may be unable to rejoin.
promotions:
  a promotion during a partition:
    faults: {partition: {shape: isolate, target: leader}, promote: {for_seconds: 8}}
    once_for_seconds: 10  # comparing several standbys can take seconds, and the partition has to last until the fencing
    overlap_at: 0.2
  a promotion after a crash:
    faults: {promote: {after: crash}}
    once_for_seconds: 6
  a promotion long after a follower was isolated:  # the follower has had time to catch up, so no loss is mere lag
    faults: {partition: {shape: isolate, target: follower}}
    once_for_seconds: 4
    pause_seconds: 12
    afterwards: [{promote: {for_seconds: 2}}]
  a promotion long after the leader was restarted:  # the follower may have lost its place in the log
    faults: {kill: {target: leader, power: false}}
    once_for_seconds: 0.5
    pause_seconds: 12
    afterwards: [{promote: {for_seconds: 2}}]
  a planned switchover:
    faults: {promote: {after: switchover}}
    once_for_seconds: 8

# This pattern is added if the description has `fences_old_primary`.
fenced_promotions:
  a promotion while the primary is running:
    faults: {promote: {after: nothing}}
    once_for_seconds: 6

# If `accept` lists the losses of a takeover, the opening has all `promotions`, or else this pattern. The follower has
# had time to catch up, so that the entry cannot cover what it lacks.
late_takeover:
  a failover long after a follower was isolated:
    faults: {partition: {shape: isolate, target: follower}}
    once_for_seconds: 4
    pause_seconds: 12
    afterwards: [*failover, *failover]  # either follower may take over

# The run of `ballast_runs.py`. It has the first pattern that the campaign allows.
ballast_run:
  restarts with ballast:
    - {faults: {kill: {target: all, power: false}}, once_for_seconds: 0.5, afterwards: [*stop-all]}
    - {faults: {kill: {}}, once_for_seconds: 0.5, afterwards: [*stop-all]}
    - {faults: {restart: {}}, once_for_seconds: 0.5}

# After the first pattern, a search tries one pattern for each other kind of fault. It prefers these, in this order.
first_of_their_kind: [all are restarted, all lose power, the leader is paused, all stop cleanly]
# The opening also has this pattern, because latency makes the races of a failover much more likely.
failover_race: a failover on slow links
# If that pattern is possible, some random episodes have this fault throughout.
slow_links: {latency: *slight}

# Many systems do not promise to survive these faults. They are tried only if the campaign lists them under `faults`, or the
# description under `survives`.
optional_patterns:
  the leader's clock jumps forwards:
    faults: {clock: {target: leader, offset_seconds: 30}}
  the leader's clock jumps backwards:
    faults: {clock: {target: leader, offset_seconds: -30}}
  the leader's disk is slow:
    faults: {disk-slow: {target: leader, slow_ms: 1500}}
  all disks are full:
    faults: {disk-full: {target: all}}
    once_for_seconds: 3
    afterwards: [*restart-all]
  all syncs fail:
    faults: {sync-fails: {target: all}}
    once_for_seconds: 3
    afterwards: [*restart-all]
  a file has flipped bits:
    faults: {corrupt: {damage: flip, target: follower}}
    # A second injection could damage a majority. After a longer outage, a snapshot would replace the damaged file.
    once_for_seconds: 0.5
    afterwards: [*failover]  # old data is read only at the end, and its damage may show only if that replica leads then
    best_workload: set  # most damaged records of a register have been overwritten
  the leader is restarted cleanly:
    faults: {restart: {target: leader, rolling: false}}
  a rolling restart:
    faults: {restart: {target: all, rolling: true}}
    once_for_seconds: 15
  an upgrade:
    faults: {upgrade: {}}
    once_for_seconds: 15
  the holder of a lock is paused:
    faults: {pause-client: {}}

# These patterns come first for an application. `{}` and the target are each other service that its watched request used.
service_patterns:
  "{} is isolated":
    partition: {shape: isolate}
  "{} is paused":
    pause: {}
  "{} is killed":
    kill: {}

# These patterns end the opening of a system with `routers`. `{}` and the target are each router, which other faults pass over.
router_patterns:
  the router {} is killed:
    kill: {power: false}

# In `patterns`, these faults affect only the links between replicas, which many applications do not use.
between_replicas: [partition, packet-loss, latency, lose-response]

# An application is not told that these patterns are impossible, because they are meant for clusters.
cluster_patterns:
  - one replica connects two sides
  - several bridges
  - a failover on slow links
  - the leader is replaced
  - a member is replaced during a partition
  - unreliable links between replicas
  - requests between replicas arrive late
  - rising latency between replicas

# The faults that lose a single message of a request. See `steps.py`.
steps: {request: reset, response: lose-response}

# The runs that crash replicas at every crash point in turn. The keys are the fields of `PointRun`. Other replicas can repair
# and hide damage, so most of these runs leave none running. `is_alone` starts a single replica even of a cluster, and the
# lowest of all `turns` comes first.
point_runs:
  the only replica crashes at each point:
    {fault: kill, options: &crash {target: all, power: false, for_seconds: 0.05}, is_alone: true, turns: [1, 4, 5]}
  the only replica loses power at each point:
    {fault: kill, options: &power-loss {target: all, power: true, for_seconds: 0.05}, is_alone: true, turns: [2]}
  one replica crashes at each point:
    fault: kill
    options: {power: false, for_seconds: 0.05}
    outage: {power: false, first_seconds: 1, every_seconds: 7, for_seconds: 4}
    turns: [3, 8]
  all crash at each point: {fault: kill, options: *crash, avoids_transfers: true, turns: [7]}
  all lose power at each point: {fault: kill, options: *power-loss, turns: [9]}
  the only replica loses power between clean stops:
    fault: kill
    options: *power-loss
    is_alone: true
    clean_stops: {target: all, rolling: false, first_seconds: 0.5, every_seconds: 7, for_seconds: 0.05}
    turns: [6]
  # Only an append that crosses a page boundary can be left in these states.
  the only replica tears long writes: {fault: kill, options: *power-loss, is_alone: true, state: torn, turns: [10]}
  the only replica leaves holes in long writes: {fault: kill, options: *power-loss, is_alone: true, state: hole, turns: [11]}
  # These runs wait for the `ballast_run`, and then come first.
  crashes while ballast is written: {fault: kill, options: *crash, has_ballast: true, turns: [-1]}
  power losses while ballast is written: {fault: kill, options: *power-loss, has_ballast: true, turns: [0]}
