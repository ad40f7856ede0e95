"""A client that sends the requests in the `http` section of a description."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from rashomon.checking.checkers.text.client_advice import HTTP_ADVICE
from rashomon.checking.history.functions import DELETE
from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.client_interface import EXECUTABLES_DIRECTORY, ClientInterface
from rashomon.harness.systems.http import creation
from rashomon.harness.systems.http.description import HttpDescription
from rashomon.harness.systems.http.header_variables import problem_of_headers


class DescribedHttpClient(ClientInterface):
    described_as = "`http`"
    method_noun = "an operation"
    shows_responses = True
    advice = HTTP_ADVICE

    def __init__(self, path: Path, http: HttpDescription, addresses: Sequence[str] = ()) -> None:
        """`path` and `addresses` are those of the description."""
        self._path = path
        self._http = http
        self._addresses = addresses
        self.client_name = f"`http` of {path.name}"
        self.methods = frozenset(http.operations)
        self.is_learned = http.learned
        self.setup_requests = len(http.setup)
        self.runs_in_virtual_time = not http.setup
        self.only_creates = creation.only_creates(http.operations)
        with_id = {name for name, operation in http.operations.items() if http.uses_request_id(operation)}
        self.uses_request_ids = bool(with_id)
        self.functions_without_request_id = self.methods - with_id

    @property
    def problem_of_environment(self) -> str | None:
        problem = problem_of_headers(self._http)
        return problem and f"{self._path}: {problem}"

    def problem_of_call(self, function: str, arguments: int) -> str | None:
        return self._http.problem_of_delete if function == DELETE else None

    def start_arguments(self, options: OptionsByName) -> tuple[str, Mapping[str, Any]]:
        directory = str(self._path.parent) if self._http.file_paths else ""
        client_class = f"{EXECUTABLES_DIRECTORY / 'http_operations.py'}:HttpOperations"
        arguments = {**self._http.for_client(), "options": options, "directory": directory}
        if self._addresses:  # the names that their certificates must have
            hosts = (urlsplit(f"//{address}").hostname for address in self._addresses)
            arguments["remote_hosts"] = {f"n{number}": host for number, host in enumerate(hosts, 1)}
        return client_class, arguments
