"""Functions for testing worker processes. They are in a separate module that has almost no imports."""

from __future__ import annotations

import os
import time


def own_pid() -> int:
    return os.getpid()


def double(number: int) -> int:
    return 2 * number


def sevens_die(number: int) -> int:
    if number % 10 == 7:
        os._exit(9)
    return 2 * number


def sevens_never_end(number: int) -> int:
    while number % 10 == 7:
        time.sleep(0.05)
    return 2 * number


def timeout_error(number: int) -> int:
    raise TimeoutError("of the function itself")
