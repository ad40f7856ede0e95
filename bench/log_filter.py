"""Measures the CPU time that hiding the secrets of a log takes, for ordinary logs and for logs that are costly to search.

    python bench/log_filter.py

Each log has 2 MB, and the best of five copies counts. The system's passwords include the common word `postgres`.
"""

from __future__ import annotations

import json
import random
import time
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

from rashomon.secrets.redact import copy_redacted, learn_secrets

MEGABYTES = 2
COPIES = 5

_random = random.Random(1)


def word() -> str:
    return _random.randbytes(6).hex()


LINE_BY_LOG: dict[str, Callable[[], str]] = {
    "Flask's access log": lambda: f'172.18.0.1 - - [10/Jan/2027 07:25:19] "PUT /kv/{word()} HTTP/1.1" 200 -',
    "JSON": lambda: json.dumps({"level": "info", "trace": word(), "key": word(), "message": "entry applied"}),
    "a password that is a common word": lambda: f"LOG: connection authorized: user=postgres auth=md5 id={word()}",
    "three secrets in each line": lambda: f"password={word()} api_key={word()} url=redis://:{word()}@n1",
    "only the beginnings of secret names": lambda: "pass" * 30 + f"{word()} a=b",
    "only colons": lambda: ":" * 100 + " @",
}


def write_log(path: Path, line: Callable[[], str]) -> None:
    with path.open("w", encoding="utf-8") as log:
        size = 0
        while size < MEGABYTES * 2**20:
            size += log.write(f"{line()}\n")


def seconds_of_copy(log: Path) -> float:
    began = time.process_time()
    copy_redacted(log, log.with_suffix(".copy"))
    return time.process_time() - began


def main() -> None:
    learn_secrets(["postgres", word()])
    with TemporaryDirectory() as directory:
        log = Path(directory, "replica.log")
        for name, line in LINE_BY_LOG.items():
            write_log(log, line)
            seconds = min(seconds_of_copy(log) for _ in range(COPIES))
            print(f"{name:40}{seconds / MEGABYTES:.3f} CPU-s/MB")


if __name__ == "__main__":
    main()
