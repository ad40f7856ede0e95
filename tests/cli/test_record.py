"""`init --recording`, and what `up --record` does before it starts a project."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest
from click.testing import CliRunner

from rashomon.cli import record
from rashomon.cli.main import main
from rashomon.common.errors import EXIT_BAD_INPUT
from rashomon.faults.cluster import ClusterError
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.clusters.detached import commands
from rashomon.harness.clusters.records import ClusterRecord, current_directory
from rashomon.harness.runner.container import Needs
from rashomon.harness.runs.directories import save_system
from rashomon.harness.systems.by_name import make_system
from rashomon.search.real.resume import new_state
from tests.cli.test_init import directory, init  # noqa: F401
from tests.cli.test_init_compose import SHOP, write
from tests.support.ports import free_port
from tests.support.search_runs import subjects_of


def describe(services: str = SHOP, files: str = "ann.har") -> str:
    write(services)
    result = init("compose.yaml", *(f"--recording={file}" for file in files.split()))
    assert result.exit_code == 0, result.output
    return result.output


def described():
    return make_system(str(Path("store.yaml").resolve()))


@pytest.mark.slow
def test_init_writes_a_short_description_and_says_how_to_record():
    output = describe()
    expected = "compose: compose.yaml\nreplicas: [api]\nhttp:\n  port: 8080\n  recording: ann.har\n"
    assert Path("store.yaml").read_text().partition("\n")[2] == expected
    assert "next:\n  rashomon up store.yaml --record ann.har" in output and "Warning" not in output


def test_a_database_in_a_custom_image_is_recognized_by_its_settings():
    assert "Warning" not in describe("api: {build: .}\ndb: {image: acme-data, environment: [MYSQL_ROOT_PASSWORD=a]}")
    assert described().stores() == {"db": True}


@pytest.mark.slow
def test_existing_recordings_are_explored_next_and_the_runner_sees_them():
    files = [Path("ann.har").absolute(), Path("../bob.har").absolute()]
    for file in files:
        file.touch()
    assert "next:\n  rashomon explore store.yaml" in describe(files="ann.har ../bob.har")
    assert described().recording_files() == files
    assert files[1] in Needs([described()]).paths
    files[1].unlink()
    assert files[1] not in Needs([described()]).paths  # the runner would create a directory there


@pytest.mark.slow
@pytest.mark.parametrize(
    ("services", "warning"),
    [
        ("api: {build: ., environment: [DB=sqlite:///a]}", "seems to use SQLite"),
        ("api: {build: .}\ndb: {image: postgres}\nlog: {image: mongo}", "cannot restore or observe log (MongoDB)"),
    ],
)
def test_init_names_unsupported_stores(services, warning):
    assert warning in describe(services)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("command", "error"),
    [
        ("init --run true --recording a.har", "name its compose file"),
        ("init compose.yaml --replicas db --recording a.har", "db is a database"),
        ("up raft --record a.har", "with `compose` and `http`"),
        ("up raft --port 8000", "add --record"),
        ("up store.yaml --record ann.har", "ann.har already exists"),
        ("up store.yaml --record absent/a.har", "cannot create absent/a.har"),
        ("up store.yaml --record a.har --port {port}", "choose another --port"),
    ],
)
def test_bad_input_changes_no_recording(command, error, monkeypatch):
    monkeypatch.setenv("RASHOMON_RUNNER", "never")
    describe()
    Path("ann.har").write_text("earlier")
    with socket.create_server(("127.0.0.1", 0)) as other:
        result = CliRunner().invoke(main, command.format(port=other.getsockname()[1]))
    assert result.exit_code == EXIT_BAD_INPUT and error in result.output, result.output
    assert [path.read_text() for path in Path().glob("*.har")] == ["earlier"]


@pytest.mark.slow
def test_a_project_that_is_up_is_not_recorded(monkeypatch):
    describe()
    running = ClusterRecord("local-1", "local", None, facts={"folder": current_directory()})
    monkeypatch.setattr(commands, "_left_running", lambda kind: [running])
    with pytest.raises(ClusterError, match=r"already up.*rashomon down"):
        record.record(described(), 1, Path("ann.har"), None)


@pytest.mark.slow
@pytest.mark.parametrize("entry", ["'127.0.0.1:${UNSET_PORT:-%d}:8000'", "{target: 8000, published: %d}"])
def test_the_published_port_is_used_if_it_is_free(entry):
    port = free_port()
    describe(f"api: {{build: ., ports: [{entry % port}]}}")
    with record.open_listener(described(), None) as first, record.open_listener(described(), None) as second:
        assert first.getsockname() == ("127.0.0.1", port) != second.getsockname()


@pytest.mark.slow
def test_a_recording_identifies_a_search_but_is_not_copied():
    describe(files="$HERE/ann.har")
    Path("plan.yaml").write_text("systems: store.yaml\nworkloads: flows\n")
    fingerprints = []
    for content in ("first", "first", "second"):
        Path("ann.har").write_text(content)
        fingerprints.append(new_state(subjects_of(Path("plan.yaml")), 1).fingerprint)
    assert fingerprints[0] == fingerprints[1] != fingerprints[2]
    save_system(load_campaign(Path("plan.yaml"))[0], Path("copy"))
    assert {path.name for path in Path("copy").iterdir()} == {"store.yaml", "compose.yaml", "SHA256SUMS"}
