"""A path that cannot be examined is not mistaken for a missing path, although `Path.exists` does so from Python 3.14."""

from __future__ import annotations

import errno
import os

import pytest

from rashomon.checking.history.formats.directories import find_history
from rashomon.common.errors import BadInput
from rashomon.common.files import exists_or_raise, reject_links
from rashomon.harness.clusters.hosts.docker import compose_project
from rashomon.search.saved_searches import read_searches


@pytest.fixture
def closed(tmp_path, monkeypatch):
    """A directory whose entries cannot be examined. Real permissions would not stop root."""
    directory = tmp_path / "closed"
    directory.mkdir()
    (directory / "data").touch()
    real_stat = os.stat

    def stat(path, **options):
        if str(path).startswith(f"{directory}/"):
            raise PermissionError(errno.EACCES, "Permission denied")
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    return directory


@pytest.mark.parametrize("name", ["missing", "file/below", "loop", "a\0b"])
def test_a_missing_path_is_no_error(tmp_path, name):
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    assert not exists_or_raise(tmp_path / name)


def test_the_data_of_a_service_is_left_for_the_engine_to_copy(closed):
    assert compose_project.exists(closed / "data")
    assert compose_project.is_users_path(closed / "data")


@pytest.mark.parametrize("name", [".", "data"])
def test_a_history_is_reported_as_unreadable(closed, name):
    with pytest.raises(BadInput, match="Permission denied"):
        find_history(closed / name)


def test_a_file_of_a_run_is_not_reported_as_a_link(closed):
    with pytest.raises(PermissionError):
        reject_links(closed)


def test_a_saved_search_is_reported_as_unreadable(closed):
    _, (problem,) = read_searches(closed.parent, "dat?", bytes)
    assert "Permission denied" in problem
