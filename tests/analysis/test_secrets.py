"""Secrets in the set-up of a system are hidden, also where a server repeats them."""

import pytest

from rashomon.analysis.named_files import read_named_files
from rashomon.analysis.secrets import Secrets

SECRET = "swordfish"


@pytest.mark.parametrize(
    "script",
    [
        "server --requirepass {} --port 1",
        "server --admin-password={}",
        "server --api-key '{}'",
        "DB_PASS={} server",
        "export PHRASE={}\nserver --password $PHRASE",
        'server --token "${{TOKEN:-{}}}"',
        "server --peer redis://ann:{}@n1",
        "server --dsn ann:{}@tcp(n1)/db",
        "HMAC={} server",
        "server --key {}",
        "server --notify https://hooks.example/{}",
        "server --db 'Server=db;Uid=sa;Pwd={};'",
        "curl 'localhost/kv?sig={}'",
        "curl 'localhost/kv?a=b&key={}'",
        "erl -setcookie {}",
        "redis-cli -a {} SET a b",
        "mongo -u ann -p {}",
        "mysql -uroot -p{} db",
        "curl -u ann:{} localhost",
        'curl -H "Authorization: Bearer {}" localhost',
        'curl -H "X-Vault-Token: {}" localhost',
        'curl -d \'{{"user":"ann","password":"{}"}}\' localhost',
        "curl 'localhost/kv?token={}&a=b'",
        "vault token create -id={}",
        "vault login {}",
        "etcdctl user add root:{}",
        "rabbitmqctl add_user ann {}",
        'mongo --eval \'db.auth("ann", "{}")\'',
        "mysql -e \"CREATE USER ann IDENTIFIED BY '{}'\"",
        "psql -c \"ALTER ROLE ann PASSWORD '{}'\"",
        "echo {} > keyfile",
        "cat > a.conf <<END\nsentinel auth-pass main {}\nEND",
        "echo 'user ann on >{} +@all' >> a.conf",
    ],
)
def test_a_secret_of_a_script_is_hidden_everywhere(script):
    script = script.format(SECRET)
    secrets = Secrets()
    for _ in range(2):
        secrets.learn_script(script)
    assert SECRET not in secrets.hide_in_script(script)
    assert secrets.hide(f"started with {SECRET}.") == "started with ***."


@pytest.mark.parametrize(
    "script",
    [
        "mkdir -p data",
        "server --key server.key --cert server.crt",
        "curl 'localhost/get?key={key}' 'localhost/get?key=prefix-{key}'",
        "PWD=/srv/store server",
        "valkey-cli -p 6379 SET {key} {value}",
        "vault operator init -key-shares=1 -key-threshold=1 > keys.txt",
        "vault login $(awk '/Root Token/ {print $4}' keys.txt)",
        "vault secrets enable -path=kv kv",
        'curl -H "X-Vault-Token: $VAULT_TOKEN" localhost:8200/v1/kv/{key}',
        "mongod --auth --keyFile keys/file --port 27017",
        "java org.apache.zookeeper.server.quorum.QuorumPeerMain 20270104T084446-explore",
    ],
)
def test_an_ordinary_script_is_unchanged(script):
    secrets = Secrets()
    secrets.learn_script(script)
    assert secrets.hide_in_script(script) == script


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("Root Token: hvs.abc", "Root Token: ***"),
        ("issued 7f3a9c0e5b1d4a6f8e2c", "issued ***"),
        ("id 3f2504e0-4f89-11d3-9a0c-0305e82c3301.", "id ***."),
        ("ring pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s=", "ring ***"),
        ("a long line with swordf...", "a long line with ***..."),
        ("abc, but not abcd", "***, but not abcd"),
    ],
)
def test_secrets_in_a_log_line(line, shown):
    secrets = Secrets()
    secrets.add(SECRET)
    secrets.add("abc")
    assert secrets.hide(line) == shown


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
def test_a_file_with_a_secret_is_only_named(tmp_path, name, content):
    (tmp_path / name).write_text(content.format(SECRET))
    (tmp_path / "main.conf").write_text(f"include {name}")
    secrets = Secrets()
    *_, file = read_named_files("server --config=$HERE/main.conf", tmp_path, "", [], secrets)
    assert (file.name, file.text) == (name, "")
    assert secrets.hide(f"read {SECRET}") == "read ***"


@pytest.mark.parametrize(
    ("content", "shown"),
    [
        (
            "# the password is elsewhere\nappendfsync always\n\nreplicaof 127.0.0.1 6379",
            "appendfsync always\nreplicaof 127.0.0.1 6379",
        ),
        ('storage "raft" {\n  path = "data/1"\n}', 'storage "raft" {\n  path = "data/1"\n}'),
        ("mystery hunter22", ""),
        ("mystery c0rrect!horse", ""),
    ],
)
def test_a_configuration_is_shown_only_if_all_its_words_are_ordinary(tmp_path, content, shown):
    (tmp_path / "a.conf").write_text(content)
    (file,) = read_named_files("server a.conf", tmp_path, "", [], Secrets())
    assert file.text == shown


def test_a_placeholder_after_a_short_option_is_no_password():
    secrets = Secrets()
    line = "valkey-cli -c -p {port} set {key} {value}"
    secrets.learn_script(line)
    assert secrets.hide_in_script(line) == line


@pytest.mark.parametrize(("name", "is_shown"), [("valkey1.conf", True), ("api-keys.conf", False)])
def test_the_name_of_a_product_is_no_hint_at_a_credential(tmp_path, name, is_shown):
    (tmp_path / name).write_text("port 6379")
    (file,) = read_named_files(f"server {name}", tmp_path, "", [], Secrets())
    assert bool(file.text) == is_shown
