"""Applies the key `accept` to a run, and says which entries would accept its findings.

    disruptions.py    the takeovers, crashes and power losses that may lose the latest writes
    lost_copies.py    the stops that leave a store in memory without a copy of a write
    misses.py         every acknowledged change that an operation has missed
    loss_evidence.py  whether the reads and the files support an entry that blames an event for a loss
    revision.py       the history without the misses that an entry accepts
    fresh_keys.py     the history of a store in memory, with new keys after each loss of all its data
    entries.py        compares a `Behavior` with the entries, and words the narrowest entry for it
    run.py            what the checkers and the final reads of a run call
    known_findings.py checks a run without the findings that entries name by their files

Design decisions:

**Each missed change is matched, not each finding.** A checker reports only the first contradiction of a key, and only a few
keys. Dropping its findings would hide everything behind them. The checkers therefore get a history in which exactly the
accepted writes may never have happened. Whatever they still report is a finding, with a proof that needs no accepted write.
Searches group and reduce only those findings, so they cannot mix them up with accepted behavior.

**Whatever is not understood stays in the history.** Registers, sets and lists of unique values are revised. A counter or
a queue does not show which change an operation has missed, so its losses remain findings. They can only be accepted as a whole,
unless a store in memory has lost everything.
"""
