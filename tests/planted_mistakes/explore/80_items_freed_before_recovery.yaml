systems:
  - "tests.planted_mistakes.80_items_freed_before_recovery:FreesItemsBeforeRecovery": {cache: write-back}
workloads: list-append
