"""Reads and writes histories in Rashomon's format and in the formats of other tools.

| format | content |
|---|---|
| `jsonl` | Rashomon's format, with one event per line; see `rashomon.checking.history.events` |
| `edn` | Jepsen's operation maps, either in a vector or list, or one per line |
| `edn-keyed` | like `edn`, but every value is `[key value]`, as `jepsen.independent` writes them |
| `jepsen-log` | Jepsen's log or `history.txt`, with process, type, f and value separated by tabs |
| `porcupine` | Porcupine's key-value logs (get, put and append), or its JSON; a missing key holds `""` |
| `csv` | a table with named columns, and one event per row, or one operation per row with `call` and `return` |

`open_history` returns a `HistoryReader`, and `write_history` writes a file.
"""

from __future__ import annotations

from rashomon.checking.history.formats.intervals import events_of
from rashomon.checking.history.formats.reader import FORMATS, HistoryReader, open_history
from rashomon.checking.history.formats.writer import write_history

__all__ = ["FORMATS", "HistoryReader", "events_of", "open_history", "write_history"]
