"""Data that checkpoints can neither restore nor observe keeps a recording from being `valid`."""

from __future__ import annotations

from unittest.mock import MagicMock, Mock

import pytest

from rashomon.faults.cluster import ClusterError, Link
from rashomon.flows.checkpoints import containers
from rashomon.flows.checkpoints.rows import RowStore
from rashomon.flows.database.journal import ObservedTable, RowChange
from rashomon.flows.database.postgresql import PostgresJournal
from rashomon.flows.recordings.replay import RecordingReplay
from rashomon.flows.recordings.search import CoverageLedger
from rashomon.flows.recordings.stages import StageFinder
from rashomon.harness.clusters.executables.statements import Statement
from rashomon.harness.systems.http.flows import RecordingSettings
from tests.support.har_entries import entry, recording_of, reply


class LibraryJournal(PostgresJournal):
    """A journal without a server, in which every request inserts a loan."""

    def __init__(self):
        super().__init__(Mock())
        self.problem_by_new_table = {"loans": None}
        self.install()

    def install(self):
        while self.problem_by_new_table:
            self._record_attempt(*self.problem_by_new_table.popitem())

    def read(self):
        return [RowChange("", ObservedTable("loans", ("id",)), None, {"id": 1})]


def problems_of(directory, journal, messages=(), skip=()):
    """Replay two requests twice, and return the problems. Each request sends the `messages`."""
    recording = recording_of(directory, entry("POST /loans"), entry("GET /shelf"))
    sender = MagicMock(**{"cluster.ready_seconds": 1})
    traffic = Mock(**{"foreground.return_value": messages, "services.service_of.return_value": None})
    replay = RecordingReplay(recording, RecordingSettings(files="a.har"), sender, traffic, Mock())
    replay.checkpoints._rows = [RowStore("db", journal)]
    replay.late_work = Mock(**{"seconds_of.return_value": 0})
    replay._send_when_ready = Mock(return_value=reply())
    replay.run(Mock())
    replay.repeat()
    return list(CoverageLedger(StageFinder(replay), skip).problems_of_replay())


@pytest.mark.parametrize("table", ["fines", "loans"], ids=["table", "partition"])
def test_a_request_that_creates_a_table_is_a_problem_unless_it_is_skipped(tmp_path, table):
    journal = LibraryJournal()
    assert problems_of(tmp_path, journal) == []
    journal.problem_by_new_table[table] = None
    (problem,) = problems_of(tmp_path, journal)
    assert problem.startswith(f"{table} in db appeared or got a partition during POST /loans")
    journal.problem_by_new_table[table] = None
    assert problems_of(tmp_path, journal, skip=["POST /loans"]) == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "table", "writes", "is_problem"),
    [
        ("db", "Fines", True, True),
        ("db", "", True, True),
        ("db", "a_view", True, True),
        ("db", "fines", False, False),
        ("db", "loans", True, False),
        ("cache", "", True, False),
    ],
)
def test_a_write_to_an_unobserved_table_is_a_problem_despite_other_changes(
    tmp_path, service, table, writes, is_problem
):
    journal = LibraryJournal()
    journal.problem_by_new_table["billing.fines"] = "the engine is Aria, not InnoDB"
    message = Mock(link=Link("n1", service), statement=Statement(tables=(table,), writes=writes))
    problems = problems_of(tmp_path, journal, [message], skip=["GET *"])
    expected = ["POST /loans may write to billing.fines in db"] if is_problem else []
    assert [problem.partition(",")[0] for problem in problems] == expected


def test_a_container_whose_files_cannot_be_listed_may_have_a_database(monkeypatch):
    monkeypatch.setattr(containers, "Engine", MagicMock())
    stores = containers.ContainerStores(Mock(instances={"n1": Mock(key="api")}))
    stores._applications = ["n1"]
    stores._engine.written_paths.side_effect = [ClusterError("timed out"), []]
    stores.find_sqlite()
    assert stores.unrestored == {"a possible SQLite database in api": "timed out"}
    stores.find_sqlite()
    assert stores.unrestored == {}
