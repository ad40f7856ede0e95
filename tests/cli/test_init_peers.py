"""Services that run the same program and name each other are replicas, whatever they are called."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.cli.test_init_compose import guessed, replicas_of, said
from tests.support.tiers import first_is_fast

LAYOUTS = {
    "flags": "build: ., command: 'kv --id ME --peers OTHERS'",
    "arguments": "build: ., command: 'kv ME OTHERS'",
    "ring": "build: ., command: 'kv --next NEXT:80'",
    "variables": "build: ., command: kv, environment: {PEERS: 'OTHERS', ZONE: zone-ME}",
    "own images": "build: {context: ./, args: {WHO: ME}}, image: kv-ME, command: 'kv --peers OTHERS'",
    "host names": "build: ., hostname: ME.local, command: 'kv --next NEXT.local'",
    "containers": "build: ., container_name: kv_ME, command: 'kv --next kv_NEXT'",
    "aliases": "build: ., networks: {default: {aliases: [ME-peer]}}, command: 'kv --next http://NEXT-peer'",
    "addresses": "build: ., networks: {default: {ipv4_address: 10.0.0.NUMBER}}, command: 'kv -s 10.0.0.1,10.0.0.2,10.0.0.3'",
    "mounted file": "build: ., command: kv, volumes: ['./etc/ME.toml:/kv.toml']",
    "mounted directory": "build: ., command: kv /etc/kv/ME.toml, volumes: ['./etc:/etc/kv']",
    "configs": "build: ., command: kv, configs: [members]",
}
OUTSIDERS = """
  edge: {build: ., command: 'kv --upstream ALL', ports: [8001]}
  door: {build: ., command: kv, environment: {MODE: gateway, PEERS: 'ALL'}, ports: [8001]}
  load: {build: ., command: 'kv bench --id 9 --peers ALL'}
  mailer: {build: ., command: kv, environment: {STORE: FIRST}}
"""


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    "replicas", first_is_fast(["alpha beta gamma", "leader follower1 follower2", "seed worker backup"])
)
@pytest.mark.parametrize("layout", first_is_fast(LAYOUTS))
def test_peers_are_the_replicas(layout: str, replicas: str) -> None:
    names = replicas.split()
    text = f"configs: {{members: {{content: {replicas}}}}}\nservices:"
    text += OUTSIDERS.replace("ALL", ",".join(names)).replace("FIRST", names[0])
    files = {}
    for number, name in enumerate(names, 1):
        others = ",".join(f"{other}:80" for other in names if other != name)
        keys = LAYOUTS[layout].replace("ME", name).replace("OTHERS", others)
        keys = keys.replace("NEXT", names[number % 3]).replace("NUMBER", str(number))
        text += f"  {name}: {{{keys}, expose: [800{number}]}}\n"
        files[f"etc/{name}.toml"] = f'peers = "{others}"'
    guess = guessed(text, files)
    assert (replicas_of(guess), guess.is_certain) == (replicas, True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commands", "replicas"),
    [
        (["kv", "kv --join alpha", "kv --join alpha"], "alpha beta gamma"),
        (["kv --id 1", "kv --id 2 --join alpha", "kv --id 3 --join beta"], "alpha beta gamma"),
        (["kv --id 1 --push beta,gamma", "kv --id 2", "kv --id 3"], "alpha beta gamma"),
        (["kv leader", "kv follower alpha:80", "kv follower alpha:80"], "alpha beta gamma"),
        (["kv --id 1", "kv --id 2 --join alpha", "kv --id 3 --mode proxy --to beta"], "alpha beta"),
        (["kv --shards beta,gamma", "kv --id 2", "kv --id 3"], "beta gamma"),
        (["kv", "kv --mode web --store alpha", "kv --mode web --store alpha"], "beta gamma"),
        (["python a.py --peer beta", "python b.py --peer alpha", "python b.py --peer alpha"], "beta gamma"),
    ],
)
def test_a_service_that_joins_is_a_replica_but_a_client_is_not(commands: list[str], replicas: str) -> None:
    pairs = zip(("alpha", "beta", "gamma"), commands, strict=True)
    services = "\n".join(f"{name}: {{image: x/kv, command: '{command}', expose: [80]}}" for name, command in pairs)
    assert replicas_of(guessed(services)) == replicas


@pytest.mark.slow
@pytest.mark.parametrize(
    ("replicas", "ports"),
    [("primary backup1 backup2", "[]"), ("kv kv-backup", "[]"), ("coordinator worker1 worker2", "[5000]")],
)
def test_replicas_that_name_only_a_proxy_are_found_despite_their_names(replicas: str, ports: str) -> None:
    services = [f"{name}: {{build: ., environment: {{PEER: 'chaos:1'}}, expose: {ports}}}" for name in replicas.split()]
    others = [
        "chaos: {image: ghcr.io/shopify/toxiproxy}",
        "backup: {build: ., command: dump}",
        "mail-worker: {build: ., environment: {MODE: mail}}",
    ]
    assert replicas_of(guessed("\n".join(services + others))) == replicas


MYSQL = """
    db1: &db {image: mysql, environment: {MYSQL_ROOT_PASSWORD: example}}
    db2: *db
    extra: {image: mysql, entrypoint: /start, volumes: ["./start:/start"], depends_on: [db1, db2]}
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("script", "replicas"),
    [
        ("some-tool mysql://db1 --add db2", "db1 db2"),
        ("wait-for db1 db2\nexec mysqld_safe", "db1 db2 extra"),
        ("wait-for db1 db2\nexec /opt/run.sh", "db1 db2 extra"),
        ('wait-for db1 db2\nexec "$@"', "db1 db2 extra"),
    ],
)
def test_a_mounted_script_that_starts_no_server_is_a_job(script: str, replicas: str) -> None:
    assert replicas_of(guessed(MYSQL, {"start": script})) == replicas


@pytest.mark.slow
def test_a_mounted_script_can_form_a_group() -> None:
    said(MYSQL, {"start": "mysqlsh root@db1 -e \"dba.createCluster('c').addInstance('db2')\""})
    description = Path("store.yaml").read_text()
    assert "source: group" in description
    assert "Binlog Dump" not in description
