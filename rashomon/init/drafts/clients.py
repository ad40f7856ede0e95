"""Describes the client of a new system: HTTP requests, a class to complete, or a copy of a built-in client."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import KW_ONLY, dataclass, field
from textwrap import indent
from typing import Any

from rashomon.common.text import join_names
from rashomon.harness.mappings import without_keys
from rashomon.harness.systems.compose.roles import Role, database_of, is_sql_database
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY, ExternalSystem
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.init.compose.choice import size_of
from rashomon.init.compose.databases import (
    ClientFit,
    DatabaseServices,
    fit_client,
    fit_source_with_replicas,
    is_consul_on_loopback,
)
from rashomon.init.compose.logins import Login, login_of
from rashomon.init.drafts import templates
from rashomon.init.drafts.replicas import ComposeSetup, Ports, ReplicaSetup
from rashomon.init.drafts.templates import as_yaml

BUILTIN_CLIENTS = tuple(
    sorted(path.name.removesuffix("_client.py") for path in BUILTIN_SYSTEMS_DIRECTORY.glob("*_client.py"))
)
"""The names of the built-in external systems that have a Python client class."""
BUILTIN_REQUESTS = ("consul", "vault")
"""The names of the built-in external systems whose `http` requests also fit other people's clusters."""
_SETUP_SECONDS = 120
"""The time for forming a cluster. Images of databases initialize their data first."""
_SCRIPT_FREE_CONSTANTS: dict[str, dict[str, Any]] = {"nats": {"CREATES_BUCKET": True}, "redis": {"MASTER_NAME": ""}}
"""The constants with which a client does not rely on the scripts of its built-in system."""


@dataclass
class NewClient:
    """The client of a new system."""

    keys: str
    """The YAML text for the system description."""
    code: str = ""
    """The source of the client class, if there is one."""
    remarks: list[str] = field(default_factory=list)
    missing: list[str] = field(default_factory=list)
    """A sentence for each thing that the user has to add before a run makes sense."""
    _: KW_ONLY
    workloads: str = ""
    """The YAML text with which the campaign makes use of the client's optional operations."""
    is_complete: bool = False
    """Whether the operations are meant to work as they are, unless something is `missing`."""
    variables: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The credentials that the client reads from the environment."""
    unset_variables: list[str] = field(default_factory=list)
    """The names of those that the user has yet to set."""
    unserved: list[str] = field(default_factory=list)
    """The replicas that run another program than the product, such as a coordinator."""


def http_client(name: str, ports: Ports, requests: Mapping[str, str], start: ReplicaSetup) -> NewClient:
    """Return example requests: `create` and `list` for an application with a database, and otherwise `read` and `write`."""
    compose = start.compose
    fields: dict[str, Any] = {operation: json.dumps(request) for operation, request in requests.items()}
    template = templates.HTTP + templates.FLOW + templates.OBSERVE
    workloads = templates.OPTIONAL_DELETES
    if compose and compose.databases:
        workloads = ""
        fields |= {"application": compose.replicas[0].name, **_example_assertion(compose)}
        has_sql = any(map(is_sql_database, compose.databases))
        observe = templates.OBSERVE_DATABASE if has_sql else templates.OBSERVE
        template = templates.APPLICATION + templates.FLOW + observe + templates.ASSERTION
    client = NewClient(template.format(server=server_keys(ports, start), **fields), workloads=workloads)
    if compose:
        is_database = compose.replicas[0] in compose.guess.databases
        sentences = client.missing if is_database else client.remarks
        sentences.append(f"The requests in {name}.yaml are examples: change them to those of your service.")
        _ask_for_password(client, compose, f"`headers` in {name}.yaml")
    return client


def server_keys(ports: Ports, start: ReplicaSetup) -> str:
    """Return the lines of the section `http` that say how to connect."""
    tls = "\n  tls: true" if start.compose and start.compose.serves_https(ports) else ""
    return f"  port: {ports}{tls}"


def _example_assertion(compose: ComposeSetup) -> dict[str, str]:
    """Return the `service` and the `run` of an assertion in the application's first database."""
    database = compose.databases[0]
    command = login_of(database, compose.project).query("select count(*) from orders where paid is null")
    return {"service": database.name, "run": command or "a command that counts such records"}


def builtin_requests(name: str, system: str, ports: Ports, compose: ComposeSetup) -> NewClient:
    """Return a copy of the `http` requests of a built-in system."""
    builtin = _builtin_system(system).description
    requests = (BUILTIN_SYSTEMS_DIRECTORY / f"{system}.yaml").read_text("utf-8").partition("\nhttp:\n")[2]
    requests = _edit(requests, r"^  port: (.*)", str(ports))
    options = _copied_options(builtin)
    keys = {"leader_role": builtin.leader_role} | ({"options": options} if options else {})
    client = NewClient(
        f"{as_yaml(keys)}http:\n{requests}",
        remarks=[f"They use the built-in requests for {system}."],
        workloads=_workloads_of(system),
        is_complete=True,
    )
    if system == "vault":
        client.missing.append(
            "Vault must be unsealed, and have version 1 of the key-value engine at kv/: do that in `assemble`, and put "
            f"the token into `headers` in {name}.yaml."
        )
    else:
        _ask_for_password(client, compose, f"`headers` in {name}.yaml")
        if local := [service.name for service in compose.replicas if is_consul_on_loopback(service)]:
            client.missing.append(
                f"The HTTP API of {join_names(local)} listens only on 127.0.0.1: add `-client 0.0.0.0` to the command."
            )
    return client


def _copied_options(builtin: Description) -> dict[str, Any]:
    """Return the options of a built-in system without its thresholds, which only the built-in scripts read."""
    return without_keys(builtin.options, builtin.search_options)


def class_to_complete(name: str, ports: Ports, start: ReplicaSetup) -> NewClient:
    port = f"{json.dumps(_by_replica(ports))}[host]" if isinstance(ports, list) else ports
    client = NewClient(f"client: {name}_client.py:Client\n", templates.CLIENT.format(name=name, port=port))
    client.workloads = templates.OPTIONAL_DELETES
    database = database_of(start.compose.replicas[0]) if start.compose else None
    if database and database.client == "python":
        client.remarks.append(f"There is no built-in client for {database.title}.")
    if database and database.title == "CockroachDB":
        client.remarks.append(
            "It speaks the protocol of PostgreSQL, so you can try --client postgresql://root@localhost/defaultdb."
        )
    client.missing.append(f"The client is incomplete: implement `read` and `write` in {name}_client.py.")
    if start.compose:
        _ask_for_password(client, start.compose, f"{name}_client.py")
    return client


def _ask_for_password(client: NewClient, compose: ComposeSetup, place: str) -> None:
    """Add the password of a database to what the client lacks."""
    login = login_of(compose.replicas[0], compose.project)
    if login.source and compose.replicas[0] in compose.guess.databases:
        client.missing.append(_describe_missing_password(login, place))


def _describe_missing_password(login: Login, place: str) -> str:
    return f"The client does not have the password that {login.source} sets: add it to {place}."


def builtin_client(name: str, system: str, ports: Ports | None, start: ReplicaSetup) -> NewClient:
    """Return a copy of a built-in client class. If `ports` is None, it keeps its port."""
    builtin = _builtin_system(system).description
    code = (BUILTIN_SYSTEMS_DIRECTORY / f"{system}_client.py").read_text("utf-8")
    ports = ports or int(re.findall(r"(?m)^PORT = (\d+)", code)[0])
    fit = _fit(system, ports, start)
    port_constant = {"PORT_BY_REPLICA": _by_replica(ports)} if isinstance(ports, list) else {"PORT": ports}
    for constant, value in (port_constant | _SCRIPT_FREE_CONSTANTS.get(system, {}) | fit.constants).items():
        code = _with_constant(code, constant, repr(value).replace("'", '"'))

    client_class = fit.client_class or builtin.client.rpartition(":")[2]
    keys: dict[str, Any] = {"client": f"{name}_client.py:{client_class}"}
    if leader_role := fit.leader_role or builtin.leader_role:
        keys["leader_role"] = leader_role
    options = _copied_options(builtin)
    if start.compose or start.lines:  # the other options are for the built-in scripts
        options = {option: value for option, value in options.items() if f'"{option}"' in code or f"'{option}'" in code}
    if options := options | fit.options:
        keys["options"] = options
    if start.compose and (fit.assemble or Role.JOB in start.compose.guess.roles.values()):
        keys["ready_seconds"] = _SETUP_SECONDS
    client = NewClient(as_yaml(keys), code, fit.remarks, fit.missing, workloads=_workloads_of(system), is_complete=True)
    if fit.assemble:
        client.keys += f"assemble: |  # prepares the cluster for the client\n{indent(fit.assemble, '  ')}\n"
    if start.compose:
        client.remarks.insert(0, f"They use the built-in client for {system}, on {describe_ports(ports)}.")
        _add_logins(client, name, fit.logins, start.compose)
        _add_passwords_of_replicas(client, fit.login_by_replica, start.compose)
    return client


def _fit(system: str, ports: Ports, start: ReplicaSetup) -> ClientFit:
    if compose := start.compose:
        each = ports if isinstance(ports, list) else [ports] * max(size_of(compose.replicas), 1)
        return fit_client(system, DatabaseServices(compose.project, compose.guess, compose.replicas, _by_replica(each)))
    fit = ClientFit()
    if system == "redis":
        fit.options["sentinel"] = "sentinel" in start.keys.get("run", "")
    elif system == "mariadb" and len(start.keys.get("addresses", ())) != 1:
        fit_source_with_replicas(fit)
    return fit


def _add_logins(client: NewClient, name: str, logins: Mapping[str, Login], compose: ComposeSetup) -> None:
    for constant, login in logins.items():
        if login.client in ("galera", "mariadb"):
            client.code = _edit(client.code, r"\b(main)\.kv", f"`{login.schema}`")
        if login.is_supported:
            client.code = _edit(client.code, rf"^({constant}: .* = {{}})$", login.as_python(compose.project, constant))
        if login.is_supported and login.password:
            whom = "" if constant == "LOGIN" else " to the Sentinels"
            client.remarks.append(f"The client logs in{whom} with the password from {login.source}.")
        elif login.source:
            client.missing.append(_describe_missing_password(login, f"{name}_client.py"))


def _add_passwords_of_replicas(client: NewClient, login_by_replica: Mapping[str, Login], compose: ComposeSetup) -> None:
    entries = []
    for replica, login in login_by_replica.items():
        preamble, password = login.password_in_python(compose.project)
        if preamble not in client.code:
            client.code = _edit(client.code, r"^()PASSWORD_BY_REPLICA:", preamble)
        entries.append(f'"{replica}": {password}')
    if entries:
        client.code = _with_constant(client.code, "PASSWORD_BY_REPLICA", f"{{{', '.join(entries)}}}")


def _with_constant(code: str, constant: str, expression: str) -> str:
    """Replace the value of a constant in the source of a client."""
    return _edit(code, rf"^{constant}(?::.*)? = (.*)", expression)


def _edit(source: str, pattern: str, replacement: str) -> str:
    """Replace the first group of every match of `pattern` in the source of a built-in client.

    Raises `LookupError` without a match, so that renaming a constant cannot make `init` write a wrong client.
    """
    matches = list(re.finditer(pattern, source, re.MULTILINE))
    if not matches:
        raise LookupError(f"cannot adapt the built-in client, because nothing in it matches `{pattern}`")
    for match in reversed(matches):
        source = source[: match.start(1)] + replacement + source[match.end(1) :]
    return source


def _builtin_system(system: str) -> ExternalSystem:
    return load_external_system(str(BUILTIN_SYSTEMS_DIRECTORY / f"{system}.yaml"))


def _workloads_of(system: str) -> str:
    return templates.DELETES if "delete" in (_builtin_system(system).methods or ()) else ""


def _by_replica(ports: list[int]) -> dict[str, int]:
    return {f"n{number}": port for number, port in enumerate(ports, 1)}


def describe_ports(ports: Ports) -> str:
    return f"the ports {join_names(list(map(str, ports)))}" if isinstance(ports, list) else f"port {ports}"
