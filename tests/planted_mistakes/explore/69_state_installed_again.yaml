systems:
  "tests.planted_mistakes.69_state_installed_again:StateInstalledAgain": {groups: primary-backup}
workloads: list-append
