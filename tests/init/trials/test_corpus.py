"""The first guesses for the texts in `corpus.txt` are right, and their labelled lines stand for the same requests."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.checking.history.response_patterns import as_text
from rashomon.init.trials.candidates import GuessedLines
from rashomon.init.trials.commands import find_commands
from rashomon.init.trials.curl import find_examples
from rashomon.init.trials.labelled_file import best_guesses, format_file
from rashomon.init.trials.labels import has_labels, read_labelled
from rashomon.init.trials.lines import LabelledLines

pytestmark = pytest.mark.slow

ENTRIES = Path(__file__).with_name("corpus.txt").read_text().strip().split("\n\n")[1:]


def describe(operation):
    headers = [name for name, text in operation.get("headers", {}).items() if "{" in text]
    parts = [operation[name] for name in ("request", "body", "form") if name in operation]
    return " ".join(map(as_text, [*parts, *headers]))


@pytest.mark.parametrize("entry", ENTRIES, ids=range(len(ENTRIES)))
def test_the_first_guesses_are_right(entry):
    text, *expected = entry.split("\n= ")
    program = "" if "curl" in text else "kv"
    found = find_commands(text, program, bool) if program else find_examples(text, Path(), bool)
    guesses = best_guesses(GuessedLines([*found.usable, *found.deletions]))
    described = [f"{label} {describe(request.operation)}" for label, request in guesses]
    assert [line for line in expected if line not in described] == [], described

    file = format_file(guesses, found.credentials, {})
    assert has_labels(file)
    lines = LabelledLines(read_labelled(file, Path("examples.txt"), program, bool).usable)
    for label, guess in guesses:
        (request,) = lines.candidates(label)
        assert request.operation == guess.operation
        assert request.needs_strings == guess.needs_strings
