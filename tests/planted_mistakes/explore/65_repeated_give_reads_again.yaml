systems:
  "tests.planted_mistakes.65_repeated_give_reads_again:RepeatedGiveReadsAgain": {move_seconds: 0.5}
workloads: list-append
