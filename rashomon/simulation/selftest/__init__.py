"""`rashomon selftest`: enables seeded bugs and counts how many are found. This is mutation testing of Rashomon itself.

    selftest = Selftest(cases(protocols=["raft"]), ExplorationBudget(runs=1000), jobs=2)
    selftest.run(interrupt, on_found, on_progress)
    selftest.attribute_findings(interrupt, shrink_seconds, on_progress)

Correct protocols are explored as well, under all faults that they promise to tolerate. Any finding there is a false
alarm.

    tolerance.yaml  the faults that each protocol promises to tolerate, and those that break it
    cases           builds a case for each seeded bug, each correct protocol and each known limit
    selftest        explores the cases
    attribution     determines which faults a finding needs
    table           the results: `selftest.json`, a Markdown page and the exit code
"""
