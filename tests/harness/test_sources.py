"""A name says where its code comes from."""

from __future__ import annotations

from pathlib import Path

import pytest

from rashomon.harness.sources import source_of


@pytest.mark.parametrize(
    ("name", "short_name", "is_external", "is_python_class"),
    [
        ("raft", "raft", False, True),
        ("my.module:Raft", "my.module:Raft", True, True),
        ("systems/redis.yaml", "redis", True, False),
        ("C:/systems/redis.yml", "redis", True, False),
    ],
)
def test_the_traits_follow_from_the_name(name: str, short_name: str, is_external: bool, is_python_class: bool) -> None:
    source = source_of(name)
    assert (source.short_name, source.is_external, source.is_python_class) == (short_name, is_external, is_python_class)


def test_only_a_path_is_located(tmp_path: Path) -> None:
    assert source_of("store.yaml").locate(tmp_path) == str(tmp_path.resolve() / "store.yaml")
    assert source_of("my.module:Raft").locate(tmp_path) is None


def test_the_digest_of_a_description_covers_its_client(tmp_path: Path) -> None:
    source = source_of(str(tmp_path / "store.yaml"))
    assert source.find() is None
    (tmp_path / "store.yaml").write_text("client: client.py:Store\n")
    (tmp_path / "client.py").write_text("class Store: ...\n")
    before = source.find()
    (tmp_path / "client.py").write_text("class Store: pass\n")
    assert before is not None
    assert source.find() not in (None, before)
