"""The schema of a system description (a YAML file). `external.py` has an example, and turns a description into a `System`."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import BaseModel, Field, field_validator, model_validator

from rashomon.checking.checkers.isolation.models import MODEL_OF
from rashomon.checking.history.sql_levels import PRIMARY
from rashomon.common.fault_catalog import FAULTS, make_fault, with_implied_options
from rashomon.common.yaml_document import Document, validation_error
from rashomon.harness.spec.accept import AcceptEntry
from rashomon.harness.spec.run import ConsistencyModel
from rashomon.harness.systems.assertion import Assertion
from rashomon.harness.systems.command.description import CommandDescription
from rashomon.harness.systems.description_part import DescriptionPart
from rashomon.harness.systems.http.description import HTTP_ARGUMENTS, HttpDescription, Ports
from rashomon.harness.systems.maintenance_task import MaintenanceTask
from rashomon.harness.systems.measured import Measured
from rashomon.harness.systems.replica_kinds import ReplicaKind as ReplicaKind
from rashomon.harness.systems.replica_kinds import ReplicaKinds, Scripts
from rashomon.harness.systems.sql.description import SqlDescription
from rashomon.harness.systems.start_lines.lines import FailedRestart, StartLines
from rashomon.node.registry import UnknownName, unknown_name

_PLACEHOLDER_SCRIPT = re.compile(r"(exec +)?(sleep +[\w.]+|tail +-f +/dev/null)")
"""Matches a script that only waits, such as `exec sleep infinity`."""
_MODEL_METHODS = ("model_dump", "model_validate")
"""The prefixes that pydantic does not allow in the name of a field."""
_ONLY_FOR_STARTED = ("prepare", "assemble", "user", "assertions", "maintenance", "promote", "command", "sql")
_NOT_WITH_START = ("run", "kinds", "setup", "prepare", "assemble", "user")
_PROBLEM_WITHOUT_START_BY_KEY = {
    "data_paths": "only the commands of `start` see existing files: remove this key",
    "env_file": "only the commands of `start` get these variables: remove this key",
    "open_input": "only the commands of `start` get this input: remove this key",
    **dict.fromkeys(
        ("passwords", "after_each_start", "start_together", "failed_restart"),
        "this key applies only to the commands of `start`: remove it",
    ),
}
_ADDRESS = re.compile(r"([\w.-]+|\[[\w.:%]+\])(:\d{1,5})?")
_LEADER = "leader"
_FOLLOWER = "follower"
PROGRAM_SUFFIXES = (".py", ".js", ".mjs", ".cjs", ".ts", ".jar", ".sh", ".rb", ".pl", ".php", ".lua", ".exs", ".dll")
ReplicaName = Annotated[str, Field(pattern=r"^n[1-9]\d*$")]


class Description(DescriptionPart):
    """A system description is a YAML file that says how to run the replicas of an external system and how clients talk
    to them.

    A description needs exactly one of `run`, `kinds`, `start`, `compose` and `addresses`, and exactly one of `client`,
    `http`, `command` and `sql`.

    The scripts `run` and `prepare` are executed with `sh -euc`, so a failing command ends the script. Their working
    directory is the replica's own directory, which survives a kill. Scripts have these environment variables, in
    addition to one variable per option:

    - `$ME`: the name of this replica, such as `n1`. Replica names are also host names.
    - `$REPLICAS` and `$COUNT`: the names of all replicas (`n1 n2 n3`) and their number.
    - `$HERE`: the directory that contains the description.
    - `$SHARED`: the directory in which `setup` has run, if the description has that script.
    - `$PYTHON`: the interpreter given by `python`.
    - `$START`: 1 on the replica's first start, 2 after its first restart, and so on.
    - `$MEMBERS` and `$STATE`: the initial members and `new`. For a replica that joins later, the members at that time
      and `existing`.

    The description is copied into every run directory, with `***` for the passwords and tokens that Rashomon recognizes.
    Keep any others in environment variables.
    """

    description: str = Field(default="", description="One sentence about the system.")
    version: str = Field(
        default="",
        description="A shell command that prints the product's version, such as `etcd --version`. It runs before each run "
        "on real replicas, on this machine, with private files, in the directory of the description, with `$HERE`, `$PYTHON` "
        "and the options. By default, a run stores the name and checksum of the program, or the image of a Compose service.",
    )
    client: str = Field(
        default="",
        pattern=r"^(.+\.py:\w+)?$",
        description="The Python client class, as `file.py:Class`. The class needs `connect(host, timeout)` and one "
        "method per operation, such as `read(key)` and `write(key, value)`.",
    )
    http: HttpDescription | None = Field(
        default=None,
        description="The operations as HTTP requests.",
    )
    command: CommandDescription | None = Field(
        default=None,
        description="The operations as commands of the system's own client program.",
    )
    sql: SqlDescription | None = Field(
        default=None,
        description="The login for transactions in the protocol of PostgreSQL or MySQL.",
    )
    run: Scripts = Field(
        default="",
        description="The shell script that runs one replica in the foreground. Start its last command with `exec`, so that "
        "the program receives signals. A mapping such as `{redis: ..., sentinel: ...}` runs several programs, which are "
        "killed and paused together. Each replica has its own network namespace, in which all ports are free, and its own "
        "`/tmp`. It cannot change [your files](#private-files).",
    )
    kinds: ReplicaKinds = Field(
        default={},
        description="The kinds of replica by name, such as `broker` and `controller`, each with its own `run`. A "
        "campaign can set their numbers, as in `replicas: {broker: 3, controller: 1}`.",
    )
    start: StartLines = Field(
        default=[],
        description="The commands that start the replicas on ports of `localhost`, and the setup commands, in "
        "order. `rashomon init Procfile` writes it.",
    )
    after_each_start: str = Field(
        default="",
        description="A setup command that follows every start of a replica in `start`. `init` takes it from the line `after "
        "each start:`.",
    )
    start_together: bool = Field(
        default=False,
        description="Whether the replicas in `start` that have no setup command between them start at the same time.",
    )
    failed_restart: FailedRestart | None = Field(
        default=None,
        description="A restart that failed when `rashomon init` tried it. A search leaves out the faults that cause it, "
        "and ends as `unknown` unless the campaign leaves them out too. Remove this key once the replicas return.",
    )
    data_paths: list[str] = Field(
        default=[],
        description="The files and directories in which the commands of `start` keep their data. Every run begins "
        "without them, even if they exist.",
    )
    env_file: str = Field(
        default="",
        description="A file with lines of the form `NAME=value`, such as `.env`, whose variables the commands of `start` "
        "get. It is never copied.",
    )
    passwords: dict[str, Annotated[str, Field(pattern=r".:\d+:\d+$")]] = Field(
        default={},
        description="For each variable that stands for a password in `start`, the file, line and column from which it is read "
        "if it is unset, as in `{RASHOMON_DB_PASSWORD: start.txt:3:14}`.",
    )
    open_input: bool = Field(
        default=False,
        description="Whether the standard input of the replicas in `start` stays open, as a server with a console needs.",
    )
    addresses: list[str] = Field(
        default=[],
        description="The addresses of a running cluster, as `host:port`, or `host` for all ports of a machine. The client "
        "reaches the replicas as `n1`, `n2`, and so on. Rashomon never stops these replicas, and faults affect only the "
        "links between clients and replicas. Each run uses new keys that start with `rashomon-`, and does not delete them.",
    )
    compose: str = Field(
        default="",
        description="A Docker Compose file that runs the replicas in containers. All services are started, with new "
        "containers, networks and volumes that are removed at the end. Needs a local Docker engine and Docker "
        "Compose.",
    )
    replicas: list[str] = Field(
        default=[],
        description="The services in the `compose` file that clients talk to. Their instances are the replicas `n1`, "
        "`n2`, and so on, in this order. Required with `compose`.",
    )
    outside_hosts: list[str] = Field(
        default=[],
        description="The only outside hosts that a `compose` project can reach, as `host` or `host:port`, with "
        "`*` as a wildcard. [Other entries](compose.md#exceptions-to-isolation) allow mounts, devices and builds that "
        "could change your machine.",
    )
    setup: str = Field(
        default="",
        description="A shell script that runs once before all replicas, as the `user` of `n1`, in the empty directory "
        "`$SHARED`. It can create certificates, for example.",
    )
    prepare: str = Field(
        default="",
        description="A shell script that initializes a replica's empty directory before `run`, at the first start "
        "and after a wipe. Use it to create configuration files or an empty database. In a simulated power loss, its "
        "files count as synced. Allowed only with `run`.",
    )
    assemble: str = Field(
        default="",
        description="A shell script that forms (bootstraps) the cluster after all replicas have started. It is "
        "retried until it succeeds. It runs in the network of `n1`, as the current user instead of `user`, in the "
        "parent directory of the replicas' directories.",
    )
    ready: str = Field(
        default="",
        description="A shell script that succeeds if the cluster is whole. It runs like `assemble`: before the "
        "clients start, during a rolling restart, and before the final reads.",
    )
    recover: str = Field(
        default="",
        description="A shell script for the operator's step after an outage, such as rejoining a member. It runs "
        "like `assemble`, whenever the last active fault has been healed.",
    )
    promote: str | dict[ReplicaName, str] = Field(
        default="",
        description="The operator's shell command that makes a replica the primary, or a command for each replica "
        "that may be promoted, as in `{n2: pg_ctl promote -D data/2}`. It runs in that replica's directory or "
        "container. With `start`, it runs like a setup command, with `$ME` and `$PORT`. The fault `promote` needs this key.",
    )
    fences_old_primary: bool = Field(
        default=False,
        description="Whether the system itself, or its `promote` command, keeps a running primary from serving clients "
        "once a standby has been promoted. A search then also promotes a standby without stopping the primary.",
    )
    rejoin: str | dict[ReplicaName, str] = Field(
        default="",
        description="The command that makes a running replica follow the new primary, which is `$PRIMARY`, or `$PRIMARY_PORT` "
        "with `start`. It is written like `promote`. After a promotion, a replica without this command stays down.",
    )
    assertions: dict[str, Assertion] = Field(
        default={},
        description="Commands by name that must succeed or print a certain output after the recovery.",
    )
    maintenance: dict[str, MaintenanceTask] = Field(
        default={},
        description="Requests or commands by name that must not change the data, such as a snapshot, a compaction or "
        "a transfer of leadership. A task that fails is no finding.",
    )
    record_name: str = Field(
        default="record",
        pattern=r"^\S([^\n]{0,38}\S)?$",
        description="The word for a record in findings, such as `order`.",
    )
    survives: list[Any] = Field(
        default=[],
        description="The faults that `rashomon explore` should try in addition to its defaults, as in "
        "`[clock, restart: {signal: INT}]`. It is ignored if the campaign has `faults`.",
    )
    accept: list[AcceptEntry] = Field(
        default=[],
        description="Known behaviors that are listed but do not fail a run or a search.",
    )
    user: str = Field(
        default="",
        description="The user account that runs the programs, for servers that do not run as root, such as "
        "`postgres`. This does not need root privileges. The account must be able to read the programs, which see "
        "their directory as `/mnt` and `$HOME`. Not allowed with `compose`.",
    )
    python: str = Field(
        default="",
        description="The Python interpreter that runs the client class, such as that of a virtual environment. The "
        "default is the interpreter that runs Rashomon.",
    )
    leader_role: str | bool | list[str | int] | None = Field(
        default=None,
        description="The value that the client's `role` method or HTTP operation returns for the leader (primary), such as "
        "`leader` or `true`. If `role` returns the leader's name, write `$ME`, or list the replicas' own names in order. "
        "The fault target `leader` and `clients: {mode: leader}` use this key.",
    )
    role_port: Ports | None = Field(
        default=None,
        description="The port for the `role` of `http` or `command`, or a list of ports, if it is not that of the clients.",
    )
    role_from: list[ReplicaName] = Field(
        default=[],
        description="The replicas that are asked for the leader's name on behalf of each replica, such as Sentinels. The first "
        "response counts. Not allowed with `run` or `kinds`.",
    )
    routers: list[str] = Field(
        default=[],
        description="The replicas that pass requests on to the others, such as a proxy or a pooler: `[n4]`. With `kinds`, "
        "list their kinds. Clients use only the routers, and faults aim at the replicas behind them. Not allowed with `run`.",
    )
    without_clients: list[ReplicaName] = Field(
        default=[],
        description="The replicas that only coordinate, such as Sentinels. They get faults but no clients. With `kinds`, use "
        "`clients: false`.",
    )
    consistency: ConsistencyModel = Field(
        default="linearizable",
        description="What the system promises for single operations. With `eventual`, stale reads are only measured, while "
        "lost writes, resurrected keys and replicas that do not catch up are violations. `causal` and `sequential` add the "
        "checker `causal` to that. A campaign's `checks.checkers` take precedence.",
    )
    delivery: Literal["exactly-once", "at-least-once"] = Field(
        default="exactly-once",
        description="What a queue promises. With `at-least-once`, duplicates and order are only measured. With "
        "`exactly-once`, the queue must be linearizable.",
    )
    converges: bool = Field(
        default=True,
        description="Whether a replica that serves reads must have every acknowledged write when `recovery_seconds` end.",
    )
    may_stay_away: bool = Field(
        default=False,
        description="Whether a replica may stop serving for good after a fault, as when it needs an operator to rejoin.",
    )
    cache_seconds: float = Field(
        default=0.0,
        ge=0,
        description="The time to live of the system's caches. If it is longer than `recovery_seconds`, a replica that "
        "still lacks a write makes the verdict `unknown`.",
    )
    options: dict[str, Any] = Field(
        default={},
        description="The system's options and their default values. A campaign overrides them with `systems: [{my.yaml: "
        "{quick: true}}]`. Scripts get each option as an environment variable (`$quick`), HTTP requests as a placeholder "
        "(`{quick}`), and a client class in `self.options`. The option `isolation` names the isolation level. A list "
        "reaches a script as JSON.",
    )
    search_options: dict[str, Any] = Field(
        default={},
        description="Other defaults of `options` for `rashomon explore` on real replicas, such as a low threshold for "
        "snapshots.",
    )
    levels: dict[str, str] = Field(
        default={},
        description="The level that Rashomon checks for each value of the option `isolation`, such as `{repeatable read: "
        "snapshot-isolation}`. Without such an entry, `repeatable read` is checked only as read committed.",
    )
    ready_seconds: float = Field(
        default=30.0,
        gt=0,
        le=3600,
        description="How long the system may take to become ready. Compose services get 120 by default. The limit is "
        "twice as long in runs with a simulated power loss.",
    )
    measured: Measured | None = Field(
        default=None,
        description="The times from which `rashomon explore` derives its waits. `rashomon init` writes this key. "
        "Without it, a search begins by measuring them.",
    )

    @property
    def starts_replicas(self) -> bool:
        """Whether the replicas are local processes that the description's scripts start."""
        return bool(self.run or self.kinds or self.start)

    @property
    def is_embedded(self) -> bool:
        """Whether the replica is a mere placeholder, because the database runs in the process of its client."""
        script = re.sub("#.*", "", self.run).strip() if isinstance(self.run, str) else ""
        return bool(self.client and _PLACEHOLDER_SCRIPT.fullmatch(script))

    @field_validator("leader_role", mode="before")
    @classmethod
    def _has_role(cls, role: Any) -> Any:
        is_list = isinstance(role, list) and role and all(type(name) in (str, int) for name in role)
        if not (is_list or isinstance(role, str | bool | None)):
            raise validation_error(
                "write the leader's role in quotes, `true`, `$ME`, or a list of the replicas' own names"
            )
        return role

    @property
    def leader_name(self) -> str | None:
        """The role that statuses and faults give the leader. It is `leader` if `leader_role` is not a name for a role."""
        role = self.leader_role
        if role is None or (isinstance(role, str) and "$ME" not in role):
            return role
        return _LEADER

    def python_in(self, directory: Path) -> str:
        """Return `python` for a description in `directory`. Links are kept, because they select a virtual environment."""
        if "/" not in self.python:
            return self.python
        return str(directory / os.path.expanduser(re.sub(r"^\$(HERE|\{HERE\})/+", "", self.python)))  # noqa: PTH111

    def role_of(self, replica: str, reported: Any) -> str | None:
        """Return the role of a replica, from the result of the client's `role`."""
        if self.leader_name == self.leader_role:
            if isinstance(reported, bool) and self.leader_role in ("true", "false"):
                return str(reported).lower()
            return None if reported is None else str(reported)
        return _LEADER if reports_leader_role(self.leader_role, replica, reported) else _FOLLOWER

    @property
    def lists_by_key(self) -> dict[str, list[Any]]:
        """The keys that have an entry for each replica."""
        values: dict[str, Any] = {
            "http.port": self.http and self.http.port,
            "command.port": self.command and self.command.port,
            "sql.port": self.sql and self.sql.port,
            "leader_role": self.leader_role,
            "role_port": self.role_port,
        }
        return {key: value for key, value in values.items() if isinstance(value, list)}

    def problem_of_lists(self, replicas: int) -> str | None:
        """Return a message if a key lists too few replicas, or the wrong ones."""
        names = {f"n{number}" for number in range(1, replicas + 1)}
        for key in ("role_from", "without_clients", "promote", "rejoin", *(() if self.kinds else ("routers",))):
            listed = getattr(self, key)
            if not isinstance(listed, str) and (unknown := sorted(set(listed) - names)):
                return f"`{key}` lists {unknown[0]}, but the last replica is n{replicas}: remove it"
        if self.routers and names <= {*self.routers, *self.without_clients}:
            return "no replica is left to hold the data: remove it from `routers` or `without_clients`"
        if names == set(self.without_clients):
            return "`without_clients` lists all replicas: remove those that serve clients"
        for key, value in self.lists_by_key.items():
            if len(value) < replicas:
                return f"`{key}` lists only {len(value)} of {replicas} replicas: add the others, or use fewer replicas"
        return None

    @model_validator(mode="after")
    def _has_one_client(self) -> Description:
        if sum(map(bool, (self.client, self.http, self.command, self.sql))) != 1:
            raise ValueError(
                "a system needs exactly one of `client` (a class, as `file.py:Class`), `http` (HTTP requests), "
                "`command` (a client program) and `sql` (a database URL)"
            )
        if self.sql and self.leader_role not in (None, PRIMARY):
            raise validation_error(f"the SQL client calls the leader `{PRIMARY}`: write that", "leader_role")
        if self.sql and not self.leader_role and (self.sql.primary or not self.sql.standby_reads):
            raise validation_error(f"`primary` and `standby_reads` need standbys: add `leader_role: {PRIMARY}`", "sql")
        return self

    @model_validator(mode="after")
    def _can_ask_for_roles(self) -> Description:
        for key in ("role_from", "without_clients") if self.run or self.kinds else ():
            if getattr(self, key):
                raise validation_error("this key needs `start`, `compose` or `addresses`: use `kinds` instead", key)
        if self.role_from and not (isinstance(self.leader_role, list) or "$ME" in str(self.leader_role)):
            raise validation_error("`role_from` needs a `leader_role` with `$ME` or a list: add it", "role_from")
        section = self.http or self.command
        if self.role_port and not (section and "role" in section.operations):
            raise validation_error("neither `http` nor `command` has a `role`: remove this key", "role_port")
        return self

    @model_validator(mode="after")
    def _has_usable_routers(self) -> Description:
        serving_kinds = {name for name, kind in self.kinds.items() if kind.clients}
        for router in self.routers:
            if self.run:
                raise validation_error("with `run`, all replicas are alike: use `kinds`, and list a kind", "routers")
            if self.kinds and router not in self.kinds:
                raise validation_error(unknown_name("kind", router, self.kinds), "routers")
            if not self.kinds and not re.fullmatch(r"n[1-9]\d*", router):
                raise validation_error(f"{router!r} is not a replica: write its name, such as `n4`", "routers")
            if router in self.without_clients or (self.kinds and router not in serving_kinds):
                raise validation_error(f"{router} cannot be both a router and without clients: choose one", "routers")
        if self.kinds and serving_kinds <= set(self.routers):
            raise validation_error("no kind is left to hold the data: remove its `clients: false`", "routers")
        return self

    @model_validator(mode="after")
    def _can_keep_its_promise(self) -> Description:
        if self.consistency != "linearizable" and not self.converges:
            raise ValueError(
                f"`consistency: {self.consistency}` promises that the replicas converge: remove it, or `converges: false`"
            )
        if self.consistency != "linearizable" and self.command and self.command.chooses_server:
            sentence = (
                "with `chooses_server`, the replicas cannot be compared: give the read one server, or remove this key"
            )
            raise validation_error(sentence, "consistency")
        return self

    @field_validator("promote", "rejoin", mode="before")
    @classmethod
    def _has_commands(cls, stated: Any) -> Any:
        commands = stated.values() if isinstance(stated, dict) else [stated]
        if not all(isinstance(command, str) and command.strip() for command in commands):
            raise validation_error("write one shell command, or one for each replica, as in `{n2: COMMAND}`")
        return stated

    @model_validator(mode="after")
    def _can_promote(self) -> Description:
        for replica in self.promote if isinstance(self.promote, dict) else ():
            if replica in (*self.routers, *self.without_clients):
                raise validation_error(f"{replica} holds no data, so it cannot be promoted: name a standby", "promote")
        if self.promote and self.routers and self.leader_role is None:
            raise validation_error("behind a router, only its role shows the primary: add `leader_role`", "promote")
        for key in ("rejoin", "fences_old_primary"):
            if getattr(self, key) and not self.promote:
                raise validation_error(f"`{key}` follows a promotion: add `promote`, or remove this key", key)
        return self

    @property
    def cluster_scripts(self) -> dict[str, str]:
        """The scripts `setup`, `ready` and `recover` by name, as far as the description has them."""
        return {name: script for name in ("setup", "ready", "recover") if (script := getattr(self, name))}

    @field_validator("survives")
    @classmethod
    def _has_known_faults(cls, survives: list[Any]) -> list[Any]:
        parse_survived_faults(survives)
        return survives

    @field_validator("outside_hosts")
    @classmethod
    def _has_hosts(cls, entries: list[str]) -> list[str]:
        for entry in entries:
            if not re.fullmatch(r"[\w.*-]+(:\d{1,5})?|/.*|image:\S+", entry):
                raise ValueError(
                    "each entry must be a host, host:port, an absolute path or image:NAME:TAG, such as db.example.com:5432"
                )
        return entries

    @field_validator("options")
    @classmethod
    def _has_usable_option_names(cls, options: dict[str, Any]) -> dict[str, Any]:
        for name in options:
            is_taken = name.startswith("model_") and (hasattr(BaseModel, name) or name.startswith(_MODEL_METHODS))
            if is_taken or name.startswith("_") or name == "Config":
                raise validation_error(f"the name {name!r} is reserved: rename this option", name)
        return options

    @property
    def users(self) -> list[str]:
        """The accounts that the description and its kinds name with the key `user`."""
        return sorted({self.user, *(kind.user for kind in self.kinds.values())} - {""})

    @field_validator("levels")
    @classmethod
    def _has_known_levels(cls, levels: dict[str, str]) -> dict[str, str]:
        for name, level in levels.items():
            if level not in MODEL_OF:
                raise validation_error(unknown_name("isolation level", level, MODEL_OF), name)
        return levels

    @model_validator(mode="after")
    def _has_whole_operations(self) -> Description:
        if self.http is not None:
            self.http.check(self.options)
        if self.command is not None:
            self.command.check(self.options)
            if self.command.image_of and not self.compose:
                raise validation_error("only a `compose` project has images: remove this key", "command", "image_of")
        return self

    @model_validator(mode="after")
    def _can_send_maintenance(self) -> Description:
        for name, task in self.maintenance.items():
            if task.call and not self.client:
                raise validation_error("`call` needs a `client` class: use `request` or `run`", "maintenance", name)
            if (request := task.http_request) is None:
                continue
            if self.http is None:
                raise validation_error("`request` needs the key `http`: use `call` or `run`", "maintenance", name)
            known = {*self.options, *self.http.saved_names, "unique", "request_id"}
            if unknown := sorted(request.certain_placeholders - known):
                raise validation_error(unknown_name("placeholder", unknown[0], sorted(known)), "maintenance", name)
        return self

    @model_validator(mode="after")
    def _fits_start_lines(self) -> Description:
        for key, problem in () if self.start else _PROBLEM_WITHOUT_START_BY_KEY.items():
            if getattr(self, key):
                raise validation_error(problem, key)
        for key in _NOT_WITH_START if self.start else ():
            if getattr(self, key):
                raise validation_error(f"`{key}` cannot be used with `start`: write every command as a line there", key)
        return self

    @model_validator(mode="after")
    def _says_what_runs(self) -> Description:
        choices = (
            "a system needs exactly one of `run` (a script that runs a replica), `compose` (a compose file) and "
            "`addresses` (replicas that are already running)"
        )
        if self.run and self.kinds:
            raise validation_error("with `kinds`, each kind has its own `run`: move this script into a kind", "run")
        if self.leader_name in self.kinds and not self.kinds[self.leader_name].clients:
            raise validation_error("replicas with `clients: false` can't be the leader: remove this key", "leader_role")
        if not (self.starts_replicas or self.compose or self.addresses):
            problem = "empty" if "run" in self.model_fields_set else "missing"
            raise ValueError(f"`run` is {problem}: {choices}")
        if [self.starts_replicas, bool(self.compose), bool(self.addresses)].count(True) != 1:
            raise ValueError(choices)
        if bool(self.compose) != bool(self.replicas):
            raise ValueError("`compose` and `replicas` (the services that are replicas) must be used together")
        for name in self.cluster_scripts if self.addresses else ():
            raise validation_error(
                f"`{name}` needs replicas that Rashomon starts: remove it, or use `run` or `compose`", name
            )
        if twice := [name for name in self.replicas if self.replicas.count(name) > 1]:
            raise validation_error(f"{twice[0]} is listed twice: set `deploy.replicas` in the compose file", "replicas")
        if self.outside_hosts and not self.compose:
            raise validation_error("only a Compose project has blocked connections: remove this key", "outside_hosts")
        if self.compose and (self.prepare or self.user):
            raise ValueError("`prepare` and `user` cannot be used with `compose`: configure this in the compose file")
        if wrong := [address for address in self.addresses if not _ADDRESS.fullmatch(address)]:
            raise ValueError(f"{wrong[0]!r} is not a valid address: write host:port, such as db1:2379 or [::1]:2379")
        if self.addresses and self.http and self.http.setup:
            raise validation_error("a running cluster gets no setup: send it yourself, and remove it", "http", "setup")
        if self.addresses and (useless := [key for key in _ONLY_FOR_STARTED if getattr(self, key)]):
            raise ValueError(f"`{useless[0]}` is for replicas that Rashomon starts, not for `addresses`: remove it")
        return self


def reject_common_errors(document: Document) -> None:
    """Reject a campaign or compose file that was passed as a description, and unquoted placeholders such as `{value}`."""
    if not isinstance(document.data, dict):
        raise document.error(
            "this file is not a system description: expected a mapping with keys such as `run` and `client`"
        )
    name = document.path.name
    for key in {"systems", "cases"} & document.data.keys():
        raise document.error(f"this file is a campaign, not a system description: use `rashomon run {name}`", (key,))
    if "services" in document.data:
        sentence = (
            f"this is a compose file, not a system description: run `rashomon init {name}` to generate a description"
        )
        raise document.error(sentence, ("services",))
    options = document.data.get("options")
    names = {*HTTP_ARGUMENTS, "unique", *(options if isinstance(options, dict) else ())}
    for place, word in document.words_in_braces.items():
        if place[:1] == ("http",) and (
            word in names or ("operations" not in place and "save" not in place) or "form" in place
        ):
            raise document.error(f'{{{word}}} is a mapping in YAML: write "{{{word}}}" in quotes', place)


def files_without_here(script: str, directory: Path) -> list[str]:
    """Return the files in `directory` that a script refers to by a relative path, such as `wallet.js`. The script runs
    in another directory, so it probably should have written `$HERE/wallet.js`.
    """
    words = [word.removeprefix("./") for word in re.findall(r"[\w./-]+", script) if not word.startswith(("-", "/"))]
    return [word for word in words if "." in word and (directory / word).is_file()]


def program_without_here(description: Description, directory: Path) -> str | None:
    """Return the name of a program file that `run` refers to by a relative path although it is next to the description,
    or None. The script cannot find such a file without the prefix `$HERE/`.

    Only single-command scripts are checked. A longer script might create the file or change the directory first.
    """
    run = description.run
    if not isinstance(run, str) or description.prepare or re.search(r"[$]\{?HERE|dir\b|-C\b|[;&|\n]", run.strip()):
        return None
    return next((name for name in files_without_here(run, directory) if name.endswith(PROGRAM_SUFFIXES)), None)


def reports_leader_role(leader_role: Any, replica: str, reported: Any) -> bool:
    """Return whether a replica's reported role is `leader_role`, which may contain `$ME` or list a value for each replica."""
    expected = leader_role[int(replica[1:]) - 1] if isinstance(leader_role, list) else leader_role
    return str(reported).lower() == str(expected).replace("$ME", replica).lower()


# The key `survives` of a system description: the faults that `rashomon explore` tries in addition to its defaults.


def parse_survived_faults(items: list[Any]) -> list[tuple[str, dict[str, Any]]]:
    """Return the name and the options of each fault in a list. Raises `ValidationError` if an item is invalid."""
    faults = []
    for index, item in enumerate(items):
        named = {item: {}} if isinstance(item, str) else item
        if not (isinstance(named, dict) and [type(options) for options in named.values()] == [dict]):
            sentence = (
                f"{item!r:.60} is not a fault: write a name, or a name with options as in `restart: {{signal: INT}}`"
            )
            raise validation_error(sentence, index)
        ((name, options),) = named.items()
        try:
            if name not in FAULTS.paths:  # reading a description must not import a user's class
                raise unknown_name("built-in fault", str(name), FAULTS.paths)
            options = with_implied_options(name, options)
            make_fault(name, options)
        except UnknownName as error:
            raise validation_error(error, index) from error
        faults.append((name, options))
    return faults
