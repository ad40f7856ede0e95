"""Database URLs are understood as people paste them, and no message or case contains their password."""

from __future__ import annotations

import traceback
from pathlib import Path
from urllib.parse import quote

import pytest
from click.testing import CliRunner
from hypothesis import given, settings
from hypothesis import strategies as st
from inline_snapshot import snapshot

import rashomon
from rashomon.cli.main import main
from rashomon.common import database_url
from rashomon.common.database_url import is_database_url, normalize, parse_url
from rashomon.common.errors import BadInput
from rashomon.harness.campaign.case_names import matching_cases
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.runs.replay import check_replayable
from rashomon.harness.systems.by_name import make_system
from rashomon.secrets.redact import redact_input


@pytest.fixture(autouse=True)
def no_remembered_passwords(monkeypatch):
    monkeypatch.setattr(database_url, "_secrets_by_url", {})


@pytest.mark.parametrize(
    ("given", "stored", "password"),
    [
        ("postgres://app:pw@db:5432/shop", "postgresql://app@db:5432/shop", "pw"),
        ("postgresql://app:50%off%2541@db/shop", "postgresql://app@db/shop", "50%off%41"),
        (" postgresql+psycopg://app:p%40w@db/shop\n", "postgresql://app@db/shop", "p@w"),
        ("postgresql://app:a@b/c:d#e?f%g@db/shop?sslmode=require", "postgresql://app@db/shop?sslmode=require", "a@b/c:d#e?f%g"),
        ("postgresql://app:12?c=d@db/shop", "postgresql://app@db/shop", "12?c=d"),
        ("jdbc:postgresql://db:5432/shop?user=me@home&password=a@b#c", "postgresql://me%40home@db:5432/shop", "a@b#c"),
        ("postgresql://me@azure:pw@[::1]:5432,db2/shop", "postgresql://me%40azure@[::1]:5432,db2/shop", "pw"),
        ("postgresql://%2Frun%2Fpostgresql/shop", "postgresql://%2Frun%2Fpostgresql/shop", None),
        ("postgresql:///shop?host=/run/postgresql&sslpassword=key", "postgresql:///shop?host=/run/postgresql", None),
        ('"postgres://app:pw@db/shop"\r\n', "postgresql://app@db/shop", "pw"),
        ("\ufeff'mysql2://app:p'w@db/shop'", "mysql://app@db/shop", "p'w"),
        ("postgresql://", "postgresql://", None),
        ("mariadb+pymysql://root:@db/shop?ssl-mode=REQUIRED", "mysql://root@db/shop?ssl_mode=REQUIRED", None),
        ("mysql://db/shop?passwd=pw&socket=/run/my.sock", "mysql://db/shop?unix_socket=/run/my.sock", "pw"),
        ("jdbc:postgresql://db/shop?ssl=true", "postgresql://db/shop?sslmode=verify-full", None),
        ("jdbc:postgresql://db/shop?ssl&password=pw", "postgresql://db/shop?sslmode=verify-full", "pw"),
        ("jdbc:postgresql://db/shop?ssl=", "postgresql://db/shop?sslmode=verify-full", None),
        ("jdbc:postgresql://db/shop?ssl=FALSE", "postgresql://db/shop?sslmode=prefer", None),
        ("jdbc:postgresql://db/shop?ssl=true&sslmode=Require", "postgresql://db/shop?ssl=true&sslmode=require", None),
        ("jdbc:mariadb://db/shop?useSsl=true", "mysql://db/shop?ssl_mode=verify_identity", None),
        ("postgresql://db/shop?ssl=true", "postgresql://db/shop?ssl=true", None),
        ("postgresql+psycopg://app:pw@/shop?host=a:5432&host=b:5433", "postgresql://app@a:5432,b:5433/shop", "pw"),
        ("postgresql:///shop?host=a&host=/run/pg&host=[::1]:5", "postgresql://a,%2Frun%2Fpg,[::1]:5/shop", None),
        ("postgresql:///shop?host=a:5433", "postgresql://a:5433/shop", None),
        ("postgresql:///shop?host=::1&port=5433", "postgresql:///shop?host=::1&port=5433", None),
        ("postgresql://db/shop?oauth_client_id=a&oauth_client_secret=b@c", "postgresql://db/shop?oauth_client_id=a", None),
        ("postgresql://db/shop?scram_client_key=a+b=&scram_server_key=c", "postgresql://db/shop", None),
        ("postgresql://app:pw@db/shop?schema=public&connection_limit=5&pgbouncer=true", "postgresql://app@db/shop", "pw"),
        ("jdbc:postgresql://db/shop?currentSchema=sales&ApplicationName=a", "postgresql://db/shop?options=-csearch_path%3Dsales", None),
        ("jdbc:postgresql://a,b/shop?targetServerType=primary", "postgresql://a,b/shop?target_session_attrs=read-write", None),
        ("jdbc:mysql://db/shop?password=pw&useSSL=false&serverTimezone=UTC", "mysql://db/shop?ssl=false", "pw"),
        ("jdbc:mysql://db/shop?requireSSL=true&verifyServerCertificate=true", "mysql://db/shop?ssl=true&ssl_mode=verify_ca", None),
        ("jdbc:mariadb:sequential://a:3307,b:3308/shop?user=app", "mysql://app@a:3307,b:3308/shop", None),
        ("app:p@w%41/(x)@tcp(db:3307)/shop?parseTime=true&loc=Local", "mysql://app@db:3307/shop", "p@w%41/(x)"),
        ("mysql://app:pw@tcp([::1]:3307)/shop?tls=true", "mysql://app@[::1]:3307/shop?ssl_mode=verify_identity", "pw"),
        ("app:pw@/shop", "mysql://app@127.0.0.1:3306/shop", "pw"),
        ("jdbc:postgresql://app:pw@/shop?pool_max_conn_lifetime=1h", "postgresql://app@/shop", "pw"),
        ("postgres://db/shop?sslmode=no-verify&supa=base-pooler.x", "postgresql://db/shop?sslmode=require", None),
        ('mysql://db/shop?ssl={"rejectUnauthorized":true}', "mysql://db/shop?ssl_mode=verify_identity", None),
        ("root@unix(/run/my.sock)/shop", "mysql://root@%2Frun%2Fmy.sock/shop", None),
        ("sqlite:///my data.db", "sqlite:////campaigns/my%20data.db", None),
        ("sqlite+pysqlite:////data/50%.db", "sqlite:////data/50%25.db", None),
    ],
)  # fmt: skip
def test_a_url_is_stored_without_its_password(given, stored, password):
    assert normalize(given, Path("/campaigns")) == stored
    assert normalize(stored, Path("/elsewhere")) == stored
    assert parse_url(stored).secrets.get("password") == password
    assert password is None or password not in repr(parse_url(stored))


@pytest.mark.long
@settings(max_examples=100, deadline=None)
@given(st.text("@/:#?%&=,[] 1zé", min_size=1, max_size=12))
def test_special_characters_in_a_password_work_with_and_without_encoding(password):
    for spelling in (quote(password, safe=""), *([] if "%11" in password else [password])):
        url = parse_url(f"postgresql://app:{spelling}@db:5432/shop?sslmode=require")
        assert (str(url), url.secrets["password"]) == ("postgresql://app@db:5432/shop?sslmode=require", password)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("given", "stored", "password"),
    [
        ("host=db port=5433 user=app password=p&w@;a=b dbname=shop", "postgresql://app@db:5433/shop", "p&w@;a=b"),
        ("host = a,::1 port=5 password='x \\' loc=1' TimeZone=UTC", "postgresql://a:5,[::1]:5", "x ' loc=1"),
        ("dbname=shop host=/run/pg sslmode=disable", "postgresql://%2Frun%2Fpg/shop?sslmode=disable", None),
        ("host=db search_path=app dbname=shop", "postgresql://db/shop?options=-csearch_path%3Dapp", None),
        ("host=db search_path = 'a, b'", "postgresql://db?options=-csearch_path%3Da,%5C%20b", None),
        ("host=db password='x search_path=y'", "postgresql://db", "x search_path=y"),
        ("service=shop connect_timeout=3", "postgresql://?service=shop&connect_timeout=3", None),
    ],
)
def test_the_keywords_of_libpq_are_stored_as_a_url(given, stored, password):
    assert is_database_url(given)
    test_a_url_is_stored_without_its_password(given, stored, password)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("host=db sslmod=require", 'invalid connection option "sslmod"'),
        ("host=db password=my SECRET", "put a value with spaces in single quotes"),
        ("host=a,b,c port=1,2", "one for each host"),
        ("Host=db;Username=app;Password=SECRET", "write postgresql://USER@"),
        ("server=db;uid=app;pwd=SECRET", "write postgresql://USER@"),
        ("app:SECRET@tcp(db)/shop?parseTim=true", "the unsupported parameter 'parseTim'"),
    ],
)
def test_a_wrong_connection_string_is_rejected_without_its_password(text, message):
    assert is_database_url(text)
    with pytest.raises(BadInput, match=message) as error:
        parse_url(text)
    assert "SECRET" not in str(error.value)


@pytest.mark.slow
def test_every_parameter_of_libpq_is_accepted():
    import psycopg

    for option in psycopg.pq.Conninfo.get_defaults():
        name = option.keyword.decode()
        url = parse_url(f"postgresql://db/shop?{name}=1")
        assert "1" in (url.user, url.parameters.get(name), url.secrets.get(name))
        assert option.dispchar != b"*" or name in url.secrets


@pytest.mark.parametrize(
    ("url", "message"),
    [
        ("jdbc:mysql://db/shop?sessionVariables=sql_log_bin=0", "the unsupported parameter 'sessionVariables'"),
        ("jdbc:mysql://db/shop?serverTimezone=UTC&password=b&useSLL=true", "parameter 3 of"),
        ("mysql://db/shop?tls=custom", "the unsupported parameter 'tls'"),
        ("jdbc:postgresql://db/shop?ssl=yes", "must be true or false"),
        ("postgresql:///shop?host=a&port=1&host=b&port=2", "write host=HOST:PORT for each"),
    ],
)
def test_a_parameter_that_cannot_be_honored_is_named(url, message):
    with pytest.raises(BadInput, match=message):
        parse_url(url)


def campaign(tmp_path, text):
    (tmp_path / "c.yaml").write_text(text)
    return load_campaign(tmp_path / "c.yaml")


@pytest.mark.slow
def test_a_campaign_takes_the_url_from_the_environment(tmp_path, monkeypatch):
    monkeypatch.setenv("SHOP_URL", "mysql://app:SECRET@db/shop")
    (case,) = campaign(tmp_path, "systems: {$SHOP_URL: {isolation: READ-COMMITTED}}")
    assert (case.system.name, case.replicas, case.workload.name) == ("mysql://app@db/shop", 1, "list-append")
    assert case.system.options == {"isolation": "read committed"}
    assert "SECRET" not in case.as_yaml()
    database_url._secrets_by_url.clear()  # as in a later process that replays the run
    assert parse_url(case.system.name).secrets == {"password": "SECRET"}
    assert parse_url("mysql://app@other/shop").secrets == {}


URL = "postgresql://app:SECRET@db/shop"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("text", "message"),
    [
        (
            f"systems: {URL}\nworkloads: register",
            snapshot(
                "c.yaml:1: a database URL works only with the transaction workloads bank, list-append and rw-register, not with register"
            ),
        ),
        (
            f"systems: {URL}\nfaults: kill",
            snapshot(
                "c.yaml:2: kill: the replicas of postgresql://app@db/shop were not started by Rashomon, so it will not stop them: use a fault on the clients' links, or a system description with `run`"
            ),
        ),
        (
            f"systems: {URL}\ncluster: simulated",
            snapshot("c.yaml:1: postgresql://app@db/shop cannot run on a simulated cluster: use `cluster: local`"),
        ),
        (
            f"systems: {{{URL}: {{isolation: 'serializable; DROP TABLE x'}}}}",
            snapshot(
                "c.yaml:1: system 'postgresql://app@db/shop', isolation 'serializable; drop table x': input should be 'read uncommitted', 'read committed', 'repeatable read' or 'serializable'"
            ),
        ),
        (
            "systems: sqlite:///x.db\nfaults: {latency: {links: clients}}",
            snapshot(
                "c.yaml:2: SQLite is a file without a server or a network, so no fault can affect it: remove the faults"
            ),
        ),
        (
            "systems: postgresql:///shop?host=/run\nfaults: {latency: {links: clients}}",
            snapshot(
                "c.yaml:2: faults cannot affect a Unix socket: put HOST:PORT into the database URL, or remove the faults"
            ),
        ),
        (
            "systems: 'sqlite:///:memory:'",
            snapshot(
                "c.yaml:1: a SQLite URL must name a file that all clients can open: write sqlite:///FILE for a relative path, or sqlite:////DIRECTORY/FILE for an absolute path"
            ),
        ),
        (
            "systems: $NO_SUCH_URL",
            snapshot(
                "c.yaml:1: the environment variable NO_SUCH_URL is not set: set it to a database URL, such as postgresql://USER@HOST:PORT/DATABASE, mysql://USER@HOST:PORT/DATABASE or sqlite:///FILE"
            ),
        ),
        (
            "systems: mongodb://app:SECRET@db/shop",
            snapshot(
                "c.yaml:1: mongodb:// is not a supported kind of database URL: write postgresql://USER@HOST:PORT/DATABASE, mysql://USER@HOST:PORT/DATABASE or sqlite:///FILE"
            ),
        ),
        (
            "systems: postgresql://app:SECRET/shop",
            snapshot(
                "c.yaml:1: the database URL has no valid HOST:PORT, such as db:5432 or [::1]:5432: check that `@` follows the password, and percent-encode any special characters in the password, such as %40 for @ and %26 for &"
            ),
        ),
        (
            "systems: postgresql://db/shop?password=a&SECRET=b",
            snapshot(
                "c.yaml:1: parameter 2 of the database URL is not supported: remove it, or percent-encode any special characters in the password, such as %40 for @ and %26 for &"
            ),
        ),
        (
            "systems: postgresql://db/shop?shema=public",
            snapshot(
                "c.yaml:1: the database URL has the unsupported parameter 'shema': remove it; the supported parameters are those of libpq, such as sslmode"
            ),
        ),
        (
            "systems: app:SECRET@db/shop",
            snapshot(
                "c.yaml:1: the system is not a valid database URL: write postgresql://USER@HOST:PORT/DATABASE, mysql://USER@HOST:PORT/DATABASE or sqlite:///FILE"
            ),
        ),
        (
            "systems: [postgresql://app:12,SECRET@db/shop]",
            snapshot(
                "c.yaml:1: not valid YAML: put the database URL in quotes, since characters such as , ? [ { have a meaning in YAML"
            ),
        ),
    ],
)
def test_a_mistake_gets_one_sentence(tmp_path, text, message):
    with pytest.raises(BadInput) as error:
        campaign(tmp_path, text)
    assert str(error.value).removeprefix(f"{tmp_path}/") == message
    assert "SECRET" not in str(error.value)


@pytest.mark.parametrize(
    "text",
    [
        "systems: [postgresql://app:a{*SECRET@db/shop]",
        "systems: [postgresql://app:a@b,SECRET@db/shop]",
        "systems: postgresql://app:a #SECRET@db/shop",
        "systems: postgresql:/app:SECRET@db/shop",
        "systems: host=db password=a SECRET",
        f"systems:\n  {URL}: {{}}\n  {URL}: {{}}",
        f"systems: {{postgresql: {URL}}}",
        f"systems: {{{URL}: {{password: SECRET}}}}",
        f"systems: {{{URL}: {{bugs: [x]}}}}",
        f"system: {URL}",
        f"systems: {URL}\n  x: 1",
        f"systems: {URL}\nfaluts: kill",
        f"systems: {URL},mysql://app:pw@other/shop",
        "systems: raft\nworkloads: postgresql://app:12SECRET x@db/shop",
        f"{URL}: x",
        *(f"systems: raft\n{key}: {URL}" for key in ("workloads", "faults", "seeds", "name", "machine", "expect")),
        f"systems: raft\ncluster: postgresql://app:{'SECRET' * 12}@db/shop",
    ],
)
def test_no_error_quotes_the_password(tmp_path, text):
    (tmp_path / "c.yaml").write_text(text)
    with pytest.raises(BadInput) as error:
        rashomon.run(tmp_path / "c.yaml")
    assert "SECRET" not in printed(error)


def printed(error):
    """Return what Python and `pytest --showlocals` print for an exception, without the frame of the test."""
    error.traceback = error.traceback[1:]
    by_pytest = error.getrepr(funcargs=True, showlocals=True, truncate_locals=False)
    return "".join(traceback.format_exception(error.value)) + str(by_pytest)


@pytest.mark.parametrize(
    "name", [":memory:", "sqlite::memory:", "sqlite:///file::memory:", "jdbc:sqlite:x", "sqlite:x.db"]
)
def test_other_names_for_a_sqlite_database_get_the_right_form(name):
    with pytest.raises(BadInput, match="write sqlite:///FILE for a relative path"):
        make_system(name)


def test_a_file_that_is_not_a_database_is_rejected_unchanged(tmp_path):
    (tmp_path / "notes.txt").write_text("some text\n" * 20)
    with pytest.raises(BadInput, match="is not a SQLite database"):
        make_system(f"sqlite:///{tmp_path}/notes.txt").check_access()
    assert [file.read_text() for file in tmp_path.iterdir()] == ["some text\n" * 20]


@pytest.mark.slow
def test_only_accepts_the_url_as_the_campaign_spells_it(tmp_path):
    cases = campaign(tmp_path, f"systems: ['{URL}', '{URL}2']")
    assert matching_cases(cases, URL, "--only") == cases[:1]
    with pytest.raises(BadInput) as error:
        matching_cases(cases, f"{URL}3", "--only")
    assert redact_input(str(error.value)) == str(error.value)
    assert str(error.value).startswith(
        "--only 'postgresql://app:***@db/shop3' matches no case: the cases are postgresql://app@"
    )


@pytest.mark.slow
@pytest.mark.parametrize("command", ["", "run", "explore", "replay", "up", "check-client", "check", "isolation x"])
def test_a_url_in_the_wrong_place_is_not_echoed(command, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    result = CliRunner().invoke(main, [*command.split(), URL])
    assert result.exit_code == 3
    assert "SECRET" not in result.output


@pytest.mark.slow
@pytest.mark.parametrize("given", [URL, [URL], {"systems": {URL}}, {"systems": URL, "workloads": "register"}])
def test_a_url_that_a_python_program_passes_as_a_campaign_is_not_echoed(given):
    with pytest.raises(BadInput) as error:
        rashomon.run(given)
    assert "SECRET" not in printed(error)


@pytest.mark.slow
def test_invalid_options_of_a_cluster_do_not_echo_its_url():
    with pytest.raises(BadInput) as error:
        rashomon.cluster(URL, options={"isolation": "none"})
    assert "SECRET" not in printed(error)


def test_addresses_are_not_mistaken_for_passwords():
    text = "cannot reach http://db:8000/kv, mysql://app@[::1]:3306/shop or mysql://app@db:3306?ssl=true: write to me@example.org"
    assert redact_input(text) == text


@pytest.mark.slow
def test_a_run_from_someone_else_does_not_choose_the_database(tmp_path):
    (case,) = campaign(tmp_path, "systems: sqlite:///theirs.db")
    case.save(tmp_path / "run.yaml")
    with pytest.raises(BadInput, match="--trust"):
        check_replayable(tmp_path, trust=False)
    check_replayable(tmp_path, trust=True)
    assert not (tmp_path / "theirs.db").exists()
