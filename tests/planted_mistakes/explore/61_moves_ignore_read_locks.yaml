systems:
  "tests.planted_mistakes.61_moves_ignore_read_locks:MovesIgnoreReadLocks": {move_seconds: 0.5}
workloads: list-append
