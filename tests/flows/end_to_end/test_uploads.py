"""A flow uploads a file over HTTPS, and observes the `Location` that its action saves."""

from __future__ import annotations

import shutil

import pytest

from tests.flows.end_to_end.test_flows import PROGRAMS, execute
from tests.support.http_service import self_signed
from tests.support.snapshots import wording
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.skipif(not shutil.which("redis-server"), reason="needs Redis")]

DESCRIPTION = """
options: {bug: none}
kinds:
  api: {run: exec $PYTHON $HERE/photos.py}
  db: {run: exec redis-server --protected-mode no, clients: false}
http:
  port: 8443
  tls: true
  flows:
    photos:
      actions:
        upload:
          request: POST /{unique}
          headers: {Idempotency-Key: "{request_id}"}
          files: {photo: cat.png}
          save: {photo: {header: Location}}
      observe:
        album: {request: "GET /{unique}"}
        photo: {request: "GET {photo}"}
        command: {run: 'echo "${photo%%:*}"'}
"""


@pytest.fixture
def trial(tmp_path):
    require_networks()
    self_signed(tmp_path)
    shutil.copy(PROGRAMS / "photos.py", tmp_path)
    (tmp_path / "cat.png").write_bytes(bytes(range(256)))
    (tmp_path / "photos.yaml").write_text(DESCRIPTION)
    return Trial(tmp_path)


def test_a_race_is_found_and_its_campaign_can_be_moved(trial):
    code, output = execute(trial, "explore", {"systems": {"photos.yaml": {"bug": "race"}}, "faults": "none"})
    assert (code, "photo.*.number" in output) == (1, True), output
    (saved,) = trial.results.glob("plan/*-explore/finding-1.yaml")
    assert str(trial.folder) not in saved.read_text()
    code, output = trial.run("run", str(shutil.copy(saved, trial.folder)), "--results", str(trial.results))
    assert (code, "violation, as expected" in wording(output)) == (0, True), output


@pytest.mark.parametrize(
    ("bug", "faults", "expected", "words"),
    [
        ("none", "none", 0, "valid"),
        ("none", {"steps": ["reset", "lose-response"]}, 0, "a request saved no value"),
        ("duplicate", {"steps": ["lose-response"]}, 1, "album.photos"),
    ],
)
def test_a_lost_response_is_a_finding_only_with_a_bug(trial, bug, faults, expected, words):
    code, output = execute(
        trial, "run", {"systems": {"photos.yaml": {"bug": bug}}, "faults": faults, "recovery_seconds": 2}
    )
    assert (code, words in wording(output)) == (expected, True), output
