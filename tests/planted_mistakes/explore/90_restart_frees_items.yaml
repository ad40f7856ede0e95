systems:
  - "tests.planted_mistakes.90_restart_frees_items:RestartFreesItems": {cache: write-back}
workloads: list-append
