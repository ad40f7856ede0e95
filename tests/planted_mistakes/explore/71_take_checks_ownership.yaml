systems:
  "tests.planted_mistakes.71_take_checks_ownership:TakeChecksOwnership": {move_seconds: 0.5}
workloads: list-append
