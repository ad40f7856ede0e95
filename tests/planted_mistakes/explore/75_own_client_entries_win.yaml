systems:
  "tests.planted_mistakes.75_own_client_entries_win:OwnClientEntriesWin": {move_seconds: 0.5}
workloads: list-append
