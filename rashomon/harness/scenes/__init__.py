"""Plays scenes: a few short transactions whose steps are sent one at a time, in an exact order.

    generation -> player -> check -> shrinking -> proof

`search.py` drives these steps on an SQL database. `rashomon/studies/interleavings.py` gives the player ten fixed scenes.

Design decisions:

**The check uses only results.** It tries every order of the committed transactions, so it needs no version order, and allows
statements that `list-append` cannot have. A wrong guess about which statement waits costs repeatability, but cannot cause a
false alarm.

**Only the description's or the product's promise is required.** Snapshot isolation does not say whether a row that was deleted
and inserted again is the same row, so its scenes have no deletes and no ignored inserts. Weaker levels get no generated scenes.

**A finding is named after the statement that it needs.** Shrinking replaces each statement with a plain read or an upsert if
the violation remains. The search continues without the most specific kind that is left.
"""
