"""The copy of a configuration or a program loses the values that their keys mark as secrets, and nothing else."""

import json
import random
import re
import tomllib

import pytest
import yaml

from rashomon.secrets.redact import redact
from rashomon.secrets.set_up import copy_without_secrets, may_hold_key
from rashomon.secrets.settings import read_settings
from rashomon.secrets.suspected import only_ordinary_settings, without_credentials

KEY = "9f86d081884c7d659a2feaa0c55ad015"
UUID = "3f2b8c1e-7d4a-4e96-b05c-91a6e8d2f473"


def only_words(text):
    """Return the id of a case. pytest puts it in the environment, which is searched for secrets."""
    return " ".join(re.findall(r"\w+", text))[:50]


def copy_of(directory, name, text):
    (directory / name).write_bytes(text.encode())
    copy_without_secrets(directory / name, directory / "copy")
    return (directory / "copy").read_bytes().decode()


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.toml", '[auth.users]\nann = "VALUE"\n[server]\nport = 8000\n'),
        ("a.toml", 'tokens = [\n  \'VALUE\',  # the "first\n  "VALUE",\n]\n'),
        ("a.toml", 'password = """\nVALUE"""\nsince = 1979-05-27 07:32:00\n'),
        ("a.toml", 'peer = { "db password" = "VALUE", port = 1_000 }\n'),
        ("a.toml", '[[env]]\nname = "API_TOKEN"\nvalue = "VALUE"\n'),
        ("a.toml", '\ufeff[secrets]\r\nmail = "VALUE"\r\n'),
        ("a.toml", '[encryption]\nkey = "VALUE"\n[passwords]\ndb = "VALUE"\n'),
        ("a.toml", 'api_keys = ["VALUE"]\n'),
        ("a.ini", "[client]\nuser = ann\npassword =\n    VALUE\n[pool]\nsize = 4\n"),
        ("a.ini", "[admins]\nann = VALUE ; on call\nann = 'VALUE'\n"),
        ("a.cnf", "!includedir /etc/mysql\r\n[mysqld]\r\nskip-grant\r\n  \r\npassword:\r\n\tVALUE\r\n"),
        ("a.conf", "[DEFAULT]\ntokens =\n  VALUE\n\n  VALUE\n[pool]\nsize = 4\n"),
        ("a.json", '{\n\t"tokens":\n\t[\n\t\t"VALUE"], "tokens": [], "é": 1.5e3}'),
        ("a.yaml", "é: ü\ntokens: [VALUE, 'VALUE']\n---\ncredentials: {ann: !!str VALUE}\n"),
        ("a.yaml", "base: &base {value: VALUE}\npassword: {<<: *base}\nloop: &loop [*loop]\n"),
        ("a.yaml", "services: {web: {environment: {SENTRY_DSN: 'https://VALUE@sentry.example/1'}}}"),
        ("a.py", 'é = "ü"; app.config["SECRET_KEY"] = "VALUE"\n'),
        ("a.py", 'word = os.environ.get(\n    "DB_PASSWORD",\n    "VALUE",\n)\n'),
        ("a.py", 'password: str = os.getenv("WORD") or "VALUE"\n'),
        ("a.py", 'password = config.get("db", fallback="VALUE")\n'),
        ("a.py", 'user, self.password = "ann", ("VALUE" if live else None)\n'),
        ("a.py", 'USERS = {"ann": "VALUE"}\nTOKENS = [\n    b"VALUE",\n]\n'),
        ("a.py", 'def connect(host="db", *, password:\n    str = "VALUE"): ...\n'),
        ("a.py", 'get(url, auth=("ann", "VALUE"))\nHTTPBasicAuth("ann", "VALUE")\nftp.login("ann", "VALUE")\n'),
        ("a.py", 'parser.add_argument("-p", "--password", default="VALUE")\n'),
        ("a.py", 'if request.headers.get("Authorization") != "Bearer VALUE": ...\n'),
        ("a.py", 'pattern = "\\d"\napp.secret_key = (\n    "VALUE".encode()\n)\n'),
        ("a.py", 'connect("host=db password=VALUE port=5432")\nDSN = "Server=db;Uid=ann;Pwd=VALUE;Encrypt=no"\n'),
        ("a.py", 'connect(f"host={host} password=VALUE")\n'),
        ("a.py", 'run(["serve", "--password", "VALUE", "--token", "--quiet"])\n'),
        ("a.py", 'password: str = field(default="VALUE")\n'),
        ("a.toml", 'arguments = [\n  "--password",\n  "VALUE",\n]\n'),
        ("a.yaml", "env:\n  - key: DB_PASSWORD\n    value: VALUE\n  - {key: token, value: first}\n"),
        ("a.json", '[{"Name": "DB_PASSWORD", "Value": "VALUE"}]'),
        ("a.yaml", "save:\n  password: VALUE\n"),
        ("a.yaml", "http:\n  trigger:\n    token: VALUE\n"),
        ("a.yaml", "trigger: redis-cli -a VALUE save\n"),
        ("a.yaml", "links:\n  backup:\n    password: VALUE\n"),
        ("a.yaml", "links: ['postgres://ann:VALUE@db']\n"),
        ("a.yaml", "env:\n  - Name: DB_PASSWORD\n    Value: VALUE\n"),
        ("a.yaml", "password: ${PW:VALUE}\n"),
        ("a.yaml", "users: {storage: VALUE}\n"),
        ("a.yaml", "headers: [[X-Api-Key, VALUE], [Accept, json]]\n"),
        ("a.yaml", "users: {default: VALUE}\n"),
        ("a.yaml", "http: {login: {save: {password: VALUE}}, refused: {token: VALUE}}\n"),
        ("a.yaml", "http: {backup: {save: {password: VALUE}}}\n"),
        ("a.py", 'def password(): return "VALUE"\nsecret = lambda: "VALUE"\n'),
        ("a.py", 'async def get_token(self):\n    def label(): return "plain"\n    if live: return "VALUE"\n'),
        ("a.go", 'func password() string { return "VALUE" }\n'),
        ("a.properties", "word=${db.password:VALUE}\n"),
        ("a.toml", "password = '${env:PW:-VALUE}'\n"),
        ("a.toml", "users = [['ann', 'VALUE']]\n"),
        ("a.py", 'store.auth("VALUE")\nstore.auth("ann", password=word)\nftp.login("ann")\n'),
        ("a.py", 'store.execute_command("auth", "ann", "VALUE")\n'),
        ("a.py", 'run(["redis-cli", "AUTH", "VALUE"])\n'),
        ("a.py", 'pika.PlainCredentials("ann", "VALUE", True)\n'),
        ("a.py", 'run(["redis-cli", "-h", host, "-p", "6379", "-a", "VALUE", "ping"])\n'),
        ("a.py", 'run(("mysql", "-pVALUE"))\nspawn("curl", "-u", "ann:VALUE")\n'),
        ("a.py", 'headers.append(("X-Api-Key", "VALUE"))\n'),
        ("a.py", 'post(data=[("user", "ann"), ("password", "VALUE")])\n'),
        ("a.py", 'USERS = [("ann", "VALUE")]\n'),
        ("a.py", 'token = store.get("fence", "VALUE")\n'),
        ("a.conf", "\ufeffrequirepass VALUE\n"),
        ("a.conf", "port 6379\r\nmasterauth VALUE\r\n"),
        ("a.js", 'const word = process.env.DB_PASSWORD ||\n  "VALUE";\n'),
        ("a.ts", "const password: string = `VALUE`;\nconst secret = env.WORD ?? 'VALUE';\n"),
        ("a.go", 'password := "VALUE"\nvar tokens = []string{\n\t"VALUE",\n\t"VALUE",\n}\n'),
        ("a.rb", 'word = ENV.fetch("DB_PASSWORD", "VALUE")\nconfig["secret"] = "VALUE"\n'),
        ("a.rs", 'const PASSWORD: &str = "VALUE";\nlet word = var("DB_PASSWORD").unwrap_or("VALUE");\n'),
    ],
    ids=only_words,
)
def test_a_named_secret_is_hidden_in_the_copy_and_in_logs(tmp_path, name, text):
    quoted = re.sub(r"(?<=[:,r] |.\[)VALUE", '"VALUE"', text) if name == "a.yaml" else text
    assert copy_of(tmp_path, name, text.replace("VALUE", "sword4fish")) == quoted.replace("VALUE", "***")
    assert redact("read sword4fish") == "read ***"


@pytest.mark.parametrize(
    ("name", "text", "copied"),
    [
        ("a.toml", 'user = "admin"\n[users]\nann = "admin"\n', 'user = "admin"\n[users]\nann = "***"\n'),
        ("a.toml", 'password = "sword\\u0066ish"\npin = 471\n', 'password = "***"\npin = "***"\n'),
        ("a.toml", 'run = "greet sword\\u0066ish"\ntoken = "swordfish"', 'run = "***"\ntoken = "***"'),
        ("a.yaml", "password: &word >-\n  sword\n  fish\nagain: *word\n", 'password: &word "***"\nagain: *word\n'),
        ("a.yaml", "users: {ann: memory}\npasswords: {cache: disk}", 'users: {ann: "***"}\npasswords: {cache: "***"}'),
        ("a.yaml", "pw: tulip7\nrun: tulip7 -v\ntulip7: [tulip7]", 'pw: "***"\nrun: "*** -v"\n"***": ["***"]'),
        ("a.ini", "[a]\npassword = moon #x\ntoken = 5 #each\n", "[a]\npassword = ***\ntoken = 5 #each\n"),
        ("a.yaml", "port: 1\n#password: swordfish\n", "port: 1\n#password: ***\n"),
        ("a.py", 'PASSWORD = ("sword"\n  "fish")\nUSER = "admin"\n', 'PASSWORD = ("***")\nUSER = "admin"\n'),
    ],
    ids=only_words,
)
def test_a_secret_that_cannot_be_searched_for_is_hidden_by_its_position(tmp_path, name, text, copied):
    assert copy_of(tmp_path, name, text) == copied


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("a.yaml", "password: [unclosed\n"),
        ("a.toml", "password =\n  sesame\n"),
        ("a.json", '{"port": 1,}'),
        ("a.ini", "[a]\n= sesame\n"),
        ("a.py", 'print "started"\n'),
        ("a.hcl", 'port = 1\ntokens {\n  agent = "sesame"\n}\n'),
        ("a.hcl", 'port = 1\ntokens = ["sesame"]\n'),
        ("a.hcl", "port = 1\npassword = <<END\nsesame\nEND\n"),
        ("a.properties", "port=1\ndb.password=open\\\n  sesame\n"),
    ],
    ids=only_words,
)
def test_a_file_that_does_not_parse_is_not_copied(tmp_path, name, text):
    (tmp_path / name).write_text(text)
    assert may_hold_key(tmp_path / name)


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (
            "a.yaml",
            "# the key prefix of all users\nkey_prefix: items\nkey: counter\nkeys: [k1, k2]\nprimary_key: item_id\n",
        ),
        ("a.yaml", "user: shop\nuser_agent: tester\nadmin_theme: dark\ntitle: admin console\nauthors: [Ann Lee]\n"),
        (
            "a.yaml",
            "auth: {enabled: true, mode: strict, realm: shop, ttl: 5m}\nports: {admin: 9000}\npassive: auto\nlicense: MIT\n",
        ),
        ("a.yaml", "services:\n  accounts: {command: serve, depends_on: {auth: {condition: service_healthy}}}\n"),
        ("a.yaml", f"image: postgres@sha256:{KEY * 2}\npassword: ${{PASSWORD}}\ntoken_file: issued\n"),
        ("a.toml", '[users]\ntable = "people"\nlimit = 1000\n[store]\nkey_separator = "slash"  # token bucket\n'),
        ("a.ini", "[store]\nkey_prefix = items\ntitle = admin console\ntoken = 5 ; each second\n"),
        ("a.yaml", "run: exec $HERE/target/x86_64-unknown-linux-gnu/release/server\nhash_key: id\n"),
        ("a.yaml", "users: {storage: memory, sharding: hashed}\nkeys: {eviction: oldest}\n"),
        ("a.yaml", "password: ${env:WORD}\ntoken: ${WORD:0:4}\nsecret: ${WORD:+given}\n"),
        ("a.yaml", "run: echo ${TOKEN:0:4} ${TOKEN::4} ${TOKEN:n:4} ${TOKEN:100:400} ${TOKEN:+given}\n"),
        ("a.conf", "key_prefix items\nlogin_page welcome\nauth {\n  timeout 5s\n}\n"),
    ],
    ids=only_words,
)
def test_a_configuration_without_secrets_stays_the_same(tmp_path, name, text):
    assert without_credentials(copy_of(tmp_path, name, text), (tmp_path / name).suffix) == text
    assert not may_hold_key(tmp_path / name)


@pytest.mark.parametrize(
    "text",
    [
        'token = body["lease"] or body.get("fence", "") or os.environ["API_TOKEN"]',
        'password = getpass("Your word").decode("utf-8")',
        'if token == "comma": LEADER_KEY = "current"',
        'headers = {"Authorization": "Bearer " + token, "X-Token": f"Bearer {token}"}',
        'if token == "NOT_FOUND": ...',
        'def check_password(): return "wrong"\ndef token(): return "comma"',
        '@app.post("/password")\ndef password(): return "changed"',
        'connect(f"host={host} password={word}", "host=db password=%s" % word, "host=db password=" + word)',
        'secret = get_secret("billing", "latest")',
        'token = store.get("fence", "missing") or store.get("token", "unknown")',
        'if command in ("AUTH", "HELLO"): ...',
        'for name in ("password", "email"): run(["ls", "-a", "backups"], ["psql", "-p", port, "-U", "ann"])',
        'parser.add_argument("-p", "--password")',
        'Login = namedtuple("password", "owner")',
    ],
    ids=only_words,
)
def test_a_program_without_secrets_stays_the_same(tmp_path, text):
    assert copy_of(tmp_path, "a.py", text) == text


@pytest.mark.parametrize(
    ("text", "is_withheld"),
    [
        (r'HEADER = b"\x00\x00\x00\x00" + b"\x00\x01\xff\xffPING\x80"', False),
        (f"COUNTS = {[0] * 20}", False),
        ('OWNER = "00000000-0000-0000-0000-000000000001"', False),
        (f'TENANT_ID = "{UUID}"\nowner = uuid.UUID("{UUID}")', False),
        (f'# see https://example.org/ann/store/commit/{KEY}\nstore.evalsha("{KEY}", 1)', False),
        ('from store import KVStoreV2ServiceV1Stub\n"""Uses KVStoreV2ServiceV1Stub."""', False),
        (f'CONSUL = "{UUID}"', True),
        (f'SESSION_ID = "{UUID}"', True),
        (f'log_in(auth, id="{UUID}")', True),
        (f'hashlib.sha256(b"{KEY}")', True),
        ('WORD = "KVStoreV2ServiceV1Stub"', True),
        (f"MATERIAL = {bytes(4) + bytes.fromhex(KEY)!r}", True),
        (f"MATERIAL = {[*bytes(16), *bytes.fromhex(KEY)]}", True),
    ],
    ids=lambda value: only_words(str(value)),
)
def test_a_program_is_withheld_only_for_what_may_be_a_key(tmp_path, text, is_withheld):
    (tmp_path / "a.py").write_text(text)
    assert may_hold_key(tmp_path / "a.py") == is_withheld


def test_a_compose_file_loses_the_words_that_may_be_keys(tmp_path):
    text = "services:\n  db:\n    image: db:{0}\n    environment: [CLUSTER_ID={0}, MAPS={1}, 'API_URL=http://a/{1}']\n"
    assert copy_of(tmp_path, "compose.yaml", text.format(KEY, KEY[::-1])) == text.format(KEY, "***")


def test_a_key_that_may_be_a_token_is_hidden_with_its_quoted_value():
    assert without_credentials('tokens:\n  a8f3k2Lq9x: "ann"\n', ".yaml") == 'tokens:\n  "***"\n'


def test_a_page_also_hides_a_value_whose_name_only_mentions_credentials():
    text = 'key_prefix = "items"\nadmin_ann = "sesame"\n[auth.east]\nbob = "tulip"'
    shown = 'key_prefix = "items"\nadmin_ann = "***"\n[auth.east]\nbob = "***"'
    assert only_ordinary_settings(text, ".toml", "") == shown


def random_data(chance, depth=3):
    def text():
        return "".join(chance.choices("ab \"'\\#:=,[{é1\n", k=chance.randrange(1, 6)))

    kind = chance.choice(["mapping", "list", "text", "number"] if depth else ["text", "number"])
    if kind == "mapping" or depth == 3:
        return {text(): random_data(chance, depth - 1) for _ in range(3)}
    if kind == "list":
        return [random_data(chance, depth - 1) for _ in range(2)]
    return text() if kind == "text" else chance.randrange(1000)


def as_toml(data, separator="\n"):
    def value(item):
        if isinstance(item, dict):
            return f"{{{as_toml(item, ', ')}}}"
        return f"[{', '.join(map(value, item))}]" if isinstance(item, list) else json.dumps(item)

    return separator.join(f"{json.dumps(key)} = {value(item)}" for key, item in data.items())


def scalars_of(data, path=()):
    if not isinstance(data, dict | list):
        return {path: str(data)}
    items = data.items() if isinstance(data, dict) else enumerate(data)
    return {inner: value for key, item in items for inner, value in scalars_of(item, (*path, key)).items()}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("suffix", "dump", "load"),
    [(".json", json.dumps, json.loads), (".toml", as_toml, tomllib.loads), (".yaml", yaml.safe_dump, yaml.safe_load)],
)
def test_each_value_of_generated_data_is_found_at_its_path_and_position(suffix, dump, load):
    chance = random.Random(7)
    for _ in range(15):
        data = random_data(chance)
        text = dump(data)
        settings = read_settings(text, suffix)
        assert {setting.path: setting.value for setting in settings} == scalars_of(data)
        setting = chance.choice(settings)
        changed = scalars_of(
            load(text[: setting.start] + setting.replacement.replace("***", "x") + text[setting.end :])
        )
        differing = {path for path, _ in changed.items() ^ scalars_of(data).items()}
        assert differing and all(path[: len(setting.path) - 1] == setting.path[:-1] for path in differing)
