"""Converts a `LostWrite` into a `Finding`."""

from __future__ import annotations

from typing import Final

from rashomon.harness.checkers.describe import seen
from rashomon.harness.checkers.isolation.findings import make_finding
from rashomon.harness.checkers.isolation.judge import LevelChecker
from rashomon.harness.checkers.isolation.lost_writes import LostWrite
from rashomon.harness.checkers.isolation.sentences import TransactionNames, show_key
from rashomon.harness.checkers.isolation.transactions import NOWHERE
from rashomon.harness.checkers.result import Finding

LOST_WRITE: Final = "lost write"


def finding_from_lost_write(checker: LevelChecker, lost: LostWrite) -> Finding:
    """Return a finding that shows the lost write, the read that missed it, and the write that the read saw instead."""
    history = checker.history
    names = TransactionNames(history)
    writer, reader = (int(history.step_transaction[step]) for step in (lost.write, lost.read))
    f, key, value = history.as_written(lost.write)
    sentence = f"{names(writer)} {'appended' if f == 'append' else 'wrote'} {seen(value)} to {show_key(key)}"
    other = None if lost.other_write == NOWHERE else int(history.step_transaction[lost.other_write])
    other_value = "" if other is None else seen(history.as_written(lost.other_write)[2])
    if lost.pattern == "skipped append":
        assert other is not None
        sentence += (
            f" and was acknowledged before {names(other)} was called, but {names(reader)} read a list that contains the "
            f"{other_value} of {names(other)} and lacks the {seen(value)}"
        )
        key_number = history.step_key[lost.write]
        elements = history.element_value[history.first_element[key_number] : history.first_element[key_number + 1]]
        if history.step_value[lost.write] in elements:
            sentence += ", which other reads found only behind it"
    else:
        sentence += (
            f" and was acknowledged, but {names(reader)}, a later transaction of the same process, read "
            f"{seen(history.as_written(lost.read)[2])}"
        )
        if other is not None:
            sentence += f", which {names(other)} had written"
            witness = None if lost.earlier_read == NOWHERE else int(history.step_transaction[lost.earlier_read])
            sentence += " earlier" if witness is None else f" and {names(witness)} had read before that write"
        sentence += f", and no read from then on found the {seen(value)}"
    mentioned = list(names.numbers)
    return make_finding(history, LOST_WRITE, sentence, names, [*mentioned, *checker.other_writers(mentioned)])
