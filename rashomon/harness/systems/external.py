"""External systems: a YAML description says how to run a replica, and a Python class implements the client.

For example, `etcd.yaml`::

    client: etcd_client.py:Etcd     # a class with one method per operation; see `executables/clients.py`
    leader_role: leader             # what the class's `role` method returns for the leader
    options: {serializable: false}  # options that a campaign can set, with their defaults
    run: |                          # a shell script, or a mapping of scripts if a replica has several programs
      exec etcd --name $ME --data-dir data --initial-cluster "$CLUSTER" ...

Scripts run in the replica's directory. Their environment has `$ME` (`n1`), `$REPLICAS` (`n1 n2 n3`), `$COUNT` (3),
`$HERE` (the directory of the description), `$PYTHON` (the interpreter with the client's libraries), and one variable
per option. `$START` counts the replica's starts from 1, so a script can bootstrap the cluster only once. Replica names
are host names, and each replica can use any port. The client class receives the options as `self.options`. An option
called `isolation` sets the isolation level of its transactions.

**Membership changes** need three client methods. `members()` returns the names of the current members. `join(name)` and
`leave(name)` request a change from the connected replica. A replica that is not a member runs only an idle shell. When
it joins, `run` starts in an empty directory, with `$MEMBERS` (`n1 n2 n4`) and `$STATE` set to `existing`. For the
initial members, `$STATE` is `new`.

The description of an already running cluster has `addresses` instead of `run`. Its clients still reach the replicas as
`n1`, `n2`, ... on the usual ports, so the same client class works.

`description.py` defines the schema of the YAML file, `external_loader.py` reads the file, and `external_client.py`
connects the harness to the client class.
"""

from __future__ import annotations

import copy
import json
import re
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Literal, NamedTuple, Self

from pydantic import BaseModel

from rashomon.checking.checkers.isolation.settings import level_of_setting
from rashomon.checking.history.functions import DELETE
from rashomon.checking.history.sql_levels import SQL_LEVELS
from rashomon.common.errors import BadInput
from rashomon.common.files import PACKAGE_DIRECTORY
from rashomon.common.text import join_names
from rashomon.faults.cluster import CLIENT, ClusterError
from rashomon.faults.targets import AUXILIARY, ROUTER, Status
from rashomon.faults.traits import OptionsByName
from rashomon.harness.in_runner import install_advice, is_in_runner
from rashomon.harness.spec.run import RunSpec, assign_parts
from rashomon.harness.systems.abilities import describe_fixed_options
from rashomon.harness.systems.assertion import problem_of_assertions
from rashomon.harness.systems.client_class import ClientClass
from rashomon.harness.systems.client_interface import EXECUTABLES_DIRECTORY, ClientInterface
from rashomon.harness.systems.description import Description, files_without_here
from rashomon.harness.systems.executables.templates import as_text
from rashomon.harness.systems.external_client import ExternalClient
from rashomon.harness.systems.measured import Measured
from rashomon.harness.systems.own_errors import hint_for_private_files
from rashomon.harness.systems.place import PING_SECONDS, Environment, Place, ProgramEnded, Programs, RunClients
from rashomon.harness.systems.promotion_commands import OperatorCommand
from rashomon.harness.systems.replica_kinds import ReplicaKind, kind_variables, problem_of_kinds
from rashomon.harness.systems.routers import routers_of
from rashomon.harness.systems.software import DOCKER_COMPOSE, PROGRAMS_BY_SYSTEM, Software, describe_missing, drivers_of
from rashomon.harness.systems.sql.description import ALL_LEVELS
from rashomon.harness.systems.system import HARNESS, System
from rashomon.harness.systems.traits import CaseDefaults, ReplicaTraits, SystemTraits
from rashomon.harness.systems.upgrades import missing_program, problem_of_changes, problem_of_early_use
from rashomon.node.machine import Machine
from rashomon.node.protocol import SERVER, SPARE, Outcome

_FIRST_PAGE_SECONDS = 30.0
"""An application may migrate its database during its first request, which a second request must not overlap."""
BUILTIN_SYSTEMS_DIRECTORY = (PACKAGE_DIRECTORY / "systems").resolve()
_TRACING_SLOWDOWN = 2
_FOR_MEMBERSHIP = (
    "a description with `run`, and a client class with the methods `members()`, `join(name)` and `leave(name)`"
)

_IDLE = "while sleep 60; do :; done"
"""The shell script that a replica runs while it is not a member of the cluster."""
_EXIT_NOT_FOUND = 127
"""The exit code with which a shell, or `executables/inside.py`, reports that a program does not exist."""


class LoadedDescription(NamedTuple):
    """A description with the results of checking it. The systems of all runs share it, and never change it."""

    path: Path
    description: Description
    Options: type[BaseModel]
    client: ClientInterface
    client_class: ClientClass | None = None
    """The result of parsing the client's source file, or None if the description has another kind of client."""
    replicas: int | None = None
    """The number of replicas, if the description or its compose file determines it."""
    workload_defaults: OptionsByName = {}
    survived_faults: Sequence[tuple[str, OptionsByName]] = ()


class ExternalSystem(System):
    """A system that follows a description. `load_external_system` creates an instance for each run."""

    socket_path: Path | None = None
    """The Unix socket on which `executables/clients.py` serves the workload's clients. Set when the cluster starts."""
    status_socket_path: Path | None = None
    """The Unix socket of a second client process, which the harness uses for status requests. Faults never affect its
    links.
    """
    run_name = ""
    """Part of each request ID, so that no run repeats those of another."""
    key_prefix: str = ""
    """A prefix for all keys sent to the system, which protects existing data in an already running cluster. The history
    records keys without the prefix.
    """
    ready_check: Callable[[str], bool] | None = None
    """Replaces the readiness check of a replica, while `rashomon init` looks for the ports of a draft."""
    can_use_client = True
    """False for a draft whose client knows no ports, so that its replicas can neither be prepared nor asked for a status."""
    _adopted_options: OptionsByName = {}
    """The options of the client class, if its processes were started with other options. See `take_over`."""

    def __init__(self, loaded: LoadedDescription, options: BaseModel | None = None) -> None:
        self.loaded = loaded
        self.path = loaded.path
        self.description = description = loaded.description
        self.client_kind = loaded.client
        self.client_class = loaded.client_class
        self.methods = loaded.client.methods
        """The methods of the client class, or None if they cannot be determined without importing the class."""
        self.Options = loaded.Options
        super().__init__(options)

        # A user's subclass of `System` may assign these, so they cannot be properties.
        self.replicas = loaded.replicas
        self.consistency = description.consistency
        self.leader_role = description.leader_name
        self.http = description.http
        self.assertions = description.assertions
        self.maintenance = description.maintenance
        self.record_name = description.record_name
        self.search_options = description.search_options
        self.cluster_scripts = description.cluster_scripts
        self.changes_members = bool(description.run) and {"members", "join", "leave"}.issubset(self.methods or ())
        needs_real_time = description.role_port or description.routers or not loaded.client.runs_in_virtual_time
        if (description.run or description.kinds) and not needs_real_time:
            self.clusters = ("local", "simulated")

        self._members_at_start: dict[str, Sequence[str]] = {}
        """For each replica that has joined or left during the run: the member list at the time of its join, or an empty
        list if the replica has left.
        """
        self.ready_seconds = self._untraced_ready_seconds
        self.parts = assign_parts(sum(self._count_by_kind.values()), self._count_by_kind)
        self.assemble_command = ["sh", "-euc", self.description.assemble] if self.description.assemble else []

    @property
    def traits(self) -> SystemTraits:
        description = self.description
        is_started = not description.addresses
        return SystemTraits(
            known_parts=tuple(description.kinds) or (SERVER, SPARE),
            accepts_seeded_bugs=False,
            is_attached=not is_started,
            network_namespaces="required",
            is_embedded=description.is_embedded,
            runs_scripts=is_started,
            has_program_clocks=is_started,
            records_syncs=is_started,
            can_be_watched=is_started,
            membership_requirements="a description without `kinds`" if description.kinds else _FOR_MEMBERSHIP,
            replicas_may_stay_away=description.may_stay_away,
            redirects_to_leader=False,
            roles_come_from_client=True,
        )

    @property
    def case_defaults(self) -> CaseDefaults:
        description = self.description
        return CaseDefaults(
            default_workload="write-once" if self.client_kind.only_creates else "register",
            workload_defaults=self.loaded.workload_defaults,
            can_delete=DELETE in (self.methods or ()) and not self.client_kind.problem_of_call(DELETE, 1),
            may_promise_less=not self.is_builtin and "consistency" not in description.model_fields_set,
            default_parts=self._count_by_kind,
            listed_replicas=min(map(len, description.lists_by_key.values()), default=None),
            survived_faults=self.loaded.survived_faults,
        )

    @property
    def replica_traits(self) -> ReplicaTraits:
        return ReplicaTraits(needs_others=True, begin_run_erases=bool(self.description.addresses), quoted_lines=3)

    @property
    def routers(self) -> Sequence[str]:
        return self.description.routers

    @property
    def measured(self) -> Measured | None:
        return self.description.measured

    @property
    def operator_commands(self) -> Mapping[OperatorCommand, str | Mapping[str, str]]:
        return {"promote": self.description.promote, "rejoin": self.description.rejoin}

    @property
    def fences_old_primary(self) -> bool:
        return self.description.fences_old_primary

    @property
    def _count_by_kind(self) -> dict[str, int]:
        return {name: kind.replicas for name, kind in self.description.kinds.items()}

    def with_options(self, changes: OptionsByName) -> Self:
        changed = copy.copy(self)
        changed.options = self.Options.model_validate({**self.options.model_dump(), **changes})
        return changed

    def with_description(self, description: Description) -> Self:
        """Return a new system whose description has other scripts. It has the same client and number of replicas."""
        return type(self)(self.loaded._replace(description=description), self.options)

    def take_over(self, draft: ExternalSystem) -> None:
        """Continue the run of a draft. Its client processes stay, and get the new options with each connection."""
        self.socket_path = draft.socket_path
        self.status_socket_path = draft.status_socket_path
        self.run_name = draft.run_name
        self.key_prefix = draft.key_prefix
        self._adopted_options = self.client_kind.start_arguments(self.options.model_dump())[1]

    @property
    def _untraced_ready_seconds(self) -> float:
        return self.description.ready_seconds

    def enable_sync_tracing(self) -> bool:
        self.is_traced = True
        self.ready_seconds = self._untraced_ready_seconds * _TRACING_SLOWDOWN
        return True

    def detached_cluster(self, kind: str | None, replicas: int | None) -> tuple[str, int]:
        if self._count_by_kind and replicas not in (None, len(self.parts)):
            raise BadInput(f"{self.path.name} has replicas of different kinds: set their numbers there, under `kinds`")
        count = replicas or self.replicas or len(self.parts) or self.case_defaults.listed_replicas or 3
        if problem := self.description.problem_of_lists(count):
            raise BadInput(f"{self.path.name}: {problem}")
        return kind or self.clusters[0], count

    def with_defaults(self, case: RunSpec) -> RunSpec:
        own = (entry.with_symptoms(self.path.parent) for entry in self.description.accept)
        case = case.model_copy(update={"accept": [*own, *case.accept]})
        if self.description.assertions and case.checks.assertions is None:
            checks = case.checks.model_copy(update={"assertions": list(self.description.assertions)})
            case = case.model_copy(update={"checks": checks})
        if not case.parts and case.replicas == sum(self._count_by_kind.values()):
            case = case.model_copy(update={"parts": dict(self._count_by_kind)})
        return self._with_holders_named(case)

    def _with_holders_named(self, case: RunSpec) -> RunSpec:
        """Let `in_memory: true` stand for the replicas with data. Routers and coordinators have no copies."""
        coordinators = [name for name, kind in self.description.kinds.items() if not kind.clients]
        others = {*self.routers, *self.description.without_clients, *coordinators}
        holders = [replica for replica, kind in case.part_by_replica.items() if others.isdisjoint((replica, kind))]
        if len(holders) in (0, case.replicas):
            return case
        named = {"in_memory": holders}
        accept = [entry.model_copy(update=named) if entry.in_memory is True else entry for entry in case.accept]
        return case.model_copy(update={"accept": accept})

    def problem_of_case(self, case: RunSpec) -> str | None:
        file = self.path.name
        description = self.description
        if problem := description.problem_of_lists(case.replicas):
            return f"{file}: {problem}"
        if case.clients.replica in description.without_clients:
            return f"{file} lists {case.clients.replica} under `without_clients`: send operations to another replica"
        if (routers := routers_of(self, case)) and case.clients.mode not in ("pinned", *routers):
            return f"{file} has `routers`, so clients use only {join_names(routers)}: remove `mode` from `clients`"
        if problem := problem_of_assertions(description.assertions, case, file, self.services(case.replicas)):
            return problem
        return problem_of_kinds(description.kinds, case, file) if description.starts_replicas else None

    def problem_of_upgrade(self, changes: OptionsByName) -> str | None:
        if not self.description.starts_replicas:
            return describe_fixed_options(self)
        return problem_of_changes(self.Options, changes, self.path.name) or problem_of_early_use(
            self.description, changes
        )

    def missing_for_upgrade(self, changes: OptionsByName) -> str | None:
        upgraded = self.with_options(changes)
        if advice := upgraded.how_to_install:
            return advice.removeprefix("; ")
        old, new = ({**system.option_variables, "HERE": str(self.path.parent)} for system in (self, upgraded))
        for kind in map(self._kind_of, self.parts or ["n1"]):
            run = "\n".join(kind.programs.values())
            preparation = f"{self.description.setup}\n{kind.prepare}"
            if program := missing_program(run, preparation, old, new):
                return f"not installed: {program} (for {self.path.name}). Install that version, or change `to`"
        return None

    @property
    def client_interface(self) -> ClientInterface:
        return self.client_kind

    @property
    def title_for_people(self) -> str:
        return self.path.name

    def unsupported_reason(self, machine: type[Machine], functions: Iterable[str] = ()) -> str | None:
        if self.methods is None:
            return None
        if self.client_kind.only_creates and machine.name != self.case_defaults.default_workload and not functions:
            return f"the `write` of {self.path.name} only creates keys"
        wanted = sorted(functions) or machine.functions
        missing = [function for function in wanted if function not in self.methods]
        if missing and (functions or len(missing) == len(machine.functions)):
            return f"{self.client_kind.described_as} has no {missing[0]!r}"
        return None

    def isolation_level(self, options: OptionsByName) -> str:
        return level_of_setting(str(options.get("isolation", "")), self.description.levels).level

    def stale_seconds(self, options: OptionsByName) -> float:
        can_be_compared = self.description.converges and not self.client_kind.chooses_server
        return self.description.cache_seconds if can_be_compared else float("inf")

    def isolation_level_reason(self, options: OptionsByName) -> str:
        return level_of_setting(str(options.get("isolation", "")), self.description.levels).reason

    @property
    def isolation_settings(self) -> Sequence[str]:
        """The values of the option `isolation` that are worth testing. Empty if the system has no such option."""
        configured = self.options.model_dump().get("isolation")
        if configured == ALL_LEVELS:
            return SQL_LEVELS
        return [] if configured is None else list(dict.fromkeys([*SQL_LEVELS, configured]))

    def _kind_of(self, replica: str) -> ReplicaKind:
        """Return the scripts and settings of a replica. In a description without `kinds`, all replicas are alike."""
        description = self.description
        kind = description.kinds[self.parts[replica]] if description.kinds else ReplicaKind(run=description.run)
        return kind.model_copy(
            update={"prepare": kind.prepare or description.prepare, "user": kind.user or description.user}
        )

    def is_router(self, replica: str) -> bool:
        return replica in self.routers or self.parts.get(replica) in self.routers

    def only_coordinates(self, replica: str) -> bool:
        if self.description.kinds:
            return not self._kind_of(replica).clients
        return replica in self.description.without_clients

    def is_backend(self, replica: str) -> bool:
        return bool(self.routers) and not (self.is_router(replica) or self.only_coordinates(replica))

    def serves_clients(self, replica: str) -> bool:
        return not (self.only_coordinates(replica) or self.is_backend(replica))

    def required_software(self) -> Sequence[Software]:
        programs = PROGRAMS_BY_SYSTEM.get(self.path.stem, []) if self.is_builtin else []
        programs = [DOCKER_COMPOSE] if self.description.compose else programs
        # The packages of another interpreter are unknown.
        drivers = drivers_of(self.client_class.path) if self.client_class and not self.description.python else []
        return [
            software.with_options(self.option_variables)
            for software in (*programs, *drivers, *self.client_kind.drivers)
        ]

    @property
    def how_to_install(self) -> str:
        """Advice on installing the software that the system lacks, to append to an error message. May be empty."""
        missing = describe_missing((self.path.stem, software) for software in self.required_software())
        missing = missing or (install_advice("pip install PACKAGE") if is_in_runner() else "")
        return missing and f"; {missing}"

    @property
    def addresses(self) -> Sequence[str]:
        """The address of each replica of a running cluster. An address is empty if clients do not reach it over TCP."""
        return self.description.addresses

    @property
    def client_options(self) -> OptionsByName:
        """Options for the client class that must stay out of command lines and files, such as a password."""
        return {**self._adopted_options, **self.client_kind.secret_options(lambda: self._service_variables)}

    @property
    def _service_variables(self) -> Environment:
        return {}

    @property
    def client_variables(self) -> Environment:
        """Additional environment variables of the processes that run the client class."""
        return {}

    @property
    def is_builtin(self) -> bool:
        return self.path.parent == BUILTIN_SYSTEMS_DIRECTORY

    @property
    def has_own_client(self) -> bool:
        return self.client_class is not None and not self.is_builtin

    def command(self, place: Place) -> Sequence[str]:
        return ["sh", "-euc", next(iter(self._kind_of(place.replica).programs.values()))]

    def environment(self, place: Place) -> Environment:
        replicas = sorted([place.replica, *place.peers], key=lambda name: int(name[1:]))
        return {
            "START": str(place.start),
            **({"SHARED": str(place.shared)} if self.description.setup else {}),
            **self.option_variables,  # an option may also be called `START`
            "ME": place.replica,
            **(kind_variables(self.parts, place.replica) if self.description.kinds else {}),
            "REPLICAS": " ".join(replicas),
            "COUNT": str(len(replicas)),
            "MEMBERS": " ".join(
                self._members_of(place.replica) or [name for name in replicas if not self._is_spare(name)]
            ),
            "STATE": "existing" if place.replica in self._members_at_start else "new",
            "HERE": str(self.path.parent),
            "PYTHON": self._python,
        }

    def _is_spare(self, replica: str) -> bool:
        return self.changes_members and self.parts.get(replica) == SPARE

    def _members_of(self, replica: str) -> Sequence[str] | None:
        """Return the member list when the replica joined, an empty list for a non-member, or None for an initial member."""
        return self._members_at_start.get(replica, () if self._is_spare(replica) else None)

    def _is_idle(self, replica: str) -> bool:
        """Return whether the replica is currently not a member, and therefore runs only an idle shell."""
        members = self._members_of(replica)
        return members is not None and not members

    def starts_anew(self, replica: str, members: Sequence[str]) -> bool:
        if self._is_idle(replica) != bool(members):
            return False  # the replica's membership has not changed
        self._members_at_start[replica] = members
        return True

    def found_again(self) -> None:
        self._members_at_start.clear()

    def programs_at(self, place: Place) -> Programs:
        is_idle = self._is_idle(place.replica)
        kind = self._kind_of(place.replica)
        scripts = dict.fromkeys(kind.programs, _IDLE) if is_idle else kind.programs
        return Programs(
            {name: ["sh", "-euc", script] for name, script in scripts.items()},
            self.environment(place),
            place.folder,
            kind.user,
            "" if is_idle else kind.prepare,
            place.temporary,
        )

    @property
    def option_variables(self) -> dict[str, str]:
        """The options as environment variables."""
        return {name: as_text(value) for name, value in self.options.model_dump().items()}

    @property
    def _python(self) -> str:
        """The Python interpreter that has the client's libraries."""
        return sys.executable if is_in_runner() else self.description.python_in(self.path.parent) or sys.executable

    def uploaded_files(self) -> list[Path]:
        """Return the files that the requests of the description send."""
        return [self.path.parent / name for name in self.http.file_paths] if self.http else []

    def recording_files(self) -> list[Path]:
        return (
            [self.path.parent / name for name in self.http.recording.files] if self.http and self.http.recording else []
        )

    def published_port(self) -> int | None:
        """Return the port of this machine that leads to `http.port` when the user runs the system, if that is known."""
        return None

    @property
    def client_command(self) -> list[str]:
        """The interpreter, the client class and its options as JSON, for starting `executables/clients.py`."""
        if problem := self.client_kind.problem_of_environment:
            raise ClusterError(problem)
        client_class, options = self.client_kind.start_arguments(self.options.model_dump())
        return [self._python, client_class, json.dumps(options)]

    def start_clients(self, run: RunClients, replicas: Sequence[str]) -> None:
        """Start two processes that run the client class: one for the workload, and one for the harness's status requests."""
        python, *arguments = self.client_command
        variables = {**self.client_kind.variables, **self.client_variables}

        def start(member: str) -> Path:
            command = [python, str(EXECUTABLES_DIRECTORY / "clients.py"), f"{member}.sock", *arguments]
            try:
                return run(member, command, {"REPLICAS": " ".join(replicas), **variables})
            except ProgramEnded as error:
                hint = self.how_to_install if error.exit_code == _EXIT_NOT_FOUND else ""
                reason = str(error) or "the client class cannot be started"
                raise ClusterError(reason + hint) from error

        self.socket_path = start(CLIENT)
        self.status_socket_path = start(HARNESS)

    def begin_run(self, places: Sequence[Place], run: str, seed: int, timeout_seconds: float) -> None:
        if not self.can_use_client:
            return
        self.run_name = run
        if self.traits.is_attached:
            self.key_prefix = f"rashomon-{run}-"
        else:
            replicas = [place.replica for place in places if self.serves_clients(place.replica)]
            self.client_kind.prepare_cluster(replicas, self.client, timeout_seconds)

    def clean_up(self, running: Iterable[str]) -> None:
        if self.run_name and not self.description.start:  # start lines change only private copies of the files
            self.client_kind.clean_up_cluster(filter(self.serves_clients, running), self.client)

    def hint_for_death(self, place: Place, exit_code: int | None, reason: str) -> str:
        kind = self._kind_of(place.replica)
        if kind.user and "Permission denied" in reason and Path(self._python).name in reason:
            return (
                f"; the user {kind.user} is not allowed to run $PYTHON ({Path(self._python).resolve()}). If only a database "
                f"needs that user, move `user: {kind.user}` into the database's own entry of `kinds`. Otherwise use an "
                "interpreter that every user can run, such as /usr/bin/python3, either in the script or with the `python:` key"
            )
        for script in kind.programs.values():
            for name in files_without_here(script, self.path.parent):
                if Path(name).name in reason and not (place.folder / name).exists():
                    return f"; did you mean $HERE/{name}?"
        if module := re.search(r"(?:No module named|Could not import module) \W?(\w+)", reason):
            paths = (self.path.parent / f"{module[1]}{suffix}" for suffix in ("", ".py"))
            if any(path.exists() for path in paths):
                return "; each replica runs in its own directory, so start Python with PYTHONPATH=$HERE"
        return self.how_to_install if exit_code == _EXIT_NOT_FOUND else hint_for_private_files(reason)

    def hint_for_silence(self, replica: str, ports: Sequence[int]) -> str:
        if "ConnectionRefusedError" not in self.last_error:
            return ""
        if not ports:
            return "; the program may still be starting, or may listen on another port or only on localhost"
        listens = f"; {replica} listens on port {' and '.join(map(str, ports))}"
        return f"{listens}; the program must listen on all addresses (0.0.0.0), not only on localhost"

    def facts_for_commands(self, places: Sequence[Place]) -> dict[str, Any]:
        return {
            "system": str(self.path),
            "users": {place.replica: self._kind_of(place.replica).user for place in places},
            "environments": {place.replica: dict(self.environment(place)) for place in places},
        }

    def client(self) -> ExternalClient:
        if self.socket_path is None:
            raise ClusterError("cannot create a client because the cluster is not running")
        return ExternalClient(self.socket_path, self.key_prefix, self.client_options, self.run_name)

    def shared_by_clients(self) -> Sequence[str]:
        if self.socket_path is not None and self.client_class is not None:
            # If the client process has exited, the operations have already reported that.
            with closing(ExternalClient(self.socket_path)) as client, suppress(OSError, ValueError):
                return client.shared()
        return ()

    def is_ready(self, place: Place) -> bool:
        if self.ready_check:
            return self.ready_check(place.replica)
        if self.http and self.http.recording:
            return self._request_status(place, _FIRST_PAGE_SECONDS) is not None
        return self.status(place) is not None

    def change_members(
        self, place: Place, f: Literal["join", "leave"], other: Place, timeout_seconds: float
    ) -> Outcome:
        if self.status_socket_path is None or self._is_idle(place.replica):
            return Outcome.fail(f"{place.replica} is no member")
        client = ExternalClient(self.status_socket_path, options=self.client_options)
        try:
            client.open(place.replica, timeout_seconds)
            client.call_with_replica(f, other.replica)
            return Outcome.ok(None)
        except (OSError, ValueError) as error:
            return Outcome.info(str(error))
        finally:
            client.close()

    def status(self, place: Place) -> Status | None:
        return self._request_status(place, PING_SECONDS)

    def _request_status(self, place: Place, timeout_seconds: float) -> Status | None:
        if self.status_socket_path is None:
            return None
        may_be_leader = self.leader_role is not None and self.is_backend(place.replica)
        is_asked = self.can_use_client and (self.serves_clients(place.replica) or may_be_leader)
        if self._is_idle(place.replica) or not is_asked:
            return {"role": None, "leader": None}
        client = ExternalClient(self.status_socket_path, options=self.client_options)
        try:
            client.open(place.replica, timeout_seconds)
            if self.is_router(place.replica):
                if self.leader_role is None:  # otherwise `role` is a request that only the backends know
                    client.role()
                return {"role": ROUTER, AUXILIARY: True}
            is_elsewhere = self.description.role_from or self.description.role_port
            reported = self._request_role_elsewhere(place.replica, timeout_seconds) if is_elsewhere else client.role()
            role = self.description.role_of(place.replica, reported)
            is_leader = role is not None and role == self.leader_role
            members = {"members": client.members()} if self.changes_members else {}
            return {"role": role, "leader": place.replica if is_leader else None, **members}
        except (OSError, ValueError) as error:
            self.last_error = str(error)
            return None
        finally:
            client.close()

    def _request_role_elsewhere(self, replica: str, timeout_seconds: float) -> Any:
        """Return the result of `role` at `role_port` or from `role_from`. A replica is healthy without these others."""
        assert self.status_socket_path
        sources = self.description.role_from or [replica]
        first = (int(replica[1:]) - 1) % len(sources)  # each side of a partition may name another leader
        port = {"port": self.description.role_port} if self.description.role_port else {}
        for source in [*sources[first:], *sources[:first]]:
            with closing(ExternalClient(self.status_socket_path, options={**self.client_options, **port})) as client:
                try:
                    client.open(source, timeout_seconds)
                    return client.role()
                except OSError:
                    if source == replica:
                        raise
        return None
