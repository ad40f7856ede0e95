"""The seeded bugs. README.md describes them."""

from enum import Enum


class Bug(Enum):
    ZERO_RECORD = "zero-record"
    SHORT_HEADER = "short-header"
    TAIL_KEPT = "tail-kept"
    PREFIX_CHECKSUM = "prefix-checksum"
    STALE_MARKER = "stale-marker"
    EARLY_SNAPSHOT = "early-snapshot"
    TEXT_ORDER = "text-order"
    BATCH_OVERFLOW = "batch-overflow"


Bugs = frozenset[Bug]


def bug_list(text: str) -> Bugs:
    """Parse comma-separated names."""
    names = [name.strip() for name in text.split(",")]
    return frozenset(Bug(name) for name in names if name)
