"""A seed generates the same run for as long as `GENERATOR_VERSION` stays the same."""

from __future__ import annotations

import json

import pytest

from rashomon.simulation.generate.run import GENERATOR_VERSION
from tests.compatibility.generated_specs import STORED, digest_of

pytestmark = pytest.mark.slow

RECORD = json.loads(STORED.read_text())
UPDATE = "run `python -m tests.compatibility.generated_specs`"


@pytest.mark.parametrize("subject", RECORD["digests"])
def test_seeds_generate_the_stored_runs(subject: str) -> None:
    assert RECORD["generator_version"] == GENERATOR_VERSION, f"GENERATOR_VERSION has changed: {UPDATE}"
    assert digest_of(subject) == RECORD["digests"][subject], f"raise GENERATOR_VERSION, and {UPDATE}"
