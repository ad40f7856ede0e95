"""A client that runs the commands in the `command` section of a description."""

from __future__ import annotations

import math
import os
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rashomon.checking.checkers.limits import usable_cores
from rashomon.checking.checkers.text.client_advice import COMMAND_ADVICE
from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.client_interface import EXECUTABLES_DIRECTORY, ClientInterface
from rashomon.harness.systems.command.description import CommandDescription
from rashomon.harness.systems.executables.templates import variables_in
from rashomon.harness.systems.http import creation
from rashomon.harness.systems.http.header_variables import problem_of_variable
from rashomon.secrets.names import is_secret_name
from rashomon.secrets.redact import reread_environment

_SHARE_OF_CORES = 0.4
_CPU_SECONDS_OF_LINE = 0.004
"""The most that a request in a session is assumed to cost. `command_operations.py` limits the cost of restarts."""
_BURST_SECONDS = 0.5
"""How long the machine may need to start the programs of all clients at once."""
_STARTS_PER_TIMEOUT = 10


def timeout_for(cpu_seconds: float, usual_seconds: float) -> float:
    """Return a timeout that the start of a program does not use up, even on a busy machine."""
    return max(usual_seconds, round(_STARTS_PER_TIMEOUT * cpu_seconds, 1))


def problem_of_program(program: str, directory: Path) -> str | None:
    """Return why a program cannot be started in a directory, or None."""
    if "/" not in program:
        advice = f"write ./{program}" if (directory / program).is_file() else "install it, or give its path"
        return None if shutil.which(program) else f"the client program {program} is not on the PATH: {advice}"
    path = directory / program
    if not path.is_file():
        return f"the client program {program} {'is a directory' if path.is_dir() else 'does not exist'}: build it first"
    return None if os.access(path, os.X_OK) else f"the client program {program} is not executable: use `chmod +x`"


class CommandClient(ClientInterface):
    described_as = "`command`"
    method_noun = "an operation"
    shows_responses = True
    advice = COMMAND_ADVICE
    runs_in_virtual_time = False

    def __init__(self, path: Path, command: CommandDescription) -> None:
        """`path` is that of the description."""
        self._path = path
        self._command = command
        self.client_name = f"`command` of {path.name}"
        self.methods = frozenset(command.operations)
        self.is_learned = command.learned
        self.chooses_server = command.chooses_server
        self.notices_pause = "role" in command.operations and not command.chooses_server
        self.image_of = command.image_of
        self.private_directory = None if command.image_of else path.parent
        self.setup_requests = len(command.setup)
        self.only_creates = creation.only_creates(command.operations)
        ids = {"request_id", "request_number"}
        with_id = {
            name
            for name, operation in command.operations.items()
            if operation.placeholders & ids and not operation.create
        }
        self.uses_request_ids = bool(with_id)
        self.functions_without_request_id = self.methods - with_id

    @property
    def problem_of_environment(self) -> str | None:
        reread_environment()
        for name, operation in self._command.requests().items():
            for variable in variables_in(" ".join([operation.session, operation.request, operation.input])):
                if problem := problem_of_variable(variable, is_secret_name(variable)):
                    return f"{self._path}: `{name}` needs the environment variable {variable}, which {problem}"
            is_known = not (self.image_of or "$" in operation.program or "{" in operation.program)
            if is_known and (problem := problem_of_program(operation.program, self._path.parent)):
                return f"{self._path}: {problem}"
        return None

    def start_arguments(self, options: OptionsByName) -> tuple[str, Mapping[str, Any]]:
        client_class = f"{EXECUTABLES_DIRECTORY / 'command_operations.py'}:CommandOperations"
        return client_class, {**self._command.for_client(), "options": options, "directory": str(self._path.parent)}

    def fitted_load(self, clients: Mapping[str, Any], replicas: int) -> dict[str, Any]:
        cost = self._command.cpu_seconds
        cores = usable_cores()
        cost_of_operation = min(cost / 3, _CPU_SECONDS_OF_LINE) if self._command.operates_in_sessions else cost
        rate = round(_SHARE_OF_CORES * cores / cost_of_operation, 2)
        concurrency = max(2 * replicas, int(_BURST_SECONDS * cores / cost))  # a writer and a reader for each replica
        return {
            "concurrency": min(clients["concurrency"], concurrency),
            "rate_per_second": min(clients["rate_per_second"] or math.inf, rate),
            "timeout_seconds": timeout_for(cost, clients["timeout_seconds"]),
        }
