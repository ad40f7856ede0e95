systems: tests.planted_mistakes.78_failover_keeps_items:FailoverKeepsItems
workloads: list-append
