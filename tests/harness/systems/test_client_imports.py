"""The methods of a client class that comes from another file."""

from __future__ import annotations

import pytest

from rashomon.harness.systems.client_class import read_class


def read(directory, source):
    (directory / "stores").mkdir()
    (directory / "stores/__init__.py").write_text("from .base import Client")
    (directory / "stores/base.py").write_text("class Client:\n    def acquire(self, key, owner): ...")
    (directory / "mine.py").write_text(source)
    return read_class(directory / "mine.py", "Client")


@pytest.mark.parametrize(
    "source",
    [
        "from stores import Client",
        "from stores.base import *",
        "import stores.base\nclass Client(stores.base.Client): ...",
        "from stores import base as b\nclass Base(b.Client): ...\nclass Client(Base): ...",
        "from rashomon.systems.etcd_client import Etcd as Client",
    ],
)
def test_imported_methods_are_known(tmp_path, source):
    client = read(tmp_path, source)
    assert "acquire" in client.methods
    assert client.path.name == "mine.py"
    assert "mine.py" not in client.problem_of_call("acquire", 1)


@pytest.mark.parametrize(
    "source",
    [
        "from library import Client",
        "from mine import Client",
        "from stores import Missing as Client",
        "from stores import Client\nClient = wrap(Client)",
        "try:\n    from library import Client\nexcept ImportError:\n    from stores import Client",
    ],
)
def test_an_uncertain_import_leaves_the_methods_unknown(tmp_path, source):
    assert read(tmp_path, source).methods is None
