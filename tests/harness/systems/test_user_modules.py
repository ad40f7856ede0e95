"""The source files that a replica in a container gets for a user's classes."""

import pytest

from rashomon.harness.systems.user_modules import user_modules


@pytest.mark.slow
def test_a_class_brings_the_modules_that_it_may_import(tmp_path, monkeypatch):
    sources = {
        "own_protocols/__init__.py": "",
        "own_protocols/chain.py": "import json, yaml, rashomon.node\nfrom .parts.log import Log\ndef f():\n import own_tool",
        "own_protocols/parts/log.py": "from .. import limits\nfrom missing_package import name",
        "own_protocols/limits.py": "import own_protocols.chain",
        "own_tool.py": "not Python at all",
    }
    for name, source in {**sources, "own_protocols/unused.py": ""}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(source)
    monkeypatch.syspath_prepend(tmp_path)
    found = user_modules(["own_protocols.chain:Chain", "kv"])
    assert found == {name: source.encode() for name, source in sources.items()}


def test_builtin_classes_need_no_files():
    assert user_modules(["raft", "rashomon.node.protocols.raft:Raft"]) == {}
