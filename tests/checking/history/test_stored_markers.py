"""Phrases by which stored runs are read. Rewording one would change what Rashomon says about the runs that users have kept."""

from __future__ import annotations

from pathlib import Path

from rashomon.checking.history.events import FINAL_READS, WORK_OVER
from rashomon.harness.report.parse_results import parse_results


def test_the_notes_that_divide_a_history_keep_their_text() -> None:
    assert (WORK_OVER, FINAL_READS) == ("the clients' work is over", "the final reads begin")


def test_a_stored_finding_about_an_ignored_expected_value_is_recognized() -> None:
    phrase = "the system ignored the expected value of a cas on a key that had no acknowledged write yet"
    sentences = [f"p1 replaced 1 -> 2 by cas: {phrase} (see the manual)", "p1 replaced 1 -> 2 by cas"]
    stored = [{"anomaly": "lost write", "sentence": sentence} for sentence in sentences]
    (check,) = parse_results(Path(), {"format": 1, "checks": [{"checker": "linearizable", "findings": stored}]}).checks
    assert [finding.ignores_expected_value for finding in check.findings] == [True, False]
