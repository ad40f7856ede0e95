"""`rashomon init`: writes a system description, a client and a first campaign, from prompts, options or a file."""

from __future__ import annotations

import os
import re
import shlex
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import click

from rashomon.common.database_url import parse_url
from rashomon.common.echo import echo
from rashomon.common.errors import BadInput
from rashomon.common.text import visible
from rashomon.harness.systems.compose.format import Project
from rashomon.harness.systems.compose.passwords import learn_passwords
from rashomon.harness.systems.compose.roles import database_of
from rashomon.harness.systems.external_loader import load_external_system
from rashomon.harness.systems.start_lines.lines import likely_ports_of_replicas, replica_lines
from rashomon.init.compose.choice import Guess
from rashomon.init.compose.ports import database_at
from rashomon.init.compose.summary import (
    describe_choice,
    describe_services,
    warnings_about,
    warnings_about_stores,
)
from rashomon.init.drafts import clients
from rashomon.init.drafts.clients import BUILTIN_CLIENTS, BUILTIN_REQUESTS, NewClient
from rashomon.init.drafts.examples import client_from_examples, first_example, read_examples, suggest_examples
from rashomon.init.drafts.passwords import (
    describe_passwords,
    environment_with,
    learn_passwords_of_file,
    without_passwords,
)
from rashomon.init.drafts.promise import CONSISTENCY_MODELS, promised_keys
from rashomon.init.drafts.promotions import check_promotions, with_operator_commands
from rashomon.init.drafts.replicas import ComposeSetup, Ports, ReplicaSetup
from rashomon.init.drafts.restarts import check_restarts
from rashomon.init.drafts.review import print_review, problems_of
from rashomon.init.drafts.sql import URL_BY_CLIENT, check_url, client_from_url, is_sql_url
from rashomon.init.drafts.start_lines import setup_from_start_lines
from rashomon.init.drafts.templates import HEADING, as_yaml
from rashomon.init.start_files.procfile import has_start_lines
from rashomon.init.trials.kept_cluster import keeping_cluster

_NO_VERSION = (
    "{}.yaml has no `version`: add a command that prints the product's version, so that each run can store it."
)


class _ClientKind(click.Choice):  # type: ignore[type-arg]
    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        return value if is_sql_url(value) else super().convert(value, param, ctx)


_CLIENTS = _ClientKind(["http", "python", *BUILTIN_CLIENTS])
_PORT = 8000
_UNKNOWN_PORT = f"Cannot tell the port, and wrote {_PORT}: check it, or use --port."


@click.command("init")
@click.argument("compose_file", metavar="[FILE]", required=False, type=click.Path(path_type=Path))
@click.option("--name", help="The name of the system and of its files. Default: the name of the current directory.")
@click.option("--run", "script", metavar="COMMAND",
              help="The shell command that starts one replica. $ME is the replica's name, and $REPLICAS lists all names: "
              "n1 n2 n3.")  # fmt: skip
@click.option("--addresses", metavar="HOST:PORT,...", help="The addresses of replicas that are already running.")
@click.option("--replicas", metavar="SERVICE,...", help="The services in the Compose file that clients talk to.")
@click.option("--examples", type=click.Path(path_type=Path), metavar="FILE",
              help="A file with labelled lines, such as `read: curl localhost:8000/kv/{key}`, or a README from which they are "
              "guessed. The cluster is then started, and its API is learned from the responses.")  # fmt: skip
@click.option("--command", "program", metavar="PROGRAM", default="",
              help="The client program that the examples call, such as ./kvctl or redis-cli. Default: HTTP requests, from the "
              "examples that call `curl`.")  # fmt: skip
@click.option("--client", type=_CLIENTS,
              help="How clients talk to the system: the URL of a PostgreSQL or MySQL database, `http`, `python` (a class that "
              "you complete), or the client of a built-in system. "
              "Default: http, unless an image in the Compose file is recognized.")  # fmt: skip
@click.option("--port", type=click.IntRange(1, 65535),
              help="The port that each replica listens on, or one that the Compose file publishes for it. "
              f"Default: the port in FILE, that of a built-in client, or {_PORT}.")  # fmt: skip
@click.option("--recording", "recordings", type=click.Path(dir_okay=False, path_type=Path), multiple=True, metavar="FILE",
              help="A HAR file to search for races. It need not exist yet. Repeat the option for several files. Only the "
              "system description is then written.")  # fmt: skip
@click.option("--consistency", type=click.Choice(CONSISTENCY_MODELS),
              help="What the system promises for reads and writes of single keys. By default, `linearizable` is "
              "assumed.")  # fmt: skip
@click.option("--after-create", multiple=True, metavar="SQL",
              help="A statement that follows the creation of each table, with `{table}` and `{key}` for its name and its "
              "primary key. Repeat the option for several statements.")  # fmt: skip
@click.option("--no-trial", is_flag=True,
              help="Do not try the finished description. `rashomon check-client` can do that later.")  # fmt: skip
def init_command(
    compose_file: Path | None,
    name: str | None,
    script: str | None,
    addresses: str | None,
    replicas: str | None,
    examples: Path | None,
    program: str,
    client: str | None,
    port: int | None,
    recordings: tuple[Path, ...],
    consistency: str | None,
    after_create: tuple[str, ...],
    no_trial: bool,
) -> None:
    """Create the files for testing your own system: a system description, a client and a first campaign.

    The files are written to the current directory, and existing files are never overwritten. Say how the replicas run
    with --run, with --addresses, or with FILE: a Docker Compose file, a Procfile, or a file with the start command of
    each replica.

    Start commands are tried once, to find their ports. In a terminal, the command prompts for anything that the options
    leave open. If the client is complete, the description is tried with each operation, a restart and a failover. The
    command ends with a table of the roles, promises and times for you to review.

    Examples:

    \b
    # Be prompted for everything.
    rashomon init
    # Learn the API of a replicated store from its README.
    rashomon init docker-compose.yml --name store --examples README.md
    # Do the same for replicas that start on ports of localhost.
    rashomon init Procfile --name store --examples README.md --consistency eventual
    # Test the transactions of a PostgreSQL or MySQL cluster.
    rashomon init start.txt --name store --client postgresql://postgres@localhost:5433/postgres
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
    is_procfile = compose_file is not None and has_start_lines(compose_file)
    if is_procfile and replicas:
        raise BadInput(f"--replicas is for a Compose file, but {compose_file} has start commands: leave it out")
    _check_client_options(
        client, examples, program, bool(recordings), has_compose=bool(compose_file and not is_procfile)
    )
    is_sql = is_sql_url(client or "")
    try:
        start = _read_file(compose_file, replicas, is_sql) if compose_file else _prompt_for_setup(script, addresses)
        if port and start.compose:
            port = start.compose.port_inside(port)
        name = _prompt("Name of the system", name, start.system or Path.cwd().name)
        name = re.sub(r"[^A-Za-z0-9_-]+", "-", name).strip("-") or "system"
        if not (recordings or examples):
            client = _prompt("Type of client (python: a class that you complete)", client, start.client, _CLIENTS)
        url = URL_BY_CLIENT.get(client or "", client) if is_procfile else client
        url = url if is_sql_url(url or "") else None
        if after_create and not url:
            raise BadInput("--after-create is for the tables of an SQL database: add --client URL")
        if start.compose and not recordings and (examples or client != "http"):
            start = start._replace(compose=start.compose._replace(databases=[]))
        first_write = first_example(examples, start, program) if examples else None
        is_application = bool(recordings or (start.compose and start.compose.databases))
        is_queue = first_write is not None and first_write.label == "enqueue"
        promise = promised_keys(consistency, has_single_keys=not (url or is_application or is_queue))
        if url:
            check_url(url, is_running="addresses" in start.keys)
        if compose_file and is_procfile:
            start = setup_from_start_lines(compose_file, port or (first_write.port if first_write else _port_in(url)))
        start = start._replace(keys=start.keys | promise)
        start = with_operator_commands(start, read_examples(examples) if examples else "", program or "")
        start = without_passwords(start, name)
        click.get_current_context().with_resource(environment_with(start.passwords))
        click.get_current_context().with_resource(keeping_cluster())
        if recordings:
            _init_recording(start, name, port, recordings)
            return
        if examples or url:
            _require_new(Path(), [f"{name}.yaml", f"break-{name}.yaml"])  # before a cluster is started
        if examples:
            new_client = client_from_examples(examples, start, port, program=program, name=name)
        elif url:
            new_client = client_from_url(url, start, port, after_create)
        else:
            new_client = _prompt_for_client(name, str(client), port, start)
    except click.Abort as error:
        raise KeyboardInterrupt("before anything was written") from error
    is_template = client == "http" and not (examples or start.system)
    if is_template and (advice := suggest_examples(start, (compose_file or Path()).parent)):
        new_client.remarks.append(advice)
    _write_system(name, start, new_client, may_try=not no_trial)


def _check_client_options(
    client: str | None, examples: Path | None, program: str, has_recordings: bool, has_compose: bool
) -> None:
    if has_recordings and (not has_compose or client not in (None, "http")):
        raise BadInput("--recording is for an HTTP application: name its compose file, and leave out --client")
    if examples and (has_recordings or client not in (None, "http")):
        raise BadInput("--examples learns the requests of a store: leave out --recording and --client")
    if program and not examples:
        raise BadInput("--command needs examples that call the program: add --examples README.md")


def _prompt_for_client(name: str, kind: str, port: int | None, start: ReplicaSetup) -> NewClient:
    """Describe the client that `--client` names as `kind`, and prompt for what it needs."""
    if kind in BUILTIN_CLIENTS and start.lines:
        return clients.builtin_client(name, kind, _prompt_for_ports(port, start, None), start)
    if kind in BUILTIN_CLIENTS:
        # Every port of a replica leads to its address, so the ports in `addresses` do not concern the client.
        return clients.builtin_client(name, kind, port or (start.port if start.compose else None), start)
    known_ports = _prompt_for_ports(port, start, _PORT if sys.stdin.isatty() else None)
    ports = known_ports or _PORT
    if kind == "python":
        client = clients.class_to_complete(name, ports, start)
    elif start.compose and start.system in BUILTIN_REQUESTS:
        client = clients.builtin_requests(name, start.system, ports, start.compose)
    else:
        client = clients.http_client(name, ports, _prompt_for_requests(start), start)
    if (start.compose or start.lines) and not known_ports:
        client.remarks.insert(0, _UNKNOWN_PORT)
    return client


def _prompt_for_ports(given: int | None, start: ReplicaSetup, default: int | None) -> Ports | None:
    if start.lines and given:
        return [ports[0] for ports in likely_ports_of_replicas(start.lines, [given])]
    if isinstance(start.port, list):
        return given or start.port
    port: int | None = _prompt("Port of a replica", given, start.port or default, click.IntRange(1, 65535))
    return port


def _prompt_for_requests(start: ReplicaSetup) -> dict[str, str]:
    if start.compose and start.compose.databases:
        return {
            "create": _prompt("Request that creates a record", None, "POST /orders"),
            "list": _prompt("Request that lists all records", None, "GET /orders"),
        }
    return {
        "read": _prompt("Request that reads a key", None, "GET /kv/{key}"),
        "write": _prompt("Request that writes a value (sent as the body)", None, "PUT /kv/{key}"),
    }


def _write_system(name: str, start: ReplicaSetup, client: NewClient, may_try: bool) -> None:
    """Write the description, the client and the campaign, try them, and print the review and the next steps."""
    path = Path(f"{name}.yaml")
    version = _version_key(start, client)
    texts = {path.name: HEADING + as_yaml(start.keys | version) + client.keys}
    if client.code:
        texts[f"{name}_client.py"] = client.code
    texts[f"break-{name}.yaml"] = f"systems: {name}.yaml\n{client.workloads}{start.campaign}"
    write_new_files(Path(), texts)
    may_try = may_try and client.is_complete and "addresses" not in start.keys
    tries_promotion = bool(may_try and start.lines and "promote" in start.keys and not client.missing)
    if tries_promotion:
        client.missing += check_promotions(path, client.variables)
    report = None
    sentences: list[str] = []
    has_promoted = tries_promotion and not client.missing
    if may_try and not client.missing:
        report, sentences = check_restarts(path, start.lines_file, client.variables)
        client.missing += problems_of(report) if report else sentences
    compose = start.compose
    warnings = warnings_about(compose.project, compose.guess, compose.replicas) if compose else ()
    echo(*client.remarks, *describe_passwords(start), *(sentences if report else ()), *warnings)
    if not (version or compose):
        echo(_NO_VERSION.format(name))
    try:
        with environment_with(client.variables):
            print_review(load_external_system(str(path.resolve())), report, has_promoted)
    except BadInput as error:
        client.missing = client.missing or [visible(f"{error}.")]
    if client.missing:
        echo(*client.missing, f"wrote {', '.join(texts)}, which are not ready for a run; after the changes above:")
    else:
        click.echo(f"wrote {', '.join(texts)}; next:")
    for variable in (*start.unset_variables, *client.unset_variables):
        click.echo(f"  export {variable}=...")
    if client.is_complete and "addresses" not in start.keys:
        click.echo(f"  rashomon check-client {name}.yaml  # try the description{' after an edit' if report else ''}")
    else:
        click.echo(f"  rashomon up {name}.yaml            # start the system, to check the description")
    if not client.missing:
        if client.is_complete:
            click.echo(f"  rashomon explore {name}.yaml       # search for bugs")
        click.echo(f"  rashomon run break-{name}.yaml     # inject faults, and check the history")


def _version_key(start: ReplicaSetup, client: NewClient) -> dict[str, str]:
    from rashomon.harness.runs.product_version import propose_version_command  # slow to import

    indexes = (index for replica, index in replica_lines(start.lines).items() if replica not in client.unserved)
    script = next((start.lines[index].run for index in indexes), start.keys.get("run", ""))
    command = propose_version_command(script, [line.run for line in start.lines])
    return {"version": command} if command else {}


def _init_recording(start: ReplicaSetup, name: str, port: int | None, recordings: Sequence[Path]) -> None:
    """Write the description of an application whose requests come from recordings, and print the next steps."""
    assert start.compose
    project, guess, replicas, databases = start.compose
    if replicas[0] in guess.databases:
        raise BadInput(
            f"--recording needs an application, but {replicas[0].name} is a database: use --replicas SERVICE"
        )
    ports = _prompt_for_ports(port, start, None)
    files = list(dict.fromkeys(map(os.path.relpath, recordings)))
    http = f"http:\n{clients.server_keys(ports or _PORT, start)}\n  " + as_yaml(
        {"recording": files if len(files) > 1 else files[0]}
    )
    write_new_files(Path(), {f"{name}.yaml": HEADING + as_yaml(start.keys) + http})
    click.echo(f"They connect to {clients.describe_ports(ports)}." if ports else _UNKNOWN_PORT)
    echo(*warnings_about(project, guess, replicas), *warnings_about_stores(replicas, databases))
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
        port = re.search(r":(\d+)(/\w+)?$", f":{endpoints[0]}")
        return ReplicaSetup({"addresses": endpoints}, port=int(port[1]) if port else None)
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


def _read_file(path: Path, replicas: str | None, is_sql: bool) -> ReplicaSetup:
    """Read a Compose file. Start lines take long to try, so their set-up stays empty until the questions are answered."""
    if not has_start_lines(path):
        return _read_compose_file(path, replicas, is_sql)
    learn_passwords_of_file(path)
    return ReplicaSetup({})


def _port_in(url: str | None) -> int | None:
    return next((int(port) for _, port in parse_url(url).servers if port), None) if url else None


# Compose files


def _read_compose_file(path: Path, replicas: str | None, is_sql: bool) -> ReplicaSetup:
    """Print the roles of the services in a compose file, and choose the replicas. Raises `BadInput`."""
    project = Project(path, _split(replicas or ""))
    learn_passwords(project)
    guess = Guess(project.services.values())
    echo(f"Guessed from {path}:", *describe_services(guess))
    default = ",".join(service.name for service in (guess.sql_replicas if is_sql else guess.replicas))
    names = list(dict.fromkeys(_split(_prompt("Services that clients talk to", replicas, default))))
    if unknown := [name for name in names if name not in project.services]:
        raise BadInput(f"{path} has no service {unknown[0]!r}: it has {', '.join(project.services)}")
    chosen = [project.services[name] for name in names]
    click.echo(" ".join(describe_choice(guess, chosen, is_guessed=not replicas and ",".join(names) == default)))
    first = chosen[0]
    database = database_of(first) if first in guess.databases else None
    port = guess.port_of(first)
    if database is None and port in first.ports and (database := database_at(port)):
        click.echo(f"Their port {port} is that of {database.title}. If they speak another protocol, use --client.")
    used = [] if database or first in guess.databases else guess.databases_of(first) or guess.stores_of(chosen)
    started = project.started(names)
    compose = ComposeSetup(project, guess, chosen, [service for service in used if service.name in started])
    systems = (database.client, database.title.lower()) if database else ()
    return ReplicaSetup(
        {"compose": os.path.relpath(path), "replicas": names},
        next((system for system in systems if system in (*BUILTIN_CLIENTS, *BUILTIN_REQUESTS)), None),
        compose.ports,
        compose,
        database.client if database else "http",
    )


# Files


def _require_new(directory: Path, names: Sequence[str]) -> None:
    for name in names:
        if os.path.lexists(directory / name):
            raise BadInput(f"{name} already exists, so nothing was written: choose another --name")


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
            _require_new(directory, [name])
        raise
