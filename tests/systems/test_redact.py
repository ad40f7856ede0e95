"""Secrets from the environment are removed from text."""

from __future__ import annotations

import pytest

from rashomon.harness.systems.redact import redact, reread_environment


@pytest.mark.parametrize(
    ("name", "value", "redacted"),
    [
        ("API_TOKEN", "violet-walrus", "denied: ***"),
        ("DATABASE_URL", "postgresql://app:violet-walrus@db/shop", "denied: ***"),
        ("GREETING", "violet-walrus", "denied: violet-walrus"),
    ],
)
def test_only_secret_variables_and_passwords_in_urls_are_redacted(name, value, redacted):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv(name, value)
        reread_environment()
        text = redact("denied: violet-walrus")
    reread_environment()
    assert text == redacted
