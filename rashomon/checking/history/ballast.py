"""How a history records ballast: large values that make a store rotate and compact its files.

Ballast is written and read by ordinary operations, so the ordinary checkers verify it. The history has only a short label in
place of each value. The value begins with its label, and the rest is generated from the label.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from os.path import commonprefix
from typing import Any, Literal

from rashomon.checking.history.events import NEMESIS, Event, harness_event

VALUE_LENGTH = 64 * 1024
VALUES_PER_MIB = 2**20 // VALUE_LENGTH
_KEY = re.compile(r"k\d+\.b\d+")
_LABEL = re.compile(r"\d+ballast")
_LETTER_BY_BYTE = b"ghijklmnopqrstuvGHIJKLMNOPQRSTUV" * 8  # digits could pass for the workload's values
_MAX_QUOTED = 24
_FIELD = "ballast"

BallastEnd = Literal["complete", "no space", "slow", "refused", "vanished", "stopped"]


def ballast_key(client: int, number: int) -> str:
    return f"k{client}.b{number}"


def is_ballast_key(key: object) -> bool:
    return isinstance(key, str) and _KEY.fullmatch(key) is not None


def ballast_label(number: int) -> str:
    return f"{number}ballast"


def value_of_label(label: str) -> str:
    """Return the value to send. It is pseudorandom, because a store may compress its files."""
    filler = hashlib.shake_128(label.encode()).digest(VALUE_LENGTH)
    return (label + filler.translate(_LETTER_BY_BYTE).decode())[:VALUE_LENGTH]


def label_of_result(result: Any) -> Any:
    """Return what the history records for a read of ballast. Only an intact value gets its plain label."""
    if not isinstance(result, str):
        return result
    label = _LABEL.match(result[:_MAX_QUOTED])
    if label is None:
        return result if len(result) <= _MAX_QUOTED else f"{result[:_MAX_QUOTED]}... ({len(result)} characters)"
    intact = value_of_label(label[0])
    if result == intact:
        return label[0]
    offset = len(commonprefix([result, intact]))  # noqa: RUF071 (these are no paths)
    return f"{label[0]}, {'cut off' if offset == len(result) else 'damaged'} at character {offset}"


@dataclass(frozen=True)
class BallastRecord:
    """How much ballast a store has acknowledged, and why no more was written."""

    mib: int
    end: BallastEnd
    error: str = ""

    @classmethod
    def in_history(cls, history: Iterable[Event]) -> BallastRecord | None:
        return next((cls(**event[_FIELD]) for event in history if _FIELD in event), None)

    def __str__(self) -> str:
        written = f"{self.mib} MiB of filler data were written"
        return {
            "complete": written,
            "no space": f"only {written}, because too little disk space or memory is free",
            "slow": f"only {written}, because the writes were too slow",
            "refused": f"the store took no more data after {self.mib} MiB of filler data ({self.error})",
            "vanished": f"{written}, and some of it vanished before any fault",
            "stopped": f"{written} until the run ended",
        }[self.end]

    def as_event(self) -> Event:
        return harness_event("note", str(self)) | {_FIELD: asdict(self)}


def vanished_keys(history: Iterable[Event]) -> list[str]:
    """Return the acknowledged keys of ballast that were missing when they were last read before the first fault."""
    is_missing_by_key: dict[str, bool] = {}
    for event in history:
        if event.get("process") == NEMESIS:
            break
        if event.get("type") != "ok" or not is_ballast_key(key := event.get("key", "")):
            continue
        if event["f"] == "write":
            is_missing_by_key[key] = False
        elif key in is_missing_by_key:
            is_missing_by_key[key] = event.get("result") is None
    return [key for key, is_missing in is_missing_by_key.items() if is_missing]
