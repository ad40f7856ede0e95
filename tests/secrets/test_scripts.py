"""The secrets of a script are hidden in the same way by runs, by `init` and by the analysis."""

import re
import subprocess

import pytest
import yaml

from rashomon.init.drafts.passwords import without_passwords
from rashomon.init.drafts.replicas import ReplicaSetup
from rashomon.search.analysis.secrets import Secrets
from rashomon.secrets.known import KnownSecrets
from rashomon.secrets.redact import copy_redacted, known_secrets, redact, redact_input
from rashomon.secrets.set_up import copy_without_secrets, learn_data, learn_script
from rashomon.secrets.variables import PasswordVariables, UnclearSecret

SCRIPTS = [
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
    "mysqlsh root:{}@localhost:3307 -e 'dba.status()'",
    "kvctl -p {} put a b",
    "kvctl -p{} put a b",
    "kvctl -u ann -W {} put a b",
    'P={}\nserver --password "$P"',
    "server --password ${{P:-{}}}",
    "sudo -u mysql mariadb -D test -p'{}'",
    'su postgres -c "redis-cli -p 6379 -a {} ping"',
    "redis-cli -p 6379 config set masterauth {}",
    "redis-cli -p 6379 AUTH ann {}",
    "redis-cli ACL SETUSER ann on '>{}' +@all",
    "printf 'port 7000\\nrequirepass {}\\n' > a.conf",
    'echo "requirepass {}" >> a.conf',
    "psql <<'END'\ncreate role ann with login encrypted password '{}';\nEND",
    "mysql -e \"CHANGE MASTER TO MASTER_USER='ann', MASTER_PASSWORD='{}', MASTER_PORT=3306\"",
    "mysql -e \"ALTER USER ann IDENTIFIED WITH mysql_native_password BY '{}'\"",
    "mysql -e \"SET PASSWORD FOR ann = PASSWORD('{}')\"",
    "echo \"primary_conninfo = 'host=n1 password={} port=5432'\" >> a.conf",
    "echo 'localhost:5432:*:ann:{}' > .pgpass",
    "initdb --auth scram-sha-256 --pwfile=<(echo {})",
    "mariadbd --wsrep-sst-auth=ann:{}",
    'mongosh --eval \'db.createUser({{user: "ann", pwd: "{}"}})\'',
    "mysqladmin -u root password {}",
    "mysql -e 'CREATE USER ann IDENTIFIED BY '\\''{}'\\'",
    "psql -c 'ALTER ROLE ann PASSWORD $${}$$'",
    "PGPASSWORD={};psql",
    "sed -i 's/^# requirepass .*/requirepass {}/' a.conf",
    "printf '{}\\n' > word; initdb --pwfile=word",
    "java -Ddb.password={} -jar store.jar",
    "server \\\n  --password \\\n  {}",
    "ROOTPW={} server",
    ': "${{PASSWORD:={}}}"',
    "PASSWORD=$(echo {})",
    'start() {{ server --port $1 --requirepass "$2"; }}\nstart 7001 {}',
    "function start {{\n  local word=$1\n  server --password $word\n}}\nfor i in 1 2; do start '{}'; done",
    "cat > pwfile <<END\n{}\nEND",
    "tee pwfile <<< {}",
    "echo {} | etcdctl user add root --interactive=false",
    "ETCDCTL_USER=root:{} etcdctl get a",
    "redis-cli SENTINEL SET main auth-pass {}",
    "echo 'sentinel sentinel-pass {}' >> a.conf",
    "mysql -e \"set password for ann = '{}'\"",
    "mc alias set local http://localhost:9000 ann {}",
    "curl -su ann:{} localhost",
    "curl --oauth2-bearer {} localhost",
    "curl -H 'authorization: bearer {}' localhost",
    "curl -H 'Authorization: Bearer {}' localhost",
    "curl -b session={} localhost",
    "curl -sb 'theme=dark; JSESSIONID={}' localhost",
    'curl --cookie "session={}; theme=dark" localhost',
    "curl -X PUT localhost:5984/_node/_local/_config/admins/admin -d '\"{}\"'",
    'P={}; curl -X PUT -d "\\"$P\\"" localhost:5984/_config/admins/admin',
    'cat > jaas.conf <<END\nServer {{\n  a.DigestLoginModule required\n  user_ann="{}";\n}};\nEND',
    'echo "jaas.config=a.PlainLoginModule required username=\\"ann\\" user_ann=\\"{}\\";" >> a.properties',
    "sqlplus -S ann/{}@db:1521/shop @schema/tables.sql",
    "PASSWORDS=({})",
    "PASSWORDS=(\n  '{}'  # of the first replica\n)",
    'declare -A TOKENS=([n1]="{}")',
    "PASSWORDS[1]={}",
    "local -a db_pass=({})",
    "ARGS=(--port 1 --password {})",
    'ARGS+=(\n  --requirepass\n  "{}"\n)',
    "AUTH=(--user ann --password {})",
    'ARGS=(-P {}); sqlcmd "${{ARGS[@]}}"',
    "mysql -e \"INSERT INTO mysql_users(username,password,default_hostgroup) VALUES ('ann','{}',10)\"",
    "psql <<END\ninsert into t (name, since, password)\nvalues ('a, b', now(), NULL), ('bob', now(), md5('{}'));\nEND",
    'mysql -e \'INSERT INTO t (name, password) VALUES ("ann", "{}")\'',
    "mysql -e \"UPDATE global_variables SET variable_value='{}' WHERE variable_name='mysql-monitor_password'\"",
]
ORDINARY_SCRIPTS = [
    "mkdir -p data",
    "TOKENS=($(cat issued))",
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
    "valkey-cli -c -p {port} set {key} {value}",
    'pg_ctl -D primary -o "-p 5433" -w start',
    "$PGBIN/pg_basebackup -h localhost -p 5433 -U replicator -D standby -W -P -R",
    "initdb --auth trust --auth-host=scram-sha-256 -U postgres --pwfile=pw.txt data",
    "psql -U ann --password shop -c 'SET password_encryption = md5'",
    "mysql -u root -p inventory",
    "java -agentlib:jdwp -jar store.jar -w workers",
    "mysqld --default-authentication-plugin=mysql_native_password --ssl-key=certs/server.key",
    "etcd --initial-cluster-token etcd-cluster-1 --auth-token simple --peer-key-file peer.key",
    "redis-cli --no-auth-warning -p $((7000 + i)) cluster nodes",
    "docker run -p 5432:5432 -u 999:999 -e POSTGRES_HOST_AUTH_METHOD=trust postgres:16@sha256:0a1b",
    "./store -peers 1@localhost:8001,2@localhost:8002 -p data -a localhost -w 100ms -plaintext",
    "./kvctl login --user ann && ./kvctl -w start",
    "echo 'host all all 127.0.0.1/32 password' >> pg_hba.conf",
    'echo "password changed"  # the password is elsewhere',
    "sysctl -w vm.max_map_count=262144",
    "which -a redis-server; pgrep -a redis-server",
    "python -W ignore::DeprecationWarning server.py",
    "./store -a node-a1 -w wal01 --tls-key certs/node1 --tokenizer whitespace --secret-store memory --auth mtls",
    "mysqld --password-history=100 --caching-sha2-password-digest-rounds=5000",
    "psql <<END\nCREATE TABLE users (\n  password varchar(80),\n  token text\n);\nEND",
    "docker run example/auth:latest; docker run token-server:v1.2.3-alpine",
    "SIG=TERM; kill -$SIG $pid",
    "echo finished >> pwd.log; echo starting | grep -v password",
    "echo started || exit; initdb --pwfile word",
    "curl -b cookies.txt -b theme=dark localhost; curl -X PUT localhost/_config/log/level -d '\"debug\"'",
    'user_name="annabel"; sqlplus / as sysdba @schema/tables.sql',
    'NODES=(alpha bravo); mkdir "${NODES[@]}"',
    "psql -c \"INSERT INTO t (name, key, password) VALUES ('annabel', 'counter', NULL), ('robert', 'balance', '')\"",
    "TOKEN_RING=alpha ./ctl -p maintenance -a failover",
]


@pytest.mark.slow
@pytest.mark.parametrize("script", SCRIPTS)
def test_a_secret_of_a_script_is_hidden_everywhere(tmp_path, script):
    script = script.format("swordfish")
    compose = yaml.safe_dump({"services": {"db": {"command": script}}})
    (tmp_path / "compose.yaml").write_text(compose)
    copy_without_secrets(tmp_path / "compose.yaml", tmp_path / "copy.yaml")
    assert (tmp_path / "copy.yaml").read_text() == re.sub("(?<=sst-auth=)ann:swordfish|swordfish", "***", compose)
    (tmp_path / "n1.log").write_text("started with swordfish.")
    copy_redacted(tmp_path / "n1.log", tmp_path / "copy.log")
    assert (tmp_path / "copy.log").read_text() == "started with ***."
    shown = Secrets().hide_in_script(script)
    assert shown in (script.replace(secret, "***") for secret in ("swordfish", "ann:swordfish"))


@pytest.mark.parametrize("script", SCRIPTS)
def test_init_replaces_a_secret_by_a_variable_that_the_analysis_shows(script):
    start = without_passwords(ReplicaSetup({"run": script.format("swordfish")}), "my-db")
    assert start.passwords in ({"RASHOMON_MY_DB_PASSWORD": secret} for secret in ("swordfish", "ann:swordfish"))
    assert "swordfish" not in start.keys["run"]
    learn_script(start.keys["run"])
    assert Secrets().hide_in_script(start.keys["run"]) == start.keys["run"]


@pytest.mark.parametrize("script", ORDINARY_SCRIPTS)
def test_an_ordinary_script_has_no_secret(script):
    before = known_secrets().values
    learn_script(script)
    assert known_secrets().values == before
    assert Secrets().hide_in_script(script) == script


@pytest.mark.slow
@pytest.mark.parametrize(
    "script",
    [
        "echo -pSECRET SECRET 'SECRET' 'a SECRET' \"b 'SECRET'\" 'c \"SECRET\" $d SECRET'",
        "echo \"it's $(echo 'SECRET' \"'SECRET'\")\" SECRET  # it's SECRET\necho SECRET",
        "cat <<END; echo 'SECRET'\nit's SECRET $((1 + 1))\nEND\necho 'SECRET'",
        "cat <<'END' - <<\"TWO\"\nSECRET\nEND\n$a `b` \\$ \\\n'SECRET'\nTWO",
        "cat <<-\\END\n\t$$ SECRET\n\tEND\ncat <<< 'SECRET'",
        "echo $((1 << 2)) \\' SECRET\n(echo 'SECRET')",
        "echo \"`echo 'SECRET'` 'SECRET'\"",
    ],
)
def test_bash_gets_the_same_words_from_the_variable(script):
    def output(text, **variables):
        return subprocess.run(["bash", "-euc", text], env=variables, capture_output=True, check=True).stdout

    replaced = PasswordVariables(KnownSecrets().plus(["tiger!4*"]), "WORD").substitute(
        script.replace("SECRET", "tiger!4*")
    )
    assert "tiger" not in replaced
    assert output(replaced, WORD="tiger!4*") == output(script.replace("SECRET", "tiger!4*"))


def test_a_password_within_the_name_of_a_variable_or_function_stays():
    script = 'secret_file=a; my_secret() { echo "$secret_file ${#secret_file}" $1; }; my_secret secret'
    replaced = PasswordVariables(KnownSecrets().plus(["secret"]), "WORD").substitute(script)
    assert replaced.endswith(" ${WORD}")
    assert subprocess.check_output(["bash", "-euc", replaced], env={"WORD": "secret"}) == b"a 1 secret\n"


@pytest.mark.parametrize("option", ["--cookie=session=swordfish", "-H 'Cookie: theme=dark; sid=swordfish'"])
def test_the_value_of_a_cookie_is_hidden_without_its_name(option):
    learn_script(f"curl {option} localhost")
    assert redact("read swordfish") == "read ***"


def test_the_password_of_a_url_is_also_hidden_when_decoded():
    learn_script("server --peer redis://ann:tiger%40lily@n1")
    assert redact("read tiger@lily") == "read ***"


@pytest.mark.parametrize(
    "script", ['server --password "tiger\\$4"', "server --password tiger$4x", "password=tiger;server"]
)
def test_a_password_that_the_shell_changes_is_not_guessed(script):
    learn_script(script)
    with pytest.raises(UnclearSecret):
        PasswordVariables(known_secrets(), "WORD").substitute(script)


@pytest.mark.parametrize("password", ["postgres", "shopper", "x"])
def test_a_password_that_is_also_a_name_is_hidden_only_in_its_place(password):
    learn_script(f"psql -U shopper -c \"ALTER ROLE shopper PASSWORD '{password}'\"")
    assert redact(f"{password} runs store --password {password}") == f"{password} runs store --password ***"


@pytest.mark.parametrize(
    "text",
    [
        "x-word: &word swordfish\nenvironment: {DB_PASS: *word}",
        "environment:\n  DB_PASS: |\n    swordfish\n",
        "environment: {DB_PASS: '${P:-swordfish}'}",
        "environment: {P: swordfish}\ncommand: server --password $P",
        "test: [CMD, redis-cli, -a, swordfish, ping]",
        "headers: {Authorization: Bearer swordfish}",
    ],
)
def test_the_secrets_of_yaml(text):
    learn_data(yaml.safe_load(text))
    assert redact("read swordfish") == "read ***"


@pytest.mark.parametrize(
    "text",
    [
        "services: {auth: {image: 'auth:latest'}, db: {links: ['auth:signin']}}",
        "http: {login: [{request: POST /login, save: {token: body.issued}}], refused: [{body: {token: expired}}]}",
        "services: {db: {extra_hosts: {auth: 10.0.0.7}}, web: {extra_hosts: ['auth=host-gateway']}}",
        "faults: [kill: {trigger: {log: token granted}}]",
    ],
)
def test_ordinary_yaml_has_no_secret(text):
    before = known_secrets().values
    learn_data(yaml.safe_load(text))
    assert known_secrets().values == before


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("DB_PASS=zebrastripes DB_PASSWORD=pin42 port=1", "DB_PASS=*** DB_PASSWORD=*** port=1"),
        ("{'user': 'ann', 'password': 'two words'}", "{'user': 'ann', 'password': '***'}"),
        ("Root Token: hvs.abc", "Root Token: ***"),
        ("'ann:tiger@4@tcp(localhost:3306)/shop' is not one of", "'ann:***@tcp(localhost:3306)/shop' is not one of"),
        ("pin42, but not spin42 or pin421", "***, but not spin42 or pin421"),
        ("invalid token: expired", None),
        ("Access denied for user 'ann'@'localhost' (using password: YES)", None),
        ('password authentication failed for user "ann"', None),
        ("no such key: k1.0, fencing token=17, PWD=/srv/Store", None),
        ("queue of leader:rabbit@n1", None),
        ("GET /?token=48213377 api_token=48213377 ann:rabbit@n1", "GET /?token=*** api_token=*** ann:***@n1"),
        (
            "sent to https://9f86d081@sentry.example/1, https://ann@n1",
            "sent to https://***@sentry.example/1, https://ann@n1",
        ),
        ("node 127.0.0.1:7000@17000 and rabbit@n1:25672", None),
    ],
)
def test_a_line_of_a_log_or_a_message(line, shown):
    learn_script("server --password pin42")
    assert redact(line) == redact_input(line) == (shown or line)
