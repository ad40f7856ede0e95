"""`rashomon init`: writes a system description, a client and a first campaign, from prompts, options or a compose file."""

from __future__ import annotations

import json
import os
import re
import shlex
import sys
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import click
import yaml

from rashomon.faults.cluster import CLIENT
from rashomon.faults.targets import TARGETS
from rashomon.harness.cli.compose.choice import Guess, size_of
from rashomon.harness.cli.compose.logins import login_of
from rashomon.harness.cli.compose.summary import (
    describe_choice,
    describe_services,
    warnings_about,
    warnings_about_stores,
)
from rashomon.harness.errors import BadInput
from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.compose.roles import database_of, is_sql_database
from rashomon.harness.systems.external import BUILTIN_SYSTEMS_DIRECTORY
from rashomon.harness.systems.external_loader import load_external_system

_BUILTIN_CLIENTS = tuple(
    sorted(path.name.removesuffix("_client.py") for path in BUILTIN_SYSTEMS_DIRECTORY.glob("*_client.py"))
)
"""The names of the built-in external systems that have a Python client class."""
_CLIENTS = click.Choice(["http", "python", *_BUILTIN_CLIENTS])
_OPTIONS_FOR_EXISTING_CLUSTERS = {"redis": {"sentinel": False}}
"""Client options for replicas that are started by a compose file or are already running. They have no Redis Sentinel."""
_PORT = 8000
_HEADING = '# All keys: see "System description keys" in the manual.\n'
_END = "\n..."  # PyYAML appends this end marker to a document that is a single scalar

_FLOW = """\
  # login:  # runs before a client's first request
  #   - {{request: POST /login, form: {{user: admin, password: $ADMIN_PASSWORD}}, save: {{token: access_token}}}}
  # headers: {{Authorization: "Bearer {{token}}"}}
  # flows:  # `rashomon explore` searches these for races, and then needs no `operations`
  #   coupons:
  #     setup:  # creates fresh data for each trial
  #       - {{request: POST /coupons, body: {{code: "SALE-{{unique}}", uses: 1}}, save: {{coupon: id}}}}
  #     actions:  # the requests that compete for that data
  #       redeem: {{request: "POST /coupons/{{coupon}}/redeem"}}
  #       withdraw: {{request: "DELETE /coupons/{{coupon}}"}}
"""
_OBSERVE = """\
  #     observe:  # must show everything that the actions change
  #       coupon: {{request: "GET /coupons/{{coupon}}"}}
"""
_OBSERVE_DATABASE = """\
  #     # The rows that change in the database are compared. Any other state needs `observe`.
  #     ignore: []  # tables and columns that do not matter, such as [audit_log, users.last_seen]
"""

_HTTP = """\
http:
  port: {port}
  operations:
    # `result` is the path to the value in the JSON response, such as `data.value`. If it is empty, the whole body is the value.
    # If your service responds with status 404 for a missing key, add `results: {{404: null}}`.
    read: {{request: {read}, result: ""}}
    # `body` is sent as JSON. It can also be an object, such as {{value: "{{value}}"}}.
    write: {{request: {write}, body: "{{value}}"}}
"""

_APPLICATION = """\
# Migrations go into `assemble`, unless the compose file runs them. It runs in a container of {application} after the start.
# assemble: python manage.py migrate
http:
  port: {port}
  operations:
    # Creates a record with a unique value. A request that is sent again has the same `request_id`.
    create: {{request: {create}, body: {{item: "{{value}}"}}, headers: {{Idempotency-Key: "{{request_id}}"}}}}
    # `result` is the path to all values in the JSON response, such as `orders.*.item`.
    list: {{request: {list}, result: "*.item"}}
"""

_ASSERTION = """\
# assertions:  # commands that must print this output after the faults
#   every order is paid:
#     service: {service}
#     run: |
#       {run}
#     output: "0"
"""

_APPLICATION_CAMPAIGN = """\
workloads: records
# clients: {{resend: true}}  # if the service recognizes a request that is sent again
duration_seconds: 10
faults:
  - kill: {{target: {database}}}
  - lose-response: {{from: {application}, to: {database}}}
  - lose-response: {{from: client, to: {application}}}
"""
_NO_LOGIN = "LOGIN: dict[str, Any] = {}"
"""The line of a built-in client that takes the credentials."""

_CLIENT = '''\
"""The client of {name}. Each instance connects to one replica, and performs one operation at a time."""

import socket


class Client:
    not_done = ()  # errors that prove that the operation had no effect; after any other error, its outcome is unknown

    def connect(self, host, timeout):
        """Connect to `host`, which is n1, n2, ... No call may block for much longer than `timeout` seconds."""
        self.connection = socket.create_connection((host, {port}), timeout)

    def read(self, key):
        """Return the value of the key, or None if it has none."""
        raise NotImplementedError("implement `read` in {name}_client.py")

    def write(self, key, value):
        """Set the key to the value, which is an integer."""
        raise NotImplementedError("implement `write` in {name}_client.py")

    # def cas(self, key, old, new):
    #     """Atomically set the key to `new` if its value is `old`. Return whether the value was `old`."""

    # def role(self):
    #     """Return the role of this replica. With `leader_role: leader` in {name}.yaml, faults can target the leader."""

    def close(self):
        self.connection.close()
'''


class ComposeSetup(NamedTuple):
    """What is known about the replicas in a compose file."""

    project: Project
    guess: Guess
    replicas: list[ComposeService]
    databases: list[ComposeService]
    """The databases that the replicas use, if the replicas are an application that has `http` requests."""


class ReplicaSetup(NamedTuple):
    """How the replicas of a new system are started or found, and the defaults that can be inferred from that."""

    keys: dict[str, Any]
    """The keys for the system description: `run`, `addresses`, or both `compose` and `replicas`."""
    system: str | None = None
    """The name of the built-in system whose client fits these replicas, or None if no such system was recognized."""
    port: int | None = None
    compose: ComposeSetup | None = None
    client: str = "http"
    """The value of `--client` that fits these replicas best."""

    @property
    def campaign(self) -> str:
        """The YAML text of a first campaign that suits these replicas, without the `systems` key."""
        faults, replicas = "{both: [partition, kill]}", ""
        if "run" in self.keys:
            replicas = "replicas: 3\n"
        elif "addresses" in self.keys:
            faults = "{both: [partition: {shape: clients}, latency: {links: clients}]}"
        elif self.compose and self.compose.databases:
            project, guess, chosen, (database, *_) = self.compose
            started = project.started(self.keys["replicas"])
            others = [
                other for other in guess.workers_and_brokers(chosen) if other.name in started and other is not database
            ]
            kills = "".join(f"  - kill: {{target: {_target(other)}}}\n" for other in others)
            return _APPLICATION_CAMPAIGN.format(application=_target(chosen[0]), database=_target(database)) + kills
        elif (size_of(self.compose.replicas) if self.compose else len(self.keys["replicas"])) == 1:
            faults = "kill"
        return f"{replicas}duration_seconds: 10\nfaults: {faults}\n"


def _target(service: ComposeService) -> str:
    """Return the YAML text with which a fault selects a service, even if its name has another meaning."""
    is_plain = re.fullmatch(r"(?!n\d+$)[\w.-]+", service.name) and service.name not in (*TARGETS, CLIENT)
    return _as_yaml({"": service.name if is_plain else f"service {service.name}"})[2:].strip()


@click.command("init")
@click.argument("compose_file", required=False, type=click.Path(path_type=Path))
@click.option("--name", help="The name of the system and of its files. Default: the name of the current directory.")
@click.option("--run", "script", metavar="COMMAND",
              help="The shell command that starts one replica. $ME is the replica's name, and $REPLICAS lists all names: "
              "n1 n2 n3.")  # fmt: skip
@click.option("--addresses", metavar="HOST:PORT,...", help="The addresses of replicas that are already running.")
@click.option("--replicas", metavar="SERVICE,...", help="The services in COMPOSE_FILE that clients talk to.")
@click.option("--client", type=_CLIENTS,
              help="How clients talk to the system: `http`, `python` (a class that you complete), or the client of a built-in "
              "system. Default: http, unless an image in COMPOSE_FILE is recognized.")  # fmt: skip
@click.option("--port", type=click.IntRange(1, 65535), help=f"The port that each replica listens on. Default: {_PORT}.")
@click.option("--recording", "recordings", type=click.Path(dir_okay=False, path_type=Path), multiple=True, metavar="FILE",
              help="A HAR file to search for races. It need not exist yet. Repeat the option for several files. Only the "
              "system description is then written.")  # fmt: skip
def init_command(
    compose_file: Path | None,
    name: str | None,
    script: str | None,
    addresses: str | None,
    replicas: str | None,
    client: str | None,
    port: int | None,
    recordings: tuple[Path, ...],
) -> None:
    """Create the files for testing your own system: a system description, a client and a first campaign.

    The files are written to the current directory, and existing files are never overwritten. Say how the replicas run
    with --run, with --addresses, or by passing a Docker Compose file as COMPOSE_FILE. In a terminal, the command
    prompts for anything that the options leave open. It prints what it has guessed from a Compose file.

    Examples:

    \b
    # Be prompted for everything.
    rashomon init
    # Describe an application and its database.
    rashomon init docker-compose.yml
    # Search a recording of the application's use for races.
    rashomon init docker-compose.yml --recording ann.har
    # Describe a program that serves HTTP on port 8000.
    rashomon init --name store --run 'python3 store.py $ME $REPLICAS'
    # Describe an etcd cluster that is already running.
    rashomon init --name db --addresses db1:2379,db2:2379 --client etcd
    """
    if sum(map(bool, (compose_file, script, addresses))) > 1:
        raise BadInput("a compose file, --run and --addresses are mutually exclusive: use only one of them")
    if recordings and (not compose_file or client not in (None, "http")):
        raise BadInput("--recording is for an HTTP application: name its compose file, and leave out --client")
    try:
        start = _read_compose_file(compose_file, replicas) if compose_file else _prompt_for_setup(script, addresses)
        name = _prompt("Name of the system", name, start.system or Path.cwd().name)
        name = re.sub(r"[^A-Za-z0-9_-]+", "-", name).strip("-") or "system"
        if recordings:
            _init_recording(start, name, port, recordings)
            return
        question = "Type of client (python: a class that you complete)"
        client = _prompt(question, client, start.client, _CLIENTS)
        if start.compose and client != "http":
            start = start._replace(compose=start.compose._replace(databases=[]))
        port = port or start.port if client in _BUILTIN_CLIENTS else port
        is_port_known = bool(port or start.port or sys.stdin.isatty())
        if client in ("http", "python"):
            port = _prompt("Port of a replica", port, start.port or _PORT, click.IntRange(1, 65535))
        requests = {}
        if start.compose and start.compose.databases:
            requests["create"] = _prompt("Request that creates a record", None, "POST /orders")
            requests["list"] = _prompt("Request that lists all records", None, "GET /orders")
        elif client == "http":
            requests["read"] = _prompt("Request that reads a key", None, "GET /kv/{key}")
            requests["write"] = _prompt("Request that writes a value (sent as the body)", None, "PUT /kv/{key}")
    except click.Abort as error:
        raise KeyboardInterrupt("before anything was written") from error
    texts = {f"{name}.yaml": _HEADING + _as_yaml(start.keys)}
    keys, code = _describe_client(name, client, port, requests, start)
    texts[f"{name}.yaml"] += keys
    if code:
        texts[f"{name}_client.py"] = code
    texts[f"break-{name}.yaml"] = f"systems: {name}.yaml\n{start.campaign}"
    write_new_files(Path(), texts)
    for remark in _remarks(start.compose, name, client, port if is_port_known else None) if start.compose else ():
        click.echo(remark)
    click.echo(f"wrote {', '.join(texts)}; next:")
    click.echo(f"  rashomon up {name}.yaml            # start the system, to check the description")
    click.echo(f"  rashomon run break-{name}.yaml     # inject faults, and check the history")


def _init_recording(start: ReplicaSetup, name: str, port: int | None, recordings: Sequence[Path]) -> None:
    """Write the description of an application whose requests come from recordings, and print the next steps."""
    assert start.compose
    project, guess, replicas, databases = start.compose
    if replicas[0] in guess.databases:
        raise BadInput(
            f"--recording needs an application, but {replicas[0].name} is a database: use --replicas SERVICE"
        )
    port = _prompt("Port of a replica", port, start.port, click.IntRange(1, 65535))
    files = list(dict.fromkeys(map(os.path.relpath, recordings)))
    http = f"http:\n  port: {port or _PORT}\n  " + _as_yaml({"recording": files if len(files) > 1 else files[0]})
    write_new_files(Path(), {f"{name}.yaml": _HEADING + _as_yaml(start.keys) + http})
    click.echo(_describe_port(port))
    for warning in (*warnings_about(project, guess, replicas, "http"), *warnings_about_stores(replicas, databases)):
        click.echo(warning)
    missing = [file for file in files if not Path(file).exists()]
    if missing and len(files) > 1:
        click.echo(
            "The files must come from the same start of the project. `up --record` records all users in one file: "
            f"if you use it, remove the other files from {name}.yaml."
        )
    click.echo(f"wrote {name}.yaml; next:")
    if missing:
        click.echo(f"  rashomon up {name}.yaml --record {shlex.quote(missing[0])}   # use the application once")
    click.echo(f"  rashomon explore {name}.yaml   # search the recording for races")


def _prompt(question: str, given: Any, default: Any, kind: Any = None) -> Any:
    """Return `given` if the option was set. Otherwise prompt the user, or return `default` if there is no terminal."""
    if given or not sys.stdin.isatty():
        return given or default
    return click.prompt(question, default=default, type=kind)


def _prompt_for_setup(script: str | None, addresses: str | None) -> ReplicaSetup:
    """Determine how the replicas run, from the options or by prompting. Raises `BadInput` if neither is possible."""
    if not script and not addresses:
        if not sys.stdin.isatty():
            raise BadInput(
                "name a compose file, the command that starts a replica (--run), or the addresses of replicas (--addresses)"
            )
        if click.confirm("Is the cluster already running?", default=False):
            addresses = click.prompt("Addresses of its replicas, as host:port")
        else:
            script = click.prompt("Command that starts a replica ($ME is its name, $REPLICAS are all names)")
    if addresses:
        endpoints = _split(addresses)
        return ReplicaSetup({"addresses": endpoints}, port=_last_number(endpoints[0]))
    return ReplicaSetup({"run": _as_script(script or "")})


def _as_script(command: str) -> str:
    """Turn a command into a replica's start script.

    The script runs in the replica's directory, so the names of files in the current directory are prefixed with
    `$HERE`.
    """
    words = re.split(r"(\s+)", command)
    local = {word for word in words if not word.startswith("/") and Path(word).is_file()}
    script = "".join(f'"$HERE/{word.removeprefix("./")}"' if word in local else word for word in words)
    prefix = "exec env" if re.match(r"\w+=", script) else "exec"
    return script if re.search(r"[;&|\n]|^exec\b", script) else f"{prefix} {script}"


def _split(names: str) -> list[str]:
    return re.split(r"[\s,]+", names.strip(" ,"))


def _last_number(text: str) -> int | None:
    match = re.search(r":(\d+)(/\w+)?$", f":{text}")
    return int(match[1]) if match else None


# Compose files


def _read_compose_file(path: Path, replicas: str | None) -> ReplicaSetup:
    """Print the roles of the services in a compose file, and choose the replicas. Raises `BadInput`."""
    project = Project(path, _split(replicas or ""))
    guess = Guess(project.services.values())
    click.echo("\n".join([f"Guessed from {path}:", *describe_services(guess)]))
    default = ",".join(service.name for service in guess.replicas)
    names = list(dict.fromkeys(_split(_prompt("Services that clients talk to", replicas, default))))
    if unknown := [name for name in names if name not in project.services]:
        raise BadInput(f"{path} has no service {unknown[0]!r}: it has {', '.join(project.services)}")
    chosen = [project.services[name] for name in names]
    click.echo(" ".join(describe_choice(guess, chosen, is_guessed=not replicas and ",".join(names) == default)))
    database = database_of(chosen[0]) if chosen[0] in guess.databases else None
    used = [] if chosen[0] in guess.databases else guess.databases_of(chosen[0]) or guess.stores_of(chosen)
    started = project.started(names)
    return ReplicaSetup(
        {"compose": os.path.relpath(path), "replicas": names},
        database.client if database and database.client in _BUILTIN_CLIENTS else None,
        next(filter(None, map(guess.port_of, chosen)), None),
        ComposeSetup(project, guess, chosen, [service for service in used if service.name in started]),
        database.client if database else "http",
    )


def _describe_port(port: int | None) -> str:
    return (
        f"They connect to port {port}."
        if port
        else f"Cannot tell the port, and wrote {_PORT}: check it, or use --port."
    )


def _remarks(compose: ComposeSetup, name: str, client: str, port: int | None) -> Iterator[str]:
    """Yield sentences about the client of a compose project. `port` is None if nothing revealed it."""
    if client in _BUILTIN_CLIENTS:
        yield f"They use the built-in client for {client}."
    else:
        yield _describe_port(port)
    if client == "http":
        yield f"The requests in {name}.yaml are examples: change them to those of your service."
    login = login_of(compose.replicas[0], compose.project)
    if login.source and login.client == client and login.password:
        yield f"The client logs in with the password from {login.source}."
    elif login.source and compose.replicas[0] in compose.guess.databases:
        place = f"`headers` in {name}.yaml" if client == "http" else f"{name}_client.py"
        yield f"The client does not have the password that {login.source} sets: add it to {place}."
    yield from warnings_about(compose.project, compose.guess, compose.replicas, client)


# Files


def _describe_client(
    name: str, client: str, port: int | None, requests: Mapping[str, str], start: ReplicaSetup
) -> tuple[str, str]:
    """Return the client's keys for the system description, and the source of the client class (empty for HTTP)."""
    if client == "http":
        quoted = {name: json.dumps(request) for name, request in requests.items()}
        if start.compose and start.compose.databases:
            names = {"application": start.compose.replicas[0].name, **_example_assertion(start.compose)}
            observe = _OBSERVE_DATABASE if any(map(is_sql_database, start.compose.databases)) else _OBSERVE
            return (_APPLICATION + _FLOW + observe + _ASSERTION).format(port=port, **quoted, **names), ""
        return (_HTTP + _FLOW + _OBSERVE).format(port=port, **quoted), ""
    if client == "python":
        return f"client: {name}_client.py:Client\n", _CLIENT.format(name=name, port=port)
    builtin = load_external_system(str(BUILTIN_SYSTEMS_DIRECTORY / f"{client}.yaml")).description
    keys: dict[str, Any] = {"client": f"{name}_client.py:{builtin.client.rpartition(':')[2]}"}
    if builtin.leader_role:
        keys["leader_role"] = builtin.leader_role
    code = (BUILTIN_SYSTEMS_DIRECTORY / f"{client}_client.py").read_text("utf-8")
    options = builtin.options | ({} if "run" in start.keys else _OPTIONS_FOR_EXISTING_CLUSTERS.get(client, {}))
    if start.compose:  # the other options are for the built-in scripts
        options = {option: value for option, value in options.items() if f'"{option}"' in code or f"'{option}'" in code}
    text = _as_yaml(keys | ({"options": options} if options else {}))
    if (
        start.compose
        and port
        and (login := login_of(start.compose.replicas[0], start.compose.project)).client == client
    ):
        code = code.replace("main.kv", f"{login.schema}.kv")
        code = code.replace(_NO_LOGIN, login.as_python(start.compose.project, None if client == "nats" else port))
        if script := login.assemble(port):
            text += f"assemble: |  # creates the client's table\n  {script}\n"
    return text, code


def _example_assertion(compose: ComposeSetup) -> dict[str, str]:
    """Return the `service` and the `run` of an assertion in the application's first database."""
    database = compose.databases[0]
    command = login_of(database, compose.project).query("select count(*) from orders where paid is null")
    return {"service": database.name, "run": command or "a command that counts such records"}


def _as_yaml(keys: Mapping[str, Any]) -> str:
    """Format a mapping as YAML with one line for each key."""
    lines = []
    for key, value in keys.items():
        text = yaml.safe_dump(value, default_flow_style=True, sort_keys=False, width=10_000)
        lines.append(f"{key}: {text.partition(_END)[0].strip()}\n")
    return "".join(lines)


def write_new_files(directory: Path, texts: Mapping[str, str]) -> None:
    """Write all files or none. Raises `BadInput` if one exists already."""
    written: list[Path] = []
    try:
        for name, text in texts.items():
            with (directory / name).open("x", encoding="utf-8") as file:
                written.append(directory / name)
                file.write(text)
    except BaseException as error:
        for path in written:
            path.unlink(missing_ok=True)
        if isinstance(error, FileExistsError):
            raise BadInput(f"{name} already exists, so nothing was written: choose another --name") from error
        raise
