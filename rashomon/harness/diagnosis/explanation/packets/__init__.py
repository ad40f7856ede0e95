"""Finds written values in the recorded traffic of replicas, without knowing their protocol.

- `segments.py` reassembles the packets, and says when each byte arrived.
- `search.py` finds a value in the segments, in any of several encodings.
- `visibility.py` learns from the run whether values can be seen, and whether not seeing one means anything.
- `excerpts.py` quotes a message without the passwords that it may contain.
- `carriers.py` turns the segments with one value into the `Traffic` that `MissingUpdate` explains.
- `recorded_run.py` combines these parts.

Design decisions:

**A written value is a tracer.** Each value is written once, so searching the recorded packets for it shows where a
write went, in any protocol. Seeing a value is evidence by itself. Not seeing it is evidence only after the run's own
writes without faults have shown that values are visible, because TLS, compression and snapshots hide them. The
recording contains passwords, so it stays in memory unless `--keep-data` is given, and is explained before the run ends.
An explanation never changes a verdict.
"""
