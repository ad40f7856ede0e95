"""Exploration: generates thousands of randomized simulated runs, checks each in memory, and saves the runs with
findings.

    exploration = Exploration(cases, ExplorationBudget(runs=1_000), jobs=4)
    exploration.run(interrupt, on_found, on_progress)
    exploration.cases[0].findings        # the first finding of each kind, with its seed

The modules:

    exploration         hands seeds to worker processes, collects findings, and decides when a case is done
    subject_kinds       the steps that differ between protocols, programs and servers
    simulate_and_check  simulates a run and returns its findings; `coverage` counts what happened in the run
    save, summary       save a run that has a finding as an ordinary run directory, and write `explore.json`
    resume              finds the seeds that failed before, and the seed at which an exploration resumes

Design decisions:

**The search follows a program's elections.** A program gets hundreds of runs instead of thousands, and has no
invariants, so randomly timed faults miss its deeper bugs. A failover plan (`spec/failover.py`) instead ties each
request and fault to a role and an event, which are inferred from the pattern of messages. Unlike a scenario, a plan
keeps its meaning when an edit changes the winner of an election, so it is shrunk first.

**A search of servers in virtual time uses the plans of the real search, but keeps no state.** A run follows from its
seed, so workers, resumption and saving are those of any simulated search (`simulation/generate/servers.py`). An attempt to
shrink takes seconds, so the first attempts keep little more than the operations of a proof
(`simulation/shrink/servers.py`).
"""
