"""Measures how long observing a trial's rows and restoring a checkpoint take, with 1,000 and with 100,000 untouched rows.

The trial changes the large table, also through a cascade. The two servers take turns, so that other load on the machine affects
both alike. Needs Docker and MariaDB. Fails if the large table takes more than twice as long.

    python bench/checkpoints.py [--rounds 200]
"""

from __future__ import annotations

import argparse
import statistics
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from rashomon.flows.checkpoints.rows import RowStore
from rashomon.flows.checkpoints.store import INITIAL
from tests.flows.end_to_end.test_database_journals import started
from tests.support.database_services import database_service

SCHEMA = """
CREATE TABLE users (id int PRIMARY KEY); INSERT INTO users VALUES (1), (2);
CREATE TABLE orders (id int PRIMARY KEY, buyer int, note text, FOREIGN KEY (buyer) REFERENCES users (id) ON DELETE CASCADE);
CREATE INDEX by_buyer ON orders (buyer); INSERT INTO orders VALUES (-1, 2, ''), (-2, 2, ''), (-3, 1, '');
"""
TRIAL = "DELETE FROM users WHERE id = 2; UPDATE orders SET note = 'paid' WHERE id = -3; INSERT INTO orders VALUES (0, 1, '');"


def milliseconds(dialect: str, rows: int, rounds: int) -> Iterator[float]:
    with tempfile.TemporaryDirectory() as directory, started(database_service(dialect, Path(directory))) as db:
        numbers = f"seq_1_to_{rows}" if db.is_mysql else f"generate_series(1, {rows}) seq"
        db.sql(f"{SCHEMA} INSERT INTO orders SELECT seq, 1, md5(concat(seq)) FROM {numbers};")
        db.journal.install()
        store = RowStore(dialect, db.journal)
        store.save(INITIAL)
        db.sql("INSERT INTO orders VALUES (-4, 1, '');")
        store.save(1)
        for number in range(rounds):
            db.sql(TRIAL)
            began = time.perf_counter()
            assert len(store.changes()) == 5
            store.restore(number % 2)
            yield (time.perf_counter() - began) * 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=200)
    rounds = parser.parse_args().rounds
    for dialect in ("postgresql", "mariadb"):
        pairs = zip(milliseconds(dialect, 1_000, rounds), milliseconds(dialect, 100_000, rounds), strict=True)
        small, large = map(statistics.median, zip(*pairs, strict=True))
        print(f"{dialect}: {small:.1f} ms with 1,000 rows, {large:.1f} ms with 100,000 rows, ratio {large / small:.2f}")
        if large > 2 * small:
            raise SystemExit("the time depends on the untouched rows")


if __name__ == "__main__":
    main()
