"""Tells the format of a file from its beginning, and from its name where that tells nothing."""

from __future__ import annotations

import re
from pathlib import Path

from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats.directories import jepsen_history_in
from rashomon.harness.history.formats.jepsen import KEYS_UNKNOWN, has_keys, is_log, is_results_file, map_events
from rashomon.harness.history.formats.porcupine import LOG_LINE, has_operations
from rashomon.harness.history.formats.table import is_table

JEPSEN_MAGIC = "JEPSEN\0"
"""The beginning of a `test.jepsen`."""
_SUFFIXES = {".jsonl": "jsonl", ".edn": "edn", ".ndjson": "jsonl", ".csv": "csv", ".tsv": "csv"}
_EDN = re.compile(r"""[\[({\s,]*(?:#[\w.:]+\s*)?\{\s*:|[\[(]\s*(?:[\])]|$)|#(?:_|\{|[A-Za-z:][\w.:/-]*\s*[\[({])""")
"""Maps with keywords, brackets around nothing, or a tag. (Titles and comments of other texts begin with `#` too.)"""
_JSON = re.compile(r"""\[?\s*\{\s*"(?:[^"\\]|\\.)*"\s*:[\s\d"\[{tfn-]""")


def recognize(path: Path, head: str, file: Path) -> str | None:
    """Return the format of the history `path`, whose text begins with `head`; None if it has none.

    `file` holds its contents. It is read further if the beginning doesn't tell whether its values have keys. Raises `BadInput`
    if nothing in it tells, and for Jepsen's binary files and results.
    """
    if head.startswith(JEPSEN_MAGIC):
        raise BadInput(f"{path}: this is Jepsen's binary file: check the history.edn beside it")
    lines = [line for line in head.splitlines() if line.strip() and not line.lstrip().startswith(";")]
    found = _by_text(lines) or _SUFFIXES.get(path.suffix.lower())
    if found is None and (not lines or lines[0].lstrip().startswith("{")):
        found = "jsonl"
    if found != "edn":
        return found
    if is_results_file(file):
        history = jepsen_history_in(path.parent) or "the history.edn of the same run"
        raise BadInput(f"{path}: this is Jepsen's verdict, not a history: check {history}")
    keyed = has_keys(map_events(file))
    if keyed is None:
        raise BadInput(f"{path}: {KEYS_UNKNOWN}")
    return "edn-keyed" if keyed else "edn"


def _by_text(lines: list[str]) -> str | None:
    """Return the format of a text that begins with these lines; None if they don't show it."""
    if not lines:
        return None
    if LOG_LINE.fullmatch(lines[0]):
        return "porcupine"
    text = "\n".join(lines).lstrip()
    if _EDN.match(text):
        return "edn"
    if _JSON.match(text):
        return "porcupine" if has_operations(text) else "jsonl"
    if is_log(lines):
        return "jepsen-log"
    return "csv" if is_table(text) else None
