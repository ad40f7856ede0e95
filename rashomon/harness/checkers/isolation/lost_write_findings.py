"""Converts a `LostWrite` into a `Finding`."""

from __future__ import annotations

from typing import Final

from rashomon.harness.checkers.isolation.findings import make_finding
from rashomon.harness.checkers.isolation.level_checker import LevelChecker
from rashomon.harness.checkers.isolation.lost_writes import LostWrite
from rashomon.harness.checkers.isolation.sentences import TransactionNames, show_key
from rashomon.harness.checkers.isolation.transactions import NOWHERE
from rashomon.harness.checkers.result import Finding
from rashomon.harness.checkers.text.describe import seen

LOST_WRITE: Final = "lost write"


def finding_from_lost_write(checker: LevelChecker, lost: LostWrite) -> Finding:
    """Return a finding that shows the lost write, the read that missed it, and the write that the read saw instead."""
    history = checker.history
    names = TransactionNames(history)
    writer, reader = (int(history.step_transaction[step]) for step in (lost.write, lost.read))
    f, key, value = history.as_written(lost.write)
    verb = "appended" if f == "append" else "wrote"
    lines = [
        "An acknowledged write was lost.",
        f"{names(writer)} {verb} {seen(value)} to {show_key(key)} and was acknowledged.",
    ]
    other = None if lost.other_write == NOWHERE else int(history.step_transaction[lost.other_write])
    other_value = "" if other is None else seen(history.as_written(lost.other_write)[2])
    if lost.pattern == "skipped append":
        assert other is not None
        lines.append(f"{names(other)} was called after that, and appended {other_value}.")
        lines.append(f"{names(reader)} read a list that contains {other_value} but not {seen(value)}.")
        key_number = history.step_key[lost.write]
        elements = history.element_value[history.first_element[key_number] : history.first_element[key_number + 1]]
        if history.step_value[lost.write] in elements:
            lines.append(f"Other reads found {seen(value)} only after {other_value} in the list.")
    else:
        result = seen(history.as_written(lost.read)[2])
        lines.append(f"{names(reader)}, a later transaction of the same process, read {result}.")
        if other is not None:
            older = f"That value is older: {names(other)} had written it"
            witness = None if lost.earlier_read == NOWHERE else int(history.step_transaction[lost.earlier_read])
            evidence = "" if witness is None else f", and {names(witness)} had read it,"
            lines.append(f"{older}{evidence} before the write of {seen(value)}.")
        lines.append(f"No read found {seen(value)} from then on.")
    sentence = "\n".join(lines)
    mentioned = list(names.numbers)
    return make_finding(history, LOST_WRITE, sentence, names, [*mentioned, *checker.other_writers(mentioned)])
