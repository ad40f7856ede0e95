"""Descriptions of systems that are incomplete or contradict themselves are rejected before anything starts."""

from __future__ import annotations

from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.common.errors import BadInput
from rashomon.harness.systems.by_name import make_system
from rashomon.harness.systems.http.description import HttpDescription

HTTP = "http: {port: 8000, operations: {read: {request: 'GET /{key}', result: ''}}}"


def error_of(directory: Path, *lines: str) -> str:
    path = directory / "store.yaml"
    path.write_text("\n".join(lines))
    with pytest.raises(BadInput) as caught:
        make_system(str(path))
    return str(caught.value).replace(f"{directory}/", "")


def test_a_list_instead_of_a_mapping(tmp_path: Path) -> None:
    assert error_of(tmp_path, "- run: store") == snapshot(
        "store.yaml:1: this file is not a system description: expected a mapping with keys such as `run` and `client`"
    )


def test_no_client_or_two(tmp_path: Path) -> None:
    without = error_of(tmp_path, "run: store")
    assert without == snapshot(
        "store.yaml:1: a system needs exactly one of `client` (a class, as `file.py:Class`), `http` (HTTP requests), `command` (a client program) and `sql` (a database URL)"
    )
    assert error_of(tmp_path, "run: store", "client: client.py:Client", HTTP) == without


def test_compose_without_replicas(tmp_path: Path) -> None:
    assert error_of(tmp_path, "compose: compose.yaml", HTTP) == snapshot(
        "store.yaml:1: `compose` and `replicas` (the services that are replicas) must be used together"
    )


def test_compose_with_a_user(tmp_path: Path) -> None:
    assert error_of(tmp_path, "compose: compose.yaml", "replicas: [a]", "user: nobody", HTTP) == snapshot(
        "store.yaml:1: `prepare` and `user` cannot be used with `compose`: configure this in the compose file"
    )


@pytest.mark.slow
def test_a_compose_file_that_does_not_exist(tmp_path: Path) -> None:
    assert error_of(tmp_path, "compose: compose.yaml", "replicas: [a]", HTTP) == snapshot(
        "store.yaml:1: there is no compose file compose.yaml"
    )


def test_a_status_as_both_number_and_text(tmp_path: Path) -> None:
    http = HTTP.replace("result: ''", "result: '', results: {404: null, '404': 0}")
    assert error_of(tmp_path, "run: store", http) == snapshot(
        "store.yaml:2: a status code is listed twice: remove the duplicate"
    )


def test_a_client_with_a_syntax_error(tmp_path: Path) -> None:
    (tmp_path / "client.py").write_text("class Client:\n    x = = 1\n")
    assert error_of(tmp_path, "run: store", "client: client.py:Client") == snapshot(
        "client.py:2: not valid Python: invalid syntax"
    )


def test_the_create_of_a_custom_workload_needs_no_value() -> None:
    HttpDescription.model_validate({"port": 80, "operations": {"create": {"request": "PUT /locks/{key}"}}}).check(())
    with pytest.raises(ValueError, match=r"has no \{value\}"):
        HttpDescription.model_validate(
            {
                "port": 80,
                "operations": {"create": {"request": "POST /orders"}, "list": {"request": "GET /orders", "result": ""}},
            }
        ).check(())


def test_an_operation_of_no_built_in_workload_needs_no_key() -> None:
    HttpDescription.model_validate({"port": 80, "operations": {"login": {"request": "POST /login"}}}).check(())
