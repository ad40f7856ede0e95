"""Finds the credentials that a compose file sets for a database, and writes the code and commands that use them."""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass

import yaml

from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.compose.passwords import password_by_variable
from rashomon.harness.systems.compose.roles import database_of
from rashomon.init.compose.ports import is_sentinel_file
from rashomon.secrets.redact import known_secrets

_MYSQL = (
    "MARIADB_ROOT_PASSWORD MYSQL_ROOT_PASSWORD",
    "MARIADB_ROOT_USER MYSQL_ROOT_USER",
    "MARIADB_DATABASE MYSQL_DATABASE",
)
_MYSQL_USER = "MARIADB_PASSWORD MYSQL_PASSWORD", "MARIADB_USER MYSQL_USER", _MYSQL[2]
_ACCOUNTS = {
    "postgresql": [
        (
            "POSTGRES_PASSWORD POSTGRESQL_PASSWORD PATRONI_SUPERUSER_PASSWORD PGPASSWORD_SUPERUSER",
            "POSTGRES_USER POSTGRESQL_USERNAME POSTGRESQL_USER PATRONI_SUPERUSER_USERNAME",
            "POSTGRES_DB POSTGRESQL_DATABASE",
        ),
        ("PG_ROOT_PASSWORD", "", ""),
    ],
    "mariadb": [_MYSQL, _MYSQL_USER],
    "galera": [_MYSQL, _MYSQL_USER],
    "mongodb": [
        ("MONGO_INITDB_ROOT_PASSWORD MONGODB_ROOT_PASSWORD", "MONGO_INITDB_ROOT_USERNAME MONGODB_ROOT_USER", "")
    ],
    "redis": [("--requirepass REDIS_PASSWORD VALKEY_PASSWORD", "", "")],
    "redlock": [("--requirepass REDIS_PASSWORD VALKEY_PASSWORD", "", "")],
    "nats": [("--pass NATS_PASSWORD", "--user NATS_USERNAME", ""), ("--auth NATS_TOKEN", "", "")],
    "tarantool": [("TARANTOOL_USER_PASSWORD", "TARANTOOL_USER_NAME", "")],
}
"""For each built-in client, the accounts that images create: the variables or flags with the password, the user and the
database.
"""
_REDIS_FLAGS = ("REDIS_ARGS", "REDIS_EXTRA_FLAGS")
_DEFAULT_USERS = {"postgresql": "postgres", "mariadb": "root", "galera": "root"}
_ANY_PASSWORD = re.compile(
    r"\b(?!\w*(?:CLUSTER|ALLOW|STORE|KEY|SSL|TLS|QUORUM))(\w*(?:PASSWORD|_PASS|_TOKEN|_AUTH))(?:_FILE)?="
    r"(?!(?i:true|false|yes|no|none|simple|jwt)\b)\S"
)
"""Matches a variable with a password for clients. Switches, and the secrets of peers and of key files, do not match."""
_READ_PATRONI_PASSWORD = (
    "import sys, yaml; "
    'print(yaml.safe_load(open(sys.argv[1]))["postgresql"]["authentication"]["superuser"]["password"])'
)
_READ_VARIABLE = '''\
def variable(name: str, file: str) -> str:
    """Return the value of a variable in an environment file of the Compose project."""
    lines = Path(__file__).parent.joinpath(file).read_text("utf-8-sig")
    text = re.findall(rf"^ *(?:export +)?{re.escape(name)} *[=:](.*)", lines, re.MULTILINE)[-1].strip()
    return text[1:].rpartition(text[0])[0] if text.startswith(("'", '"')) else text.partition(" #")[0].strip()


'''
_TABLES = {
    "postgresql": "CREATE TABLE IF NOT EXISTS kv (key text PRIMARY KEY, value jsonb)",
    # MySQL's JSON type cannot be compared with a string. Before MySQL 5.7 and MariaDB 10.2, a key has at most 767 bytes.
    "mariadb": "CREATE TABLE IF NOT EXISTS `{0}`.kv (name VARBINARY(767) PRIMARY KEY, value LONGTEXT)",
    "galera": "CREATE TABLE IF NOT EXISTS `{0}`.kv (name VARBINARY(767) PRIMARY KEY, value LONGTEXT)",
}


@dataclass
class Login:
    """How a client logs in to a database service. The fields are empty as far as the compose file does not set them."""

    client: str
    user: str = ""
    password: str = ""
    database: str = ""
    source: str = ""
    """The variable, flag or file that sets the password."""

    @property
    def is_supported(self) -> bool:
        """Whether the built-in client can log in, and therefore defines `LOGIN`."""
        return self.client in _ACCOUNTS

    def as_python(self, project: Project, constant: str = "LOGIN") -> str:
        """Return the definition of a client's `LOGIN`. Only a password such as `postgres` is copied."""
        names = {"postgresql": {"database": "dbname"}, "mongodb": {"user": "username"}}.get(self.client, {})
        if self.client == "nats" and not self.user:
            names = {"password": "token"}
        has_database = self.client in ("postgresql", "mariadb")
        values = {"user": self.user, "database": has_database and self.database}
        code = {key: json.dumps(value, ensure_ascii=False) for key, value in values.items() if value}
        preamble, password = self.password_in_python(project)
        if self.password:
            code["password"] = password
        entries = ", ".join(f'"{names.get(key, key)}": {value}' for key, value in code.items())
        return f"{preamble}{constant}: dict[str, Any] = {{{entries}}}"

    def password_in_python(self, project: Project) -> tuple[str, str]:
        """Return the imports and functions that the client needs to get the password, and the expression that gets it."""
        origin = project.variables.origins.get(self.password) if self.password else None
        variables = (name for name, password in password_by_variable(project).items() if password == self.password)
        if origin is None and known_secrets().is_distinctive(self.password) and (variable := next(variables, "")):
            return "import os\n\n", f"os.environ[{json.dumps(variable)}]"
        if origin is None:
            return "", json.dumps(self.password, ensure_ascii=False)
        if origin.file is None:
            return "import os\n\n", f"os.environ[{json.dumps(origin.variable)}]"
        file = json.dumps(os.path.relpath(origin.file), ensure_ascii=False)
        preamble = "from pathlib import Path\n\n"
        if origin.variable:
            return f"import re\n{preamble}\n{_READ_VARIABLE}", f"variable({json.dumps(origin.variable)}, {file})"
        return preamble, f'Path(__file__).parent.joinpath({file}).read_text("utf-8-sig").strip()'

    @property
    def password_in_shell(self) -> str:
        """The shell expression that gets the password in the database's container, so that no script contains it."""
        if not self.source.isidentifier():
            return f'"$(python3 -c {shlex.quote(_READ_PATRONI_PASSWORD)} {shlex.quote(self.source)})"'
        return f'"$(cat ${self.source})"' if self.source.endswith("_FILE") else f'"${self.source}"'

    @property
    def create_table(self) -> str:
        """The SQL that creates the table of the built-in client."""
        needs_schema = self.client != "postgresql" and (self.user == "root" or not self.database)
        table = _TABLES[self.client].format(self.schema)
        return f"CREATE DATABASE IF NOT EXISTS `{self.schema}`; {table}" if needs_schema else table

    def query(self, statement: str, hosts: str = "127.0.0.1") -> str | None:
        """Return a command that executes SQL in the database's container, or None if the database has no SQL client."""
        password = self.password_in_shell
        if self.client == "postgresql":
            login = shlex.join(["-U", self.user, "-d", self.database])
            variable = f"PGPASSWORD={password} " if self.source else ""
            return f"{variable}psql -h {hosts} {login} -Atc {shlex.quote(statement)}"
        if self.client in _TABLES:
            login = shlex.join(["-u", self.user, *filter(None, [self.database])])
            program = "$(command -v mariadb || echo mysql)"
            variable = f"MYSQL_PWD={password} " if self.source else ""
            return f"{variable}{program} -h 127.0.0.1 {login} -Ne {shlex.quote(statement)}"
        return None

    @property
    def schema(self) -> str:
        """The MySQL database that holds the client's table. Replication is often limited to the project's database."""
        return self.database or "main"

    def assemble(self, port_by_replica: Mapping[str, int]) -> str | None:
        """Return the script that creates the table of the built-in client, or None if it needs no table."""
        ports = list(map(str, port_by_replica.values()))
        if self.client == "postgresql":
            primary = f"PGPORT={','.join(ports) if len(set(ports)) > 1 else ports[0]} PGTARGETSESSIONATTRS=read-write"
            return f"""{primary} {self.query(self.create_table, '$(echo $REPLICAS | tr " " ,)')}"""
        if self.client not in _TABLES:
            return None
        return f"MYSQL_TCP_PORT={ports[0]} {self.query(self.create_table)}"


def login_of(service: ComposeService, project: Project, client: str | None = None, wanted_user: str = "") -> Login:
    """Return the login of `client`, or of the service's usual client. If the client cannot use the service's password,
    only `source` is set. Of several accounts, that of `wanted_user` is preferred.
    """
    database = database_of(service)
    client = client or (database.client if database else "")
    if client == "postgresql" and database and database.title == "CockroachDB":
        return Login(client, "root", database="defaultdb")
    logins = []
    for passwords, users, databases in _ACCOUNTS.get(client, ()):
        source, password = _setting(service, project, passwords)
        default_user = "root" if client == "mongodb" and source else _DEFAULT_USERS.get(client, "")
        user = _setting(service, project, users)[1] or default_user
        name = _setting(service, project, databases)[1]
        if client == "postgresql":
            name = name or (user if "POSTGRES_USER" in service.environment else "postgres")
        logins.append(Login(client, user, password, name, source))
    if not logins:
        return Login(client, source=next(iter(_ANY_PASSWORD.findall(service.settings)), ""))
    if client == "postgresql":
        logins += _patroni_logins(service)
    return next((login for login in logins if login.source and wanted_user in ("", login.user)), logins[0])


def sentinel_login(service: ComposeService, project: Project) -> Login:
    source, password = _setting(
        service, project, "--requirepass REDIS_SENTINEL_PASSWORD VALKEY_SENTINEL_PASSWORD", True
    )
    return Login("redis", password=password, source=source)


def _patroni_logins(service: ComposeService) -> Iterator[Login]:
    for path, text in service.configuration_files.items():
        if "superuser" in text:
            with suppress(yaml.YAMLError, LookupError, TypeError, ValueError, RecursionError):
                account = yaml.safe_load(text)["postgresql"]["authentication"]["superuser"]
                password = str(account["password"])
                yield Login("postgresql", str(account.get("username", "postgres")), password, "postgres", path)


def _password_in_script(service: ComposeService, project: Project) -> str | None:
    """Return the `requirepass` that the command of Redis writes to a file or reads from a secret.

    The result is empty if the value is unknown, and None if the command sets no password.
    """
    script = " ".join(service.command)
    match = re.search(r"""requirepass[ '"]+\\?(\$\(cat [^)]*|[^\s'"]+)""", script)
    if match is None:
        return None
    value = match[1]
    if variable := re.fullmatch(r"\$\{?(\w+)\}?", value):
        assignment = re.search(rf"\b{variable[1]}=\\?(\$\(cat \S+)", script)
        value = assignment[1] if assignment else service.environment.get(variable[1], "")
    if secret := re.match(r"\$\(cat ([\w./-]+)", value):
        return project.secret(secret[1]) or ""
    return "" if value.startswith(("$", "--")) else value


def _setting(service: ComposeService, project: Project, names: str, is_sentinel: bool = False) -> tuple[str, str]:
    """Return the first of these variables and flags that a service sets, and its value, which is empty if unknown."""
    environment = service.environment
    arguments = [*service.command, *" ".join(environment.get(name, "") for name in _REDIS_FLAGS).split()]
    for text in service.configuration_files.values():
        if is_sentinel_file(text) == is_sentinel:
            arguments += [f"--{line.strip()}" for line in text.splitlines() if line.startswith("requirepass ")]
    for name in names.split():
        for word, following in zip(arguments, [*arguments[1:], ""], strict=False):
            if name.startswith("-") and (match := re.fullmatch(rf"{name}(?:[= ](.*))?", word)):
                value = (match[1] or following).strip('"')
                if variable := re.fullmatch(r"\$\{?(\w+)\}?", value):  # the container's shell replaces it
                    return name, environment.get(variable[1], "")
                if value.startswith("$("):
                    return name, _password_in_script(service, project) or ""
                return name, "" if value.startswith("--") else value
        if name == "--requirepass" and (password := _password_in_script(service, project)) is not None:
            return name, password
        if f"{name}_FILE" in environment:
            return f"{name}_FILE", project.secret(environment[f"{name}_FILE"]) or ""
        if name in environment:
            return name, environment[name]
    return "", ""
