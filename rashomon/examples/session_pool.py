"""Keeps the sessions of a program that starts slowly, such as a JVM, running between experiments."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager

from rashomon.harness.systems.external_client import ExternalClient


class SessionPool:
    """The idle clients of each replica. Several threads may take and return clients."""

    def __init__(self) -> None:
        self._idle: dict[str, list[ExternalClient]] = defaultdict(list)
        self.is_enabled = False

    def take(self, replica: str) -> ExternalClient | None:
        try:
            return self._idle[replica].pop()
        except IndexError:
            return None

    def give_back(self, replica: str, client: ExternalClient) -> None:
        self._idle[replica].append(client)

    def close(self) -> None:
        for replica in list(self._idle):
            while client := self.take(replica):
                client.close()

    @contextmanager
    def disabled(self) -> Iterator[None]:
        was_enabled = self.is_enabled
        self.is_enabled = False
        self.close()
        yield
        self.is_enabled = was_enabled
