"""Fixtures for the tests of power loss."""

import pytest

from rashomon.harness.clusters.call_connection import temporary_call_server
from tests.support.traced_replica import Replica
from tests.support.wired import require_disk_errors


@pytest.fixture(scope="module")
def call_server():
    require_disk_errors()
    with temporary_call_server(disks=True, undo=True) as server:
        yield server


@pytest.fixture
def replica(call_server, tmp_path):
    return Replica(call_server, tmp_path, "mkdir d; ln -s d alias; ln -s . ../parent")
