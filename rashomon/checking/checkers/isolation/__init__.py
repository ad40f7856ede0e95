"""The `isolation` checker, which determines the isolation levels that a history of transactions satisfies.

Like Elle, it builds Adya's dependency graph and looks for the cycles that each level forbids. The modules are:

    recorder                                        load a file or a list into integer arrays (`transactions`)
    writers, lists, registers                       find the write of each value that was read
    contradictions                                  find the anomalies that are not cycles
    edges, versions, dependencies, graphs           build the dependency graph
    components, cycles                              find strongly connected components and cycles
    search, propagation, orders, assumed_times      search for a version order if the history does not determine one
    visibility                                      check read atomic and causal consistency
    models                                          define the isolation levels
    requirement, settings                           the level that the user or a database setting requires
    lost_writes                                     find lost writes, independently of the level
    level_checker, proofs, sentences, report        compute the verdict and its proof
    findings                                        build the findings
    witnesses                                       find the transactions that make a proof self-contained
    of_runs                                         the checker class for runs
    durability                                      compare the acknowledged writes of a run with its final reads

A blind write overwrites a key without reading it first. The order of blind writes needs a search, unless real time shows
it. That search keeps all pairs of such writes, so 1024 MB suffice for about 2,500 transactions on 10 registers. Read
uncommitted and read committed need no search. An undecided level affects the verdict only if it was required.
"""

from __future__ import annotations

from rashomon.checking.checkers.isolation.checker import MODEL_NAMES, STRONGEST, check_file, check_list

__all__ = ["MODEL_NAMES", "STRONGEST", "check_file", "check_list"]
