"""Detects the format of a history file from its first lines, or from its extension if they are inconclusive."""

from __future__ import annotations

import re
from pathlib import Path

from rashomon.harness.errors import BadInput
from rashomon.harness.history.formats.directories import jepsen_history_in
from rashomon.harness.history.formats.jepsen import KEYS_UNKNOWN, has_keys, is_log, is_results_file, map_events
from rashomon.harness.history.formats.porcupine import LOG_LINE, is_porcupine_json
from rashomon.harness.history.formats.table import is_table

JEPSEN_MAGIC = "JEPSEN\0"
"""The first characters of Jepsen's binary `test.jepsen` file."""
_SUFFIXES = {".jsonl": "jsonl", ".edn": "edn", ".ndjson": "jsonl", ".csv": "csv", ".tsv": "csv"}
_EDN = re.compile(r"""[\[({\s,]*(?:#[\w.:]+\s*)?\{\s*:|[\[(]\s*(?:[\])]|$)|#(?:_|\{|[A-Za-z:][\w.:/-]*\s*[\[({])""")
"""Matches the start of EDN: a map with keywords, empty brackets, or a tag. A `#` alone may just start a title or comment."""
_JSON = re.compile(r"""\[?\s*\{\s*"(?:[^"\\]|\\.)*"\s*:[\s\d"\[{tfn-]""")


def recognize(path: Path, head: str, file: Path) -> str | None:
    """Return the format of the history at `path`, whose text begins with `head`, or None if the format is not
    recognized.

    `file` holds the history's contents. It is read further if `head` does not show whether EDN values have keys. Raises
    `BadInput` if that remains unclear, or if the file is Jepsen's binary file or its results file.
    """
    if head.startswith(JEPSEN_MAGIC):
        raise BadInput(f"{path}: this is Jepsen's binary file: check the history.edn next to it")
    lines = [line for line in head.splitlines() if line.strip() and not line.lstrip().startswith(";")]
    detected = _format_from_lines(lines) or _SUFFIXES.get(path.suffix.lower())
    if detected is None and (not lines or lines[0].lstrip().startswith("{")):
        detected = "jsonl"
    if detected != "edn":
        return detected
    if is_results_file(file):
        history = jepsen_history_in(path.parent) or "the history.edn of the same run"
        raise BadInput(f"{path}: this is Jepsen's verdict, not a history: check {history}")
    keyed = has_keys(map_events(file))
    if keyed is None:
        raise BadInput(f"{path}: {KEYS_UNKNOWN}")
    return "edn-keyed" if keyed else "edn"


def _format_from_lines(lines: list[str]) -> str | None:
    """Return the format that the first lines of a file indicate, or None if they are inconclusive."""
    if not lines:
        return None
    if LOG_LINE.fullmatch(lines[0]):
        return "porcupine"
    text = "\n".join(lines).lstrip()
    if _EDN.match(text):
        return "edn"
    if _JSON.match(text):
        return "porcupine" if is_porcupine_json(text) else "jsonl"
    if is_log(lines):
        return "jepsen-log"
    return "csv" if is_table(text) else None
