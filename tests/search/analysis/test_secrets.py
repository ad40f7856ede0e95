"""The analysis also hides what only may be a secret, and withholds the files that may have one."""

import subprocess

import pytest

from rashomon.search.analysis.secrets import Secrets
from rashomon.search.analysis.stored_setup import without_secrets
from rashomon.search.analysis.tested_system import read_named_files

SECRET = "swordfish"


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("issued 7f3a9c0e5b1d4a6f8e2c", "issued ***"),
        ("id 3f2504e0-4f89-11d3-9a0c-0305e82c3301.", "id ***."),
        ("ring pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=", "ring ***"),
        ("a long line with swordf...", "a long line with ***..."),
        ("abc, but not abcd", "***, but not abcd"),
    ],
)
def test_secrets_in_a_log_line(line, shown):
    secrets = Secrets()
    secrets.suspect([SECRET, "abc"])
    assert secrets.hide(line) == shown


def test_a_start_line_works_without_the_name_of_the_home_directory(monkeypatch):
    monkeypatch.setenv("HOME", "/home/ann")
    line = "echo --data=/home/ann/a '/home/ann/b' \"/home/ann/c\"; cat <<'END'\ndir /home/ann/$d\nEND"
    (shown,) = without_secrets({"start": [line]}, Secrets())["start"]
    assert "ann" not in shown
    assert subprocess.check_output(["bash", "-c", shown]) == subprocess.check_output(["bash", "-c", line])


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("a.conf", "port 1\nrequirepass {}"),
        ("a.ini", "[admins]\nann = {}\n"),
        ("a.yaml", "users:\n  ann: {}\nport: 1"),
        ("a.json", '{{"tokens": {{"agent": "{}"}}}}'),
        ("a.json", '{{\n  "tokens": {{\n    "agent": "{}"\n  }}\n}}'),
        ("a.xml", "<a><password>{}</password></a>"),
        ("a.hcl", 'encrypt = "{}"'),
        ("a.conf", "peer amqp://ann:{}@n1"),
        ("a.toml", 'phrase = "{}"'),
        ("a.yaml", "timeout: 5\ncommunity: {}"),
        ("keyfile", "{}\n"),
        ("prod.env", "COLOR={}"),
        ("a.py", "PASSWORD = '{}'"),
    ],
)
def test_a_file_is_shown_without_its_secret_or_only_named(tmp_path, name, content):
    (tmp_path / name).write_text(content.format(SECRET))
    (tmp_path / "main.conf").write_text(f"include {name}")
    secrets = Secrets()
    *_, file = read_named_files("server --config=$HERE/main.conf", tmp_path, "", [], secrets)
    assert file.name == name and SECRET not in file.text
    assert bool(file.text) == bool(file.shareable) == name.endswith((".conf", ".ini", ".yaml", ".hcl", ".toml"))
    assert secrets.hide(f"read {SECRET}") == "read ***"


@pytest.mark.parametrize(
    ("content", "shown"),
    [
        (
            "# the password is elsewhere\nappendfsync always\n\nreplicaof 127.0.0.1 6379",
            "appendfsync always\nreplicaof 127.0.0.1 6379",
        ),
        ('storage "raft" {\n  path = "data/1"\n}', 'storage "raft" {\n  path = "data/1"\n}'),
        ("mystery hunter22", "mystery ***"),
        ("mystery c0rrect!ho:rse", "mystery ***"),
        ("port 1\n  login ann sesame", "port 1\n  login ***"),
        ("[auth]\nretry = 1 +", "[auth]\nretry = 1 +"),
        ("port 1\nring 7f3a9c0e5b1d4a6f8e2c", ""),
    ],
)
def test_a_configuration_is_shown_with_only_its_ordinary_words(tmp_path, content, shown):
    (tmp_path / "a.conf").write_text(content)
    (file,) = read_named_files("server a.conf", tmp_path, "", [], Secrets())
    assert file.text == shown


@pytest.mark.parametrize(("name", "is_shown"), [("valkey1.conf", True), ("api-keys.conf", False)])
def test_the_name_of_a_product_is_no_hint_at_a_credential(tmp_path, name, is_shown):
    (tmp_path / name).write_text("port 6379")
    (file,) = read_named_files(f"server {name}", tmp_path, "", [], Secrets())
    assert bool(file.text) == is_shown


@pytest.mark.parametrize(
    ("content", "shown"), [("1.1-fixed", "1.1-fixed"), ("v2.0.1", "v2.0.1"), ("1.1swordfish", "***")]
)
def test_a_file_with_only_a_version_is_no_key_file(tmp_path, content, shown):
    (tmp_path / "VERSION").write_text(f"{content}\n")
    secrets = Secrets()
    read_named_files({"version": "cat VERSION"}, tmp_path, "", [], secrets)
    assert secrets.hide(content) == shown


def test_a_configuration_with_a_key_in_a_comment_is_shown_but_not_copied(tmp_path):
    (tmp_path / "a.conf").write_text("port 1\n# ring 7f3a9c0e5b1d4a6f8e2c\n")
    (file,) = read_named_files("server a.conf", tmp_path, "", [], Secrets())
    assert (file.text, file.shareable) == ("port 1", None)
