"""The checker `isolation`: which isolation level does a history of transactions fit?

reading, recorder                               make columns of numbers (`transactions`) of a file or a list
writers, lists, registers                       find out who wrote each value that was read
contradictions                                  what is wrong without a graph
arrows, versions, dependencies, graphs          what must come before what
components, cycles                              where that goes in a circle
search, settle, orders, assumed_times           the order of writes that the history doesn't tell
visibility                                      who saw what, for read-atomic and causal
models                                          the levels, in one table
demand, settings                                the level that a user or a database's setting requires
lost_writes                                     writes that are lost whatever the level
judge, proofs, sentences, report                the verdict, and the reasons for it
findings, lost_write_findings, summary          the findings, and the sentence about the levels that hold
excerpts, witnesses                             the transactions that a proof needs to stand on its own
of_runs                                         the same for the transactions of a run
durability                                      whether the final reads of a run have its acknowledged writes
"""

from __future__ import annotations

from rashomon.harness.checkers.isolation.checker import MODEL_NAMES, STRONGEST, check_file, check_list

__all__ = ["MODEL_NAMES", "STRONGEST", "check_file", "check_list"]
