"""The simulated cluster: protocols on virtual time and a virtual network, in one thread. Runs repeat exactly.

    from rashomon.harness.simulator.run import simulate

    result = simulate(spec)             # a RunSpec, as of any other run; nothing else decides what happens
    result.events                       # the history, as in history.jsonl
    result.invariant_violations         # violations inside the cluster, which clients may not notice

A `World` has an event loop, a `network`, the replicas (`replica`, with `clock` and `disk`), the checker of `invariants` and
perhaps a `trace`. Faults act on it through `cluster`.
"""
