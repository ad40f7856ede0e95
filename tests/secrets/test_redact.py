"""Secrets from the environment are removed from text."""

from __future__ import annotations

import html
import json

import pytest

from rashomon.harness.systems.hashed_secrets import redact_rows
from rashomon.secrets.redact import copy_redacted, learn_secrets, redact, reread_environment
from tests.support.har_entries import entry, recording_of, reply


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


def test_the_copy_of_a_growing_log_ends(tmp_path, monkeypatch):
    log = tmp_path / "n1.log"
    log.write_text("first\n<token>second</token>\n")

    def log_more(line):
        with log.open("a") as file:
            file.write("more\n" * 10_000)
        return line

    monkeypatch.setattr("rashomon.secrets.redact.redact", log_more)
    copy_redacted(log, tmp_path / "copy.log")
    assert (tmp_path / "copy.log").read_text() == "first\n<token>second</token>\n"


def test_the_middle_of_a_long_log_is_not_copied(tmp_path):
    (tmp_path / "n1.log").write_text("".join(f"line {number}\n" for number in range(1000)))
    copy_redacted(tmp_path / "n1.log", tmp_path / "copy.log", max_bytes=24)
    assert (tmp_path / "copy.log").read_text() == "line 0\n... 8875 bytes omitted ...\nline 999\n"


def test_the_names_of_tables_and_columns_may_contain_a_password():
    learn_secrets(["library"])
    state = redact_rows({"library_cards": {"inserted": [{"library_id": "library", "data": {"library": 1}}]}})
    (row,) = state["library_cards"]["inserted"]
    assert list(row) == ["library_id", "data"]
    assert "library" not in str(row.values())


@pytest.mark.parametrize("password", ["walrus'\\tusk", "walrus'\"\\ä<"])
def test_an_escaped_password_is_redacted(password):
    learn_secrets([password])
    texts = [password, f'"{password}"', json.dumps({"password": password})]
    logged = [*map(repr, texts), *(repr(text.encode()) for text in texts)]
    logged += [html.escape(password), password.replace("'", "''"), json.dumps(password, ensure_ascii=False)]
    assert "walrus" not in redact(" ".join(logged))


@pytest.mark.parametrize(
    ("path", "body"),
    [
        ("/soap", "<a><user>margaret</user><w:Password Type='text'>walrus&amp;tusk</w:Password></a>"),
        ("/soap", "<?xml version='1.0'?><a user='margaret' pwd='walrus&amp;tusk'/>"),
        ("/soap", "<password><![CDATA[walrus&tusk]]></password>"),
        ("/anmelden", "name=margaret&kennwort=walrus%26tusk"),
        ("/api/login", {"nom": "margaret", "mdp": "walrus&tusk"}),
        ("/connect", {"principal": "margaret", "credentials": "walrus&tusk"}),
    ],
)
def test_recorded_passwords_are_found_in_xml_and_under_other_names(tmp_path, path, body):
    page = entry("GET /", None, reply('<input name="name"><input type=password name="kennwort">'))
    recording_of(tmp_path, page, entry(f"POST {path}", body, reply({"user": "margaret"})))
    assert redact("margaret walrus&tusk") == "margaret ***"


@pytest.mark.parametrize(
    ("table", "row", "is_readable"),
    [
        ("extras", {"meta_key": "_billing_address_1", "meta_value": ""}, True),
        ("extras", {"Key": "mail.sender", "Value": ""}, True),
        ("extras", {"key": "reset:9f3ab61c77", "value": ""}, False),
        ("extras", {"key": "known_walrus", "value": ""}, False),
        ("extras", {"api_key": "violet_tusk", "value": ""}, False),
        ("extras", {"secret_key": "violet_tusk", "secret_value": ""}, False),
        ("tokens", {"key": "violet_tusk", "value": ""}, False),
    ],
)
def test_the_name_in_a_key_value_pair_stays_readable(table, row, is_readable):
    learn_secrets(["known_walrus"])
    state = {table: {"inserted": [row]}}
    assert (redact_rows(state) == state) == is_readable
