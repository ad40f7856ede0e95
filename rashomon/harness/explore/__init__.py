"""Exploration: generates thousands of randomized simulated runs, checks each in memory, and saves the runs with
findings.

    exploration = Exploration(cases, ExplorationBudget(runs=1_000), jobs=4)
    exploration.run(interrupt, on_found, on_progress)
    exploration.cases[0].findings        # the first finding of each kind, with its seed

The modules:

    exploration         hands seeds to worker processes (`executor`), collects findings, and decides when a case is done
    subject_kinds       the steps that differ between protocols, programs and servers
    generate/           generates the run for a seed: faults, network, clients, cluster size and options
    simulate_and_check  simulates a run and returns its findings; `coverage` counts what happened in the run
    save, summary       save a run that has a finding as an ordinary run directory, and write `explore.json`
    resume              finds the seeds that failed before, and the seed at which an exploration resumes
    saved_searches      reads earlier searches, and recognizes them by the content of their files
    real/               searches for bugs in external systems, which cannot be simulated
    shrink/             reduces a run that has a finding to a minimal example
    selftest/           `rashomon selftest`: enables seeded bugs, and counts how many are found
"""
