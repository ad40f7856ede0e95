"""Systems under test: how a replica is started, when it is ready, which replica leads, and how clients talk to it.

Design decisions:

**`System` has only what generic code needs from every system.** Facts are in the records of `traits.py`, and abilities that
few systems have are protocols, most of them in `abilities.py`. Subclasses inherit the records. A described system is an
instance that derives them from its description (`external.py`).

**A database's password is removed as soon as its URL is read.** Specs, reports and directory names see only the URL
without the password (`database_url.py`), so none of them needs redaction. A separate process creates and drops the
table (`systems/table_keeper.py`), so the table is removed even if the harness is killed.
"""
