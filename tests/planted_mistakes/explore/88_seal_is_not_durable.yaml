systems:
  - "tests.planted_mistakes.88_seal_is_not_durable:SealIsNotDurable": {cache: write-back, client_log: replicated}
workloads: list-append
