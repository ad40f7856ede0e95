systems:
  - "tests.planted_mistakes.84_transaction_survives_session:TransactionSurvivesSession": {concurrency: locking}
workloads: list-append
