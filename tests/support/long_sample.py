"""Chooses the part of the long tier that CI runs for a commit.

The cases of each test file are dealt out to `SHARES` shares. The hash of the commit chooses a share, unless `--share` names it.
The choice for a file does not depend on other files, so it is the same however many of them are collected.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Iterable

import pytest

SHARES = 36


def share_of(commit: str) -> int:
    """Return the share for a full or abbreviated commit hash, counting from 0."""
    try:
        return int(commit[:7], 16) % SHARES
    except ValueError:
        raise pytest.UsageError(f"--sample needs a commit hash, not {commit!r}: try `git rev-parse HEAD`") from None


def share_number(config: pytest.Config) -> int | None:
    """Return the share that the options select, counting from 1. Return None if they select the whole tier."""
    return config.option.share if config.option.sample is None else share_of(config.option.sample) + 1


def choose(items: Iterable[pytest.Item], share: int) -> set[pytest.Item]:
    """Return the tests of a share, including those that the marker `every_commit` adds to each share."""
    chosen: set[pytest.Item] = set()
    pools: defaultdict[tuple[str, str], list[pytest.Item]] = defaultdict(list)
    for item in sorted(items, key=lambda item: item.name):
        marker = item.get_closest_marker("every_commit")
        if marker and marker.kwargs.get("all_cases"):
            chosen.add(item)
        else:
            file, function = item.nodeid.partition("::")[0], item.name.partition("[")[0]
            pools[file, function if marker else ""].append(item)
    for (file, function), pool in pools.items():
        units = _units(pool)
        step = min(SHARES, len(units)) if function else SHARES
        # Without the offset, all small files would be in the first shares.
        for unit in units[(share + zlib.crc32(file.encode())) % step :: step]:
            chosen.update(unit)
    return chosen


def _units(items: Iterable[pytest.Item]) -> list[list[pytest.Item]]:
    """Group the tests of a file that share an expensive fixture. Each other test is a unit of its own."""
    by_name: defaultdict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        # Container tests are in one xdist group only so that they run one after the other.
        is_grouped = item.get_closest_marker("xdist_group") and not item.get_closest_marker("docker")
        by_name["" if is_grouped or item.get_closest_marker("one_setup") else item.name].append(item)
    return list(by_name.values())
