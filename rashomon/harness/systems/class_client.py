"""A client that is a Python class, which the key `client` of a description names."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rashomon.faults.traits import OptionsByName
from rashomon.harness.systems.client_class import ClientClass
from rashomon.harness.systems.client_interface import NON_OPERATION_METHODS, ClientInterface


class ClassClient(ClientInterface):
    def __init__(self, directory: Path, name: str, source: ClientClass | None) -> None:
        """`name` is `file.py:Class`, relative to `directory`. `source` is None for a class that needs no validation."""
        self._directory = directory
        self._source = source
        self.private_directory = directory if source else None
        self.described_as = name
        self.client_name = name.rpartition(":")[2]
        self.methods = source.methods if source else None
        self.uses_request_ids = source is not None and source.uses_request_id

    @property
    def described_operations(self) -> frozenset[str]:
        return frozenset(self._source.operations if self._source else ()) - NON_OPERATION_METHODS

    def problem_of_call(self, function: str, arguments: int) -> str | None:
        return self._source.problem_of_call(function, arguments) if self._source else None

    def start_arguments(self, options: OptionsByName) -> tuple[str, Mapping[str, Any]]:
        return str(self._directory / self.described_as), options
