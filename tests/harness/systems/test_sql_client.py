"""The `sql` section: its client's outcomes, the promises of products, and the runs that a search plans for it."""

from __future__ import annotations

import json

import pytest

from rashomon.harness.errors import BadInput
from rashomon.harness.history.sql_levels import level_of_key
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.workloads import make_workload
from rashomon.systems.sql_products import promises_of
from rashomon.systems.sql_session import Rejected, RolledBack, SqlSession, StatementResult
from tests.harness.explore.test_real_search import has_strace, search_of  # noqa: F401
from tests.support.sql_histories import LEVELS

URL = "postgresql://ann@localhost/shop"


class ScriptedSession(SqlSession):
    default_port, rollback_codes, read_only_query = 5432, ("40001",), "is read-only"

    def __init__(self, code_by_word=None, is_standby=False):
        self.sent, self._code_by_word, self._is_standby = [], code_by_word or {}, is_standby
        self.options = {"url": URL, "port": None, "secrets": {}, "sessions": [], "primary": "", "has_standbys": True}
        self.options |= {
            "isolation": "serializable",
            "pause_ms": 0,
            "tables": 1,
            "lookup": "primary",
            "upsert": "native",
        }
        self.connect("n1", 1)

    def open(self, url, timeout): ...

    def close(self): ...

    def begin(self, level, is_read_only):
        self.sent.append(level)

    def execute(self, statement):
        if statement == self.read_only_query:
            return StatementResult(1, [[int(self._is_standby)]])
        self.sent.append(word := statement.split()[0])
        if word in self._code_by_word:
            raise Rejected(self._code_by_word[word], "no")
        return StatementResult(1, [])


@pytest.mark.parametrize(
    ("code_by_word", "error"),
    [({"INSERT": "40003"}, RolledBack), ({"COMMIT": "40001"}, RolledBack), ({"COMMIT": "40003"}, Rejected)],
)
def test_an_error_at_commit_is_definite_only_if_its_code_says_so(code_by_word, error):
    session = ScriptedSession(code_by_word)
    with pytest.raises(error):
        session.transaction([["append", "x", 1]])
    assert (session.sent[-1] == "ROLLBACK") == (error is RolledBack)


@pytest.mark.parametrize(
    ("key", "is_standby", "level"),
    [("x", False, "serializable"), ("x@rc", True, "read committed"), ("x@s", True, "repeatable read")],
)
def test_the_level_follows_from_the_key_and_the_role(key, is_standby, level):
    session = ScriptedSession(is_standby=is_standby)
    assert session.transaction([["r", key, None]]) == [["r", key, None]]
    assert session.sent == [level, "SELECT", "COMMIT"]


INNODB = {"version()": "10.11.19-MariaDB", "@@innodb_page_size": "16384", "@@default_storage_engine": "InnoDB"}


@pytest.mark.parametrize(
    ("scheme", "values", "has_several_writers", "promises"),
    [
        ("postgresql", {"version()": "PostgreSQL 15"}, False, ("snapshot-isolation", "serializable")),
        ("postgresql", {"version()": "CockroachDB CCL v24"}, True, ("snapshot-isolation", "serializable")),
        ("postgresql", {"version()": "Other 1.0"}, False, ("read-uncommitted", "read-uncommitted")),
        ("mysql", INNODB, False, ("read-committed", "serializable")),
        ("mysql", INNODB | {"@@innodb_snapshot_isolation": "1"}, True, ("snapshot-isolation", "read-committed")),
    ],
)
def test_promises(scheme, values, has_several_writers, promises):
    _, levels = promises_of(scheme, lambda expression: values.get(expression, ""), has_several_writers)
    assert (levels["repeatable read"], levels["serializable"]) == promises


def describe(directory, sql=None, **keys):
    keys = {"run": "exec serve", "leader_role": "primary", "levels": LEVELS, "sql": {"url": URL, **(sql or {})}, **keys}
    (directory / "store.yaml").write_text(json.dumps(keys))
    return directory / "store.yaml"


def test_a_password_in_the_url_is_rejected_without_being_quoted(tmp_path):
    with pytest.raises(BadInput, match="password_variable") as error:
        load_external_system(str(describe(tmp_path, {"url": "postgresql://ann:hunter2@localhost/shop"})))
    assert "hunter2" not in str(error.value)


@pytest.mark.slow
def test_a_search_opens_with_all_levels_under_mild_latency(tmp_path):
    search = search_of(describe(tmp_path))
    case = search.case_of(search.next_trial())
    assert [stream.choices[0].fault for stream in case.nemesis.streams][:2] == ["latency", "latency"]
    assert (case.workload.name, case.clients.mode, case.skip_idle_time) == ("list-append", "leader", False)
    workload = make_workload(case)
    operations = [workload.bind(workload.plan(0, number), {"number": 900}) for number in range(50)]
    keys = sorted({key for operation in operations for _, key, _ in operation["value"]})
    operations += [final.operation for final in workload.final_operations(keys, ["n1"])]
    levels = {frozenset(level_of_key(key) for _, key, _ in operation["value"]) for operation in operations}
    assert levels == {frozenset([level]) for level in LEVELS}


@pytest.mark.slow
def test_one_level_and_reads_on_the_primary_alone(tmp_path):
    search = search_of(describe(tmp_path, {"standby_reads": False}, options={"isolation": "READ COMMITTED"}))
    case = search.case_of(search.next_trial())
    assert (case.workload.options["sql_levels"], case.workload.options["read_replicas"]) == (["read committed"], False)
    assert case.checks.options["isolation"]["sql"]["standbys"] == "unread"
