"""Controls the part of the packet forwarder that lists the exchanges on all links, and holds back chosen messages."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Literal, NamedTuple

from rashomon.faults.cluster import Link, NetworkError
from rashomon.harness.systems.redact import redact


class SeenExchange(NamedTuple):
    """A message on a link, and its response. See `executables/exchanges.py`."""

    link: Link
    connection: int
    """A number that identifies the TCP connection."""
    text: str
    has_response: bool
    hold: str | None
    """The name of the hold that has caught the message or its response, if any."""

    @property
    def is_held(self) -> bool:
        return self.hold is not None


class Hold(NamedTuple):
    """Selects a message to hold back: the `part` (`request` or `response`) of the given occurrence of `text` on `links`."""

    links: Sequence[Link]
    part: str | None
    text: str
    occurrence: int
    name: str = ""


class ExchangeWatch:
    """Watches the exchanges of a cluster from the first `restart` until `close`. `request` calls the packet forwarder."""

    def __init__(self, request: Callable[..., dict[str, Any]]) -> None:
        self._request = request
        self._unredacted: dict[str, str] = {}

    def restart(self, *holds: Hold) -> None:
        """Deliver all held messages, begin a new list, and wait for the messages that `holds` select."""
        armed = {
            hold.name: {
                "links": list(map(str, hold.links)),
                "part": hold.part,
                "text": self._unredacted.get(hold.text, hold.text),
                "occurrence": hold.occurrence,
            }
            for hold in holds
        }
        self._request(watch={"holds": armed})

    def exchanges(self, disarm: bool = False) -> list[SeenExchange]:
        """Return the exchanges since `restart`. With `disarm`, no message that has not arrived yet will be held."""
        seen = []
        for fields in self._request(exchanges=True, disarm=disarm)["exchanges"]:
            text = redact(fields["text"])
            self._unredacted[text] = fields["text"]
            seen.append(SeenExchange(**{**fields, "link": Link(*fields["link"].split("->")), "text": text}))
        return seen

    def release(self, how: Literal["deliver", "reset", "hang"], name: str = "") -> int:
        """Deliver the message that the named hold has caught, or lose it. Returns its size in bytes, or else 0."""
        return int(self._request(release=[name, how])["bytes"])

    def close(self) -> None:
        with suppress(NetworkError):
            self._request(watch=None)
