"""The guides to testing one's own system print what they show. They need a store, Redis or etcd."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from docs.tools.examples import Step, activated_environment, execute, steps_of
from tests.support import ROOT
from tests.support.external_systems import require_program
from tests.support.manual import DOCS
from tests.support.wired import require_disk_errors, require_networks

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


@pytest.fixture
def follow(tmp_path: Path, tmp_path_factory: pytest.TempPathFactory):
    """A function that runs the commands of guides in `tmp_path`, and compares their output with the pages."""
    require_networks()
    environment = {**activated_environment(), "TMPDIR": str(tmp_path_factory.mktemp("state"))}

    def follow(*names: str) -> None:
        steps: list[Step] = []
        for name in names:
            steps += steps_of((DOCS / "how-to" / name).read_text("utf-8"))
        problems = [result.problem for result in execute(steps, tmp_path, environment) if result.problem]
        assert steps and not problems, "\n\n".join(problems)

    return follow


def test_a_store_is_described_and_searched(follow, tmp_path: Path) -> None:
    shutil.copy(ROOT / "tests/support/stale_backup_store.py", tmp_path / "store.py")
    follow("describe-a-service.md", "search.md")


def test_the_clients_of_redis(follow) -> None:
    require_program("redis-server")
    follow("write-a-client.md")


def test_a_database_by_its_url(follow) -> None:
    follow("test-a-database.md")


def test_the_crash_recovery_of_redis_and_etcd(follow) -> None:
    require_disk_errors()
    require_program("redis-server")
    require_program("etcd")
    follow("test-crash-recovery.md")
