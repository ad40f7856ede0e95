"""`rashomon up` explains why the installed Compose cannot build a service."""

from __future__ import annotations

import pytest

from tests.support.database_services import shop_image
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

FILE = "services: {api: {build: api, deploy: {replicas: 2}}}"
DESCRIPTION = """
compose: compose.yml
replicas: [api]
http: {port: 8000, operations: {read: {request: "GET /{key}", result: ""}, write: {request: "PUT /{key}/{value}"}}}
"""


@pytest.mark.parametrize(
    ("dockerfile", "passages"),
    [
        pytest.param("FROM 127.0.0.1:1/missing", ["FROM 127.0.0.1:1/missing", "connection refused"], id="base image"),
        pytest.param(
            "FROM {base}\nRUN echo $((6 * 7)) tests failed >&2; exit 3",
            ["exited with code 3", "42 tests failed"],
            id="run",
            marks=pytest.mark.long,
        ),
        pytest.param(
            "FROM {base}\nCOPY absent.txt /", ["COPY absent.txt /", "not found"], id="copy", marks=pytest.mark.long
        ),
        pytest.param("FROM {base}\nRUNN true", ["line 2", "RUNN"], id="syntax", marks=pytest.mark.long),
    ],
)
def test_a_failed_build_names_the_service_and_the_cause(tmp_path, dockerfile, passages):
    require_networks()
    (tmp_path / "api").mkdir()
    (tmp_path / "api/Dockerfile").write_text(dockerfile.format(base=shop_image("PYTHON_IMAGE", "python:3.15-slim")))
    (tmp_path / "compose.yml").write_text(FILE)
    (tmp_path / "app.yaml").write_text(DESCRIPTION)
    trial = Trial(tmp_path)

    code, output = trial.run("up", str(tmp_path / "app.yaml"))

    message = " ".join(output.split())
    assert code == 4, output
    for passage in ("cannot build the service api: ", *passages, "api/Dockerfile"):
        assert passage in message
    trial.assert_nothing_left({})
