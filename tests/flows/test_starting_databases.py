"""No journal is installed in the temporary server that runs the init files of an image."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from rashomon.flows.checkpoints.project import NoTablesYet, ProjectCheckpoints
from rashomon.flows.database.client import SqlClient, SqlError
from rashomon.flows.database.mysql import MysqlJournal
from rashomon.flows.database.observers import DatabaseObservers
from rashomon.flows.database.postgresql import PostgresJournal


@pytest.mark.parametrize(("kind", "true", "false"), [(PostgresJournal, "t", "f"), (MysqlJournal, "1", "0")])
def test_recordings_and_flows_wait_until_the_server_listens_on_tcp(monkeypatch, kind, true, false):
    journal = kind(Mock())
    journal.install = Mock()
    databases = DatabaseObservers(Mock(), [])
    databases.journal_of = Mock(return_value=journal)
    checkpoints = ProjectCheckpoints(Mock(), databases)
    monkeypatch.setattr(SqlClient, "query_text", Mock(return_value=[true]))
    with pytest.raises(NoTablesYet, match="does not listen on TCP"):
        checkpoints._install("db")
    with pytest.raises(SqlError, match="does not listen on TCP"):
        databases.begin_trial(Mock(databases={"rows": Mock(database="db")}), "first")
    journal.install.assert_not_called()
    monkeypatch.setattr(SqlClient, "query_text", Mock(return_value=[false]))
    assert checkpoints._install("db") is journal
