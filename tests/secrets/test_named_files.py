"""A run copies the code and the configuration that its description names, and stores only a hash of any other file."""

import hashlib

import pytest

from rashomon.common.errors import BadInput
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.directories import save_system
from rashomon.harness.runs.replay import check_replayable
from rashomon.secrets.redact import redact

HEX = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822c"
BASE64URL = "q8Zk-Lm2Xv_Tb7RwNc-y4HdPe_Uf9Ga-Js1KoVi_Mx3B"
DESCRIPTION = """\
run: exec server $HERE/{name}
http:
  port: 8000
  operations:
    read: {{request: "GET /kv/{{key}}", result: "", results: {{404: null}}}}
    write: {{request: "PUT /kv/{{key}}", body: "{{value}}"}}
"""


def stored_files(project, name, content):
    """Save a run of a system that names one executable file, and return the text of each stored file but the description."""
    (project / name).parent.mkdir(exist_ok=True)
    (project / name).write_bytes(content.encode("utf-8", "surrogateescape"))
    (project / name).chmod(0o755)
    (project / "store.yaml").write_text(DESCRIPTION.format(name=name))
    (project / "plan.yaml").write_text("systems: store.yaml\nreplicas: 1\nfaults: none\n")
    (case,) = load_campaign(project / "plan.yaml")
    (project / "run").mkdir()
    case.save(project / "run/run.yaml")
    save_system(case, project / "run/system")
    return {path.name: path.read_text() for path in (project / "run/system").iterdir() if path.name != "store.yaml"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("secret.key", f"{HEX}\n"),
        ("a", f"{HEX}\n"),
        ("notes.txt", "correct horse battery staple and some more words\n"),
        ("keystore.p12", f"\0\1{HEX}"),
        ("keystore.conf", "\udc82\udcf0 random bytes without a zero: \udcfe\udc81"),
        ("server.jar", f"PK\0{HEX}"),
        ("cluster.conf", "correct-horse-battery-staple-and-more\n"),
        ("jwk.json", f'{{"kty": "oct", "k": "{BASE64URL}"}}'),
        ("id.json", str(list(range(100, 164)))),
        ("ring.yaml", f"current: {HEX}\n"),
        ("settings.py", f'MATERIAL = bytes.fromhex("{HEX}")\n'),
        ("signing.py", f"SIGNING = {bytes.fromhex('5f3523791fec5d2f9a4111f34207614c')!r}\n"),
        ("legacy.py", 'print "this is Python 2, which does not parse"\n'),
        ("users.json", '{"ann": {"email": "ann@example.org", "diagnosis": "asthma"}}'),
        ("users.xml", "<users><user><email>ann@example.org</email></user></users>"),
        ("dump.sql", "INSERT INTO users VALUES (1, 'ann@example.org');\n"),
        ("certs/server.conf", "port = 8000\nlog_level = information\n"),
    ],
)
def test_any_other_file_is_stored_only_as_a_hash(tmp_path, name, content):
    files = stored_files(tmp_path, name, content)
    assert files == {"SHA256SUMS": f"{hashlib.sha256((tmp_path / name).read_bytes()).hexdigest()}  {name}\n"}


@pytest.mark.parametrize(("constant", "stored"), [("3", "client.py"), (repr(HEX), "SHA256SUMS")])
def test_a_client_is_copied_unless_it_may_have_a_key(tmp_path, constant, stored):
    (tmp_path / "client.py").write_text(
        f"from rashomon import Client\nCONSTANT = {constant}\nclass Store(Client):\n    def read(self, key): ...\n    def write(self, key, value): ...\n"
    )
    (tmp_path / "store.yaml").write_text("run: exec server\nclient: client.py:Store\n")
    (tmp_path / "plan.yaml").write_text("systems: store.yaml\nreplicas: 1\nfaults: none\n")
    save_system(load_campaign(tmp_path / "plan.yaml")[0], tmp_path / "system")
    assert {path.name for path in (tmp_path / "system").iterdir()} == {"store.yaml", stored}


def test_a_file_that_could_be_guessed_from_its_hash_is_only_named(tmp_path):
    assert stored_files(tmp_path, "admin", "hunter2\n") == {"SHA256SUMS": "# no hash: admin\n"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("store.py", f'API_TOKEN = "{HEX}"\nprint("started")\n'),
        ("start", f"#!/bin/sh\nexec server --password {HEX}\n"),
        ("redis.conf", f"dir /var/lib/redis/6379/data-2\nrequirepass {HEX}\n"),
        ("config.yaml", f'{{"maxClientConnectionsPerHost":60,"secret":"{HEX}"}}'),
    ],
)
def test_code_and_configuration_are_copied_without_their_secrets(tmp_path, name, content):
    assert stored_files(tmp_path, name, content) == {name: content.replace(HEX, "***")}


@pytest.mark.slow
@pytest.mark.parametrize(("name", "key"), [("material.bin", HEX), ("cluster.token", "violet-walrus")])
def test_the_key_of_a_file_is_hidden_where_a_server_logs_it(tmp_path, name, key):
    stored_files(tmp_path, name, f"{key}\n")
    assert redact(f"loaded {key}") == "loaded ***"


@pytest.mark.slow
def test_a_replay_uses_the_project_and_says_what_the_copies_lack(tmp_path):
    stored_files(tmp_path, "secret.key", HEX)
    (tmp_path / "secret.key").write_text("another key")
    check_replayable(tmp_path / "run", trust=False)
    (tmp_path / "store.yaml").unlink()
    with pytest.raises(BadInput, match="any file that SHA256SUMS lists"):
        check_replayable(tmp_path / "run", trust=False)
