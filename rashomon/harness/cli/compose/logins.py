"""Finds the credentials that a compose file sets for a database, and writes the code and commands that use them."""

from __future__ import annotations

import json
import os
import re
import shlex
from dataclasses import dataclass

from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.compose.roles import database_of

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
        )
    ],
    "mariadb": [_MYSQL, _MYSQL_USER],
    "galera": [_MYSQL, _MYSQL_USER],
    "mongodb": [
        ("MONGO_INITDB_ROOT_PASSWORD MONGODB_ROOT_PASSWORD", "MONGO_INITDB_ROOT_USERNAME MONGODB_ROOT_USER", "")
    ],
    "redis": [("--requirepass REDIS_PASSWORD VALKEY_PASSWORD", "", "")],
    "nats": [("--pass NATS_PASSWORD", "--user NATS_USERNAME", ""), ("--auth NATS_TOKEN", "", "")],
}
"""For each built-in client, the accounts that images create: the variables or flags with the password, the user and the
database.
"""
_DEFAULT_USERS = {"postgresql": "postgres", "mariadb": "root", "galera": "root"}
_ANY_PASSWORD = re.compile(r"\b(\w*(?:PASSWORD|_PASS|_TOKEN|_AUTH))(?:_FILE)?=\S")

_READ_VARIABLE = '''\
def variable(name: str, file: str) -> str:
    """Return the value of a variable in an environment file of the Compose project."""
    lines = Path(__file__).parent.joinpath(file).read_text("utf-8-sig")
    text = re.findall(rf"^ *(?:export +)?{re.escape(name)} *[=:](.*)", lines, re.MULTILINE)[-1].strip()
    return text[1:].rpartition(text[0])[0] if text.startswith(("'", '"')) else text.partition(" #")[0].strip()


'''
_TABLES = {
    "postgresql": "CREATE TABLE IF NOT EXISTS kv (key text PRIMARY KEY, value jsonb)",
    "mariadb": "CREATE TABLE IF NOT EXISTS {0}.kv (name VARBINARY(3000) PRIMARY KEY, value JSON)",
    "galera": "CREATE TABLE IF NOT EXISTS {0}.kv (name VARBINARY(3000) PRIMARY KEY, value BIGINT)",
}


@dataclass
class Login:
    """How a client logs in to a database service. The fields are empty as far as the compose file does not set them."""

    client: str
    user: str = ""
    password: str = ""
    database: str = ""
    source: str = ""
    """The variable or flag that sets the password."""

    def as_python(self, project: Project, port: int | None) -> str:
        """Return the definition of a client's `LOGIN`. A password from outside the compose file is not copied."""
        names = {"postgresql": {"database": "dbname"}, "mongodb": {"user": "username"}}.get(self.client, {})
        if self.client == "nats" and not self.user:
            names = {"password": "token"}
        has_database = self.client == "postgresql"  # the other clients name their database in each statement
        values = {
            "user": self.user,
            "database": has_database and self.database,
            "port": port,
            "password": self.password,
        }
        code = {key: json.dumps(value, ensure_ascii=False) for key, value in values.items() if value}
        preamble = ""
        if origin := project.variables.origins.get(self.password) if self.password else None:
            if origin.file is None:
                preamble, code["password"] = "import os\n\n", f"os.environ[{json.dumps(origin.variable)}]"
            else:
                file, preamble = (
                    json.dumps(os.path.relpath(origin.file), ensure_ascii=False),
                    "from pathlib import Path\n\n",
                )
                code["password"] = f'Path(__file__).parent.joinpath({file}).read_text("utf-8-sig").strip()'
                if origin.variable:
                    preamble = f"import re\n{preamble}\n{_READ_VARIABLE}"
                    code["password"] = f"variable({json.dumps(origin.variable)}, {file})"
        entries = ", ".join(f'"{names.get(key, key)}": {value}' for key, value in code.items())
        return f"{preamble}LOGIN: dict[str, Any] = {{{entries}}}"

    def query(self, statement: str, hosts: str = "127.0.0.1") -> str | None:
        """Return a command that executes SQL in the database's container, or None if the database has no SQL client."""
        password = f'"$(cat ${self.source})"' if self.source.endswith("_FILE") else f'"${self.source}"'
        if self.client == "postgresql":
            login = shlex.join(["-U", self.user, "-d", self.database])
            return (
                f"{f'PGPASSWORD={password} ' * bool(self.source)}psql -h {hosts} {login} -Atc {shlex.quote(statement)}"
            )
        if self.client in _TABLES:
            login = shlex.join(["-u", self.user, *filter(None, [self.database])])
            program = "$(command -v mariadb || echo mysql)"
            return f"{f'MYSQL_PWD={password} ' * bool(self.source)}{program} -h 127.0.0.1 {login} -Ne {shlex.quote(statement)}"
        return None

    @property
    def schema(self) -> str:
        """The MySQL database that holds the client's table. Only root can create one."""
        return self.database if self.user != "root" and self.database else "main"

    def assemble(self, port: int) -> str | None:
        """Return the script that creates the table of the built-in client, or None if it needs no table."""
        if self.client == "postgresql":
            primary = f"PGPORT={port} PGTARGETSESSIONATTRS=read-write"
            return f"""{primary} {self.query(_TABLES[self.client], '$(echo $REPLICAS | tr " " ,)')}"""
        if self.client not in _TABLES:
            return None
        create = "CREATE DATABASE IF NOT EXISTS main; " * (self.schema == "main")
        return f"MYSQL_TCP_PORT={port} {self.query(create + _TABLES[self.client].format(self.schema))}"


def login_of(service: ComposeService, project: Project) -> Login:
    """Return the login for a service. If no built-in client can use its password, only `source` is set."""
    database = database_of(service)
    client = database.client if database else ""
    logins = []
    for passwords, users, databases in _ACCOUNTS.get(client, ()):
        source, password = _setting(service, project, passwords)
        user = _setting(service, project, users)[1] or _DEFAULT_USERS.get(
            client, "root" * (client == "mongodb" and bool(source))
        )
        name = _setting(service, project, databases)[1]
        if client == "postgresql":
            name = name or (user if "POSTGRES_USER" in service.environment else "postgres")
        logins.append(Login(client, user, password, name, source))
    if not logins:
        return Login(client, source=next(iter(_ANY_PASSWORD.findall(service.settings)), ""))
    return next((login for login in logins if login.source), logins[0])


def _setting(service: ComposeService, project: Project, names: str) -> tuple[str, str]:
    """Return the first of these variables and flags that a service sets, and its value, which is empty if unknown."""
    environment = service.environment
    arguments = [*service.command, *environment.get("REDIS_ARGS", "").split()]
    arguments += [f"--{line.strip()}" for line in service.configuration.splitlines() if line.startswith("requirepass ")]
    for name in names.split():
        for word, following in zip(arguments, [*arguments[1:], ""], strict=False):
            if name.startswith("-") and (match := re.fullmatch(rf"{name}(?:[= ](.*))?", word)):
                value = (match[1] or following).strip('"')
                if variable := re.fullmatch(r"\$\{?(\w+)\}?", value):  # the container's shell replaces it
                    return name, environment.get(variable[1], "")
                return name, "" if value.startswith(("$(", "--")) else value
        if f"{name}_FILE" in environment:
            return f"{name}_FILE", project.secret(environment[f"{name}_FILE"]) or ""
        if name in environment:
            return name, environment[name]
    return "", ""
