"""Writes the hint for a read of a value that may be the store's default, and replaces it for programs."""

from __future__ import annotations

import re
import shlex
from dataclasses import replace

from rashomon.checking.checkers.result import CheckResult

_OPENING = "If new keys start with this value, "
_FOR_CLIENTS = "In a run, make the client return null for new keys instead."
_FOR_PROGRAMS = "that is the bug: a key that was never written must read as `null`, or get error 20 in `lin-kv`."
_HINT = re.compile(rf"^{re.escape(_OPENING)}.*(\n{re.escape(_FOR_CLIENTS)})?", re.MULTILINE)


def initial_value_hint(value: str, mentions_runs: bool = False) -> str:
    """Return the lines that suggest `value`, which is JSON, as the initial value."""
    hint = f"{_OPENING}use `rashomon check --initial {shlex.quote(value)}`."
    return f"{hint}\n{_FOR_CLIENTS}" if mentions_runs else hint


def with_hints_for_programs(result: CheckResult) -> CheckResult:
    """Replace the hint in each finding, because Maelstrom's protocol leaves no choice of the initial value."""
    findings = [
        replace(finding, sentence=_HINT.sub(_OPENING + _FOR_PROGRAMS, finding.sentence)) for finding in result.findings
    ]
    return replace(result, findings=findings)
