"""Controls the part of the packet forwarder that lists the exchanges on all links, and holds back one chosen message."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any, Literal, NamedTuple

from rashomon.faults.cluster import Link, NetworkError
from rashomon.harness.systems.redact import redact


class SeenExchange(NamedTuple):
    """A message on a link, and its response. See `executables/exchanges.py`."""

    link: Link
    text: str
    has_response: bool
    is_held: bool


class ExchangeWatch:
    """Watches the exchanges of a cluster from the first `restart` until `close`. `request` calls the packet forwarder."""

    def __init__(self, request: Callable[..., dict[str, Any]]) -> None:
        self._request = request
        self._unredacted: dict[str, str] = {}

    def restart(self, links: Iterable[Link] = (), part: str | None = None, text: str = "", occurrence: int = 0) -> None:
        """Begin a new list. If `links` are given, hold back the `part` (`request` or `response`) of one exchange on
        them: the one that is the given occurrence of `text`.
        """
        text = self._unredacted.get(text, text)
        self._request(watch={"links": list(map(str, links)), "part": part, "text": text, "occurrence": occurrence})

    def exchanges(self, disarm: bool = False) -> list[SeenExchange]:
        """Return the exchanges since `restart`. With `disarm`, no message that has not arrived yet will be held."""
        listed = self._request(exchanges=True, disarm=disarm)["exchanges"]
        self._unredacted |= {redact(text): text for _, text, *_ in listed}
        return [SeenExchange(Link(*link.split("->")), redact(text), *rest) for link, text, *rest in listed]

    def release(self, how: Literal["deliver", "reset", "hang"]) -> int:
        """Deliver the held message, or lose it. Returns its size in bytes, or 0 if no message is held."""
        return int(self._request(release=how)["bytes"])

    def close(self) -> None:
        with suppress(NetworkError):
            self._request(watch=None)
