"""`Engine` works where Podman's API behaves differently from Docker's."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
from docker.errors import APIError

from rashomon.faults.cluster import ClusterError
from rashomon.harness.clusters.hosts.docker.engine import Engine


def engine_with(**api):
    engine = Engine.__new__(Engine)
    engine._client = SimpleNamespace(api=SimpleNamespace(**api))
    return engine


@pytest.mark.slow
@pytest.mark.parametrize("code_while_running", [None, 0], ids=["docker", "podman"])
@pytest.mark.parametrize("code", [0, 1])
def test_a_command_succeeds_only_after_it_has_ended(code_while_running, code):
    states = iter([{"Running": True, "ExitCode": code_while_running}, {"Running": False, "ExitCode": code}])
    engine = engine_with(
        exec_create=lambda *_: {"Id": "1"}, exec_start=lambda *_, **__: None, exec_inspect=lambda _: next(states)
    )
    assert engine.succeeds(SimpleNamespace(id="db"), ["check"], 60) == (code == 0)


def podman_with(dependencies):
    """`dependencies` maps each container to the container whose namespaces it shares."""

    def remove_container(name, **_):
        if name in dependencies.copy().values():
            raise APIError(f"{name} has dependent containers")
        del dependencies[name]

    return engine_with(
        containers=lambda **_: [{"Id": name} for name in dependencies],
        remove_container=remove_container,
        networks=lambda **_: [],
        volumes=lambda **_: {"Volumes": None},
    )


@pytest.mark.slow
def test_a_container_is_removed_after_those_that_depend_on_it():
    containers = {"db-network": None, "db": "db-network", "sidecar": "db"}
    assert podman_with(containers).remove_project("test") == 3
    assert not containers


def test_a_container_that_cannot_be_removed_is_reported():
    with pytest.raises(ClusterError, match="stuck has dependent containers"):
        podman_with({"stuck": "stuck", "other": None}).remove_project("test")
