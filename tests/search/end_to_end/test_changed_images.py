"""A resumed search of a Compose project notices a new image and changed code."""

from __future__ import annotations

import subprocess
import tarfile
import uuid
from pathlib import Path

import pytest

from rashomon.search.real.programs import digest_programs
from tests.support.search_runs import subjects_of

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False)]

DESCRIPTION = """\
compose: compose.yaml
replicas: [store]
http:
  port: 8000
  operations:
    read: {request: "GET /{key}", result: ""}
    write: {request: "PUT /{key}", body: "{value}"}
"""


@pytest.fixture
def import_image():
    """Return a function that creates a new image under the same name each time."""
    name = f"rashomon-test-{uuid.uuid4().hex[:8]}:latest"
    identifiers = []

    def create(version):
        command = ["docker", "import", "--change", f"ENV VERSION={version}", "-", name]
        done = subprocess.run(command, input=bytes(tarfile.RECORDSIZE), capture_output=True, check=True)
        identifiers.append(done.stdout.decode().strip())
        return name

    yield create
    subprocess.run(["docker", "rmi", *identifiers], capture_output=True, check=True)


def test_a_new_image_and_mounted_code_are_noticed_but_data_is_not(import_image, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    image = import_image(1)
    Path("app").mkdir()
    Path("app/store.py").write_text("first")
    Path("compose.yaml").write_text(f"services:\n  store: {{image: '{image}', volumes: ['./app:/app']}}\n")
    Path("store.yaml").write_text(DESCRIPTION)
    Path("campaign.yaml").write_text("systems: store.yaml\n")
    subjects = subjects_of(Path("campaign.yaml"))
    first = digest_programs(subjects[0].cases, Path("results"))

    def changed():
        digests = digest_programs(subjects[0].cases, Path("results"))
        return {name for name in digests if digests[name] != first[name]}

    Path("app/store.log").write_text("started")
    assert changed() == set()
    import_image(2)
    assert changed() == {f"the image {image}"}
    Path("app/store.py").write_text("second")
    assert changed() == {f"the image {image}", "the code of the service store"}
