"""`rashomon init --client URL`: has an SQL cluster examined, and describes its client."""

from __future__ import annotations

import os
from collections import ChainMap
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import click

from rashomon.checking.history.sql_levels import PRIMARY
from rashomon.common.database_url import DatabaseUrl, is_database_url, parse_url
from rashomon.common.errors import BadInput
from rashomon.common.text import join_names, visible
from rashomon.harness.runner.choice import runner_for_systems
from rashomon.harness.systems.compose.file import published_ports
from rashomon.harness.systems.software import require_software
from rashomon.harness.systems.sql.client import DRIVER_BY_SCHEME, PASSWORD_VARIABLE_BY_SCHEME
from rashomon.init.compose.logins import login_of
from rashomon.init.drafts.clients import NewClient
from rashomon.init.drafts.replicas import ReplicaSetup
from rashomon.init.drafts.templates import as_yaml, draft_description
from rashomon.secrets.redact import learn_secrets, redact

if TYPE_CHECKING:
    from rashomon.init.trials.sql_survey import SqlSurvey

_MYSQL_URL = "mysql://root@localhost/rashomon"
URL_BY_CLIENT = {"postgresql": "postgresql://postgres@localhost/postgres", "mariadb": _MYSQL_URL, "galera": _MYSQL_URL}
"""What the names of built-in clients mean with start lines, which do not create the table of such a client."""
_PORT_BY_SCHEME = {"postgresql": 5432, "mysql": 3306}
_CLIENT_BY_SCHEME = {"postgresql": "postgresql", "mysql": "mariadb"}
_SESSIONS_BY_SCHEME = {
    "postgresql": "[SET synchronous_commit = on, SET synchronous_commit = local]",
    "mysql": "[SET SESSION innodb_lock_wait_timeout = 2]",
}
_COMPOSE_SECONDS = 120
"""Images of databases initialize their data first."""


def is_sql_url(client: str) -> bool:
    return is_database_url(client) or client.startswith("$")


def check_url(text: str, is_running: bool) -> None:
    """Reject what cannot work, before anything is started. Raises `BadInput` or `MissingAbility`."""
    url = parse_url(text)
    if url.scheme == "sqlite" or is_running:
        raise BadInput(
            "--client URL needs replicas that Rashomon starts. To test a running database, name its URL in a campaign's "
            "`systems`, or give it to `rashomon isolation`"
        )
    require_software([(f"{url.scheme}:// URLs", DRIVER_BY_SCHEME[url.scheme])])


def client_from_url(text: str, start: ReplicaSetup, port: int | None, after_create: Sequence[str] = ()) -> NewClient:
    """Start the cluster, and return the client that fits it. Raises `BadInput` or `ClusterError`."""
    url = parse_url(text)
    usual_variable = PASSWORD_VARIABLE_BY_SCHEME[url.scheme]
    password = url.secrets.get("password") or _password_of_service(start, url) or os.environ.get(usual_variable)
    secrets = {**url.secrets, **({"password": password} if password else {})}
    learn_secrets(secrets.values())
    section: dict[str, Any] = {"url": str(replace(url, secrets={}, servers=url.servers[:1]))}
    section |= {"after_create": list(after_create)} if after_create else {}
    keys: dict[str, Any] = {"ready_seconds": _COMPOSE_SECONDS} if start.compose else {}
    click.echo("Starting the cluster to find out where it takes writes ...")
    survey = _survey({**start.keys, **keys, "sql": section}, _likely_ports(url, start, port), secrets)

    members = list(filter(None, survey.port_by_replica.values()))
    section["port"] = (
        [port or members[0] for port in survey.port_by_replica.values()] if len(set(members)) > 1 else members[0]
    )
    has_standbys = len(survey.writers) < len(members) and not survey.routers
    others = [replica for replica, port in survey.port_by_replica.items() if not port]
    keys |= {"without_clients": others} if others and "run" not in start.keys else {}
    keys |= {"routers": survey.routers} if survey.routers and "run" not in start.keys else {}
    keys |= {"options": survey.options} if survey.options else {}
    keys |= {"leader_role": PRIMARY} if has_standbys else {}
    if survey.has_writable_standbys:
        section["primary"] = survey.writers[0]
    client = NewClient("", remarks=[visible(redact(line)) for line in _describe(survey)], is_complete=True)
    for secret, value in secrets.items():
        variable, is_set = _variable_of_secret(start, secret, value, usual_variable)
        if secret == "password":
            section["password_variable"] = variable
        else:
            section.setdefault("secret_variables", {})[secret] = variable
        client.variables = {**client.variables, variable: value}
        if not is_set:
            client.remarks.append(f"Before a run, set the environment variable {variable} to the {secret}.")
            client.unset_variables.append(variable)
    unreached = others if "run" in start.keys else []
    if unreached := unreached or [replica for replica in survey.separate if replica not in others]:
        client.missing.append(
            f"A write to a new table has not reached {join_names(unreached)}. If each table has to be distributed, write that "
            "statement under `sql.after_create`. Otherwise add the steps that set up the replication of all new tables, "
            "remove the new files, and repeat this command."
        )
    client.keys = as_yaml(keys) if keys else ""
    client.keys += _section_text(
        section, url.scheme, has_standbys, bool(unreached and not after_create)
    ) + _levels_text(survey)
    client.unserved = others
    client.workloads = "workloads: list-append\n"
    return client


def _likely_ports(url: DatabaseUrl, start: ReplicaSetup, given: int | None) -> list[int]:
    named = given or int((url.servers and url.servers[0][1]) or _PORT_BY_SCHEME[url.scheme])
    services = start.compose.replicas if start.compose else ()
    inside = [published_ports(service.keys).get(named) for service in services]
    return [*filter(None, inside), named, _PORT_BY_SCHEME[url.scheme]]


def _survey(keys: Mapping[str, Any], likely_ports: list[int], secrets: Mapping[str, str]) -> SqlSurvey:
    from rashomon.init.trials.sql_survey import survey_cluster  # unavailable on Windows

    with draft_description(keys) as name:
        if runner := runner_for_systems([name], [], click.echo):
            from rashomon.harness.runner.calls import call  # the Docker SDK is slow to import

            return call(runner, survey_cluster, name, likely_ports, secrets)
        return survey_cluster(name, likely_ports, secrets)


def _password_of_service(start: ReplicaSetup, url: DatabaseUrl) -> str:
    """Return the password that a Compose file sets for the user of the URL, or an empty string."""
    if not start.compose:
        return ""
    client = _CLIENT_BY_SCHEME[url.scheme]
    logins = (login_of(service, start.compose.project, client, url.user) for service in start.compose.replicas)
    return next((login.password for login in logins if login.password and login.user == url.user), "")


def _variable_of_secret(start: ReplicaSetup, secret: str, value: str, usual_variable: str) -> tuple[str, bool]:
    """Return the variable from which a run can take a secret, such as `password`, and whether it already has that value.

    A run prefers the value of the first service that has the variable, such as the `PGPASSWORD` of a standby. The user
    is never asked to set the `usual_variable`, because the client programs in start lines and scripts would read it too.
    """
    if of_lines := [name for name, password in start.passwords.items() if password == value]:
        return of_lines[0], True
    services = start.compose.replicas if start.compose else ()
    of_services = ChainMap(*(dict(service.environment) for service in services))
    for name, known in of_services.items():
        if known == value and ("PASS" in name.upper() or "PWD" in name.upper()):
            return name, True
    is_usual = secret == "password" and usual_variable not in of_services and os.environ.get(usual_variable) == value
    name = usual_variable if is_usual else f"RASHOMON_SQL_{secret.upper()}"
    return name, os.environ.get(name) == value


def _section_text(section: Mapping[str, Any], scheme: str, has_standbys: bool, may_need_distribution: bool) -> str:
    lines = "".join(as_yaml({key: value}) for key, value in section.items()).splitlines()
    if has_standbys:
        lines.append("# standby_reads: false  # sends read-only transactions only to the primary")
    if may_need_distribution:
        lines.append(
            """# after_create: SELECT create_distributed_table('{table}', '{key}')  # follows each CREATE TABLE"""
        )
    lines.append(f"# sessions: {_SESSIONS_BY_SCHEME[scheme]}  # connections begin with these in turn")
    return "sql:\n" + "".join(f"  {line}\n" for line in lines)


def _levels_text(survey: SqlSurvey) -> str:
    source = f"the manual of {survey.product}" if survey.product else "the names of the levels"
    return f"levels:  # assumed from {source}: keep those that the cluster promises\n" + "".join(
        f"  {level}: {promise}\n" for level, promise in survey.levels.items()
    )


def _describe(survey: SqlSurvey) -> Iterator[str]:
    if survey.has_writable_standbys:
        yield f"A standby is not read-only, so writes stay with {survey.writers[0]} even after a failover."
    for replica in (replica for replica in survey.separate if not survey.port_by_replica[replica]):
        yield f"{replica} gets no clients, because the writes have not reached it."
    for replica, reason in survey.reason_by_excluded.items():
        yield f"{replica} gets no clients, because it accepts no connection with this URL ({reason})."
