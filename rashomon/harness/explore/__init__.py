"""Exploration: thousands of simulated runs, each drawn from its seed and checked at once; runs with findings are saved.

    exploration = Exploration(cases, Budget(runs=1_000), jobs=4)
    exploration.run(interrupt, on_found, on_progress)
    exploration.cases[0].findings        # the first one of each kind, with its seed

The parts:

    exploration         gives seeds to worker processes (`executor`), collects findings, and decides when a case is done
    draw_run            draws the run of a seed: faults, network, clients, replicas
    targeted_faults     draws faults that hit the leader, or follow a message or a record
    option_values       the values that options are drawn from
    simulate_and_check  simulates the run, and returns its findings. `coverage` counts what happened in it
    save, summary       the run of a finding as an ordinary run folder; `explore.json`
    real/               the search among runs of described systems, which can't be simulated
    shrink/             makes the run of a finding as small as possible
    selftest/           `rashomon selftest`: switches on seeded bugs, and counts which are found
    availability/       `rashomon availability`: simulates random failures, and adds up the time without an answer
"""
