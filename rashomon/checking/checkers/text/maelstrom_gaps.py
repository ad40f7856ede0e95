"""The violations that Maelstrom's own checkers do not report.

Someone whose program passes in Maelstrom and fails here needs to know why. A checker sets `Finding.maelstrom_gap`, and
`rashomon.checking.checkers.text.maelstrom_remarks` turns it into a line of the finding, but only for Maelstrom's programs
and files.
"""

from __future__ import annotations

from enum import Enum


class MaelstromGap(Enum):
    """A reason why Maelstrom lets a violation pass. The value completes the sentence "Maelstrom would let this pass: ..."."""

    ONLY_LAST_READ = (
        "it counts an element as lost only if the very last read lacks it, whichever node that read goes to"
    )
    UNEXPECTED_ELEMENTS = "it does not check where the elements of a read come from"
    ONLY_FINAL_READS = "it checks only the final reads of a counter"
    NUMBER_SPELLING = "it treats an integer and the equal floating-point number as different IDs"
    REJECTED_REQUESTS = "it ignores reads of missing keys and rejected compare-and-sets (errors 20 and 22)"
    WRITE_CYCLES = "it does not detect write cycles (G0) among registers at read-uncommitted"
    OWN_WRITES = "it requires a transaction to see its own writes only at read-atomic and stronger levels"
    POLL_START = "it compares a poll only with the same client's previous poll, and not with the requested offset"
    SENDS_ACROSS_ASSIGN = "it does not compare the offsets of a client's sends across an assignment of other keys"
    COMMITTED_OFFSETS = "it does not check committed offsets"
    POLLED_ONCE = "it does not count a message as lost if any poll has ever returned it"
