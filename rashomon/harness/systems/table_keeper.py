"""Creates Rashomon's table in a user's database, and drops it again however the harness ends.

A separate process, the keeper, does both. It drops the table when the harness asks it to, or when its standard input
is closed because the harness was killed. It runs in its own session, so Ctrl-C does not reach it. The login is sent
over its standard input, and appears in neither its command line nor its environment.

If a publication of PostgreSQL would include the table, the table is `UNLOGGED`, because subscribers stop at a table that they
lack. Its rows then do not survive a crash of the server, so a violation in such a run is `unknown`.
"""

from __future__ import annotations

import json
import signal
import subprocess
import sys
import time
from contextlib import suppress
from typing import Any

from rashomon.harness.systems.database_driver import DatabaseDriver, DatabaseFailure, Login, load_driver

_EXIT_SECONDS = 45.0
"""How long the harness waits for the keeper to drop the table. The keeper's own time limits are shorter."""
_RETRY_SECONDS = 8.0
"""How long to keep trying to drop the table while the server is unreachable or has no free connection."""


class TableKeeper:
    """The harness's handle on a keeper process. Call `drop` in any case, even if `create` has failed."""

    def __init__(self, python_path: str) -> None:
        program = f"import sys; sys.path[:] = {python_path!r}.split(':'); import {__name__} as keeper; keeper.main()"
        self._process = subprocess.Popen(
            [sys.executable, "-P", "-c", program],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def create(self, scheme: str, login: Login, table: str, warning: str) -> None:
        """Create the table, or raise `DatabaseFailure`. The keeper prints `warning` if it later cannot drop the table."""
        assert self._process.stdin is not None and self._process.stdout is not None
        print(json.dumps([scheme, login, table, warning]), file=self._process.stdin, flush=True)
        if failure := json.loads(self._process.stdout.readline() or '["the process that creates it has ended", false]'):
            raise DatabaseFailure(*failure)

    def drop(self) -> str | None:
        """Drop the table, and wait for the keeper to exit. Return why the table may remain, or None."""
        try:
            output, _ = self._process.communicate("drop\n", timeout=_EXIT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()
            return f"the database did not respond within {_EXIT_SECONDS:g} s"
        if self._process.returncode:
            return f"the process that drops it ended with code {self._process.returncode}"
        reason: str | None = json.loads(output.splitlines()[-1]) if output else None
        return reason


def main() -> None:
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):  # a supervisor may signal all processes at once
        signal.signal(number, signal.SIG_IGN)
    if not (request := sys.stdin.readline()).startswith("["):
        return  # the harness was interrupted before it asked for the table
    scheme, login, table, warning = json.loads(request)
    driver = load_driver(scheme)
    try:
        driver.create_table(login, table)
    except DatabaseFailure as failure:
        _respond([str(failure), failure.is_rejection])
        if failure.is_rejection:
            _respond(None)
            return
    else:
        _respond(None)
    is_awaited = bool(sys.stdin.readline())
    reason = _drop(driver, login, table)
    if not (is_awaited and _respond(reason)) and reason:
        print(f"rashomon: {warning}: {reason}", file=sys.stderr)


def _respond(value: Any) -> bool:
    """Send a line to the harness, and return whether the harness is still there."""
    with suppress(OSError), open(sys.stdout.fileno(), "wb", buffering=0, closefd=False) as output:
        output.write(json.dumps(value).encode() + b"\n")
        return True
    return False


def _drop(driver: DatabaseDriver, login: Login, table: str) -> str | None:
    deadline = time.monotonic() + _RETRY_SECONDS
    while True:
        try:
            driver.drop_table(login, table)
            return None
        except DatabaseFailure as failure:
            if failure.is_rejection or time.monotonic() > deadline:
                return str(failure)
        time.sleep(0.5)
