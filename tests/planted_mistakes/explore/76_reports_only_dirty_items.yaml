systems:
  - "tests.planted_mistakes.76_reports_only_dirty_items:ReportsOnlyDirtyItems": {cache: write-back}
workloads: list-append
