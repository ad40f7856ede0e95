"""Controls the part of the packet forwarder that lists the exchanges on all links, and holds back chosen messages."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Any, Literal, NamedTuple

from rashomon.faults.cluster import Link, NetworkError
from rashomon.harness.clusters.executables.statements import Statement
from rashomon.secrets.redact import redact


class SeenExchange(NamedTuple):
    """A message on a link, and its response. See `executables/exchanges.py`."""

    link: Link
    connection: int
    """A number that identifies the TCP connection."""
    statement: Statement
    seconds: float
    """When the message was sent, counted from `ExchangeWatch.restart`."""
    has_response: bool
    is_abandoned: bool
    """Whether either side closed the connection while the message was held."""
    hold: str | None
    """The name of the hold that has caught the message or its response, if any."""
    number: int | None = None
    """The position in the list of exchanges, or None for a poll."""

    @property
    def text(self) -> str:
        return self.statement.text

    @property
    def is_one_way(self) -> bool:
        """Whether the protocol has no response to the message, or is unknown and has not sent a response."""
        return self.statement.is_one_way or not (self.text or self.has_response)

    @property
    def is_held(self) -> bool:
        return self.hold is not None


class Hold(NamedTuple):
    """Selects a message to hold back: the `part` (`request` or `response`) of the given occurrence of `text` on `links`."""

    links: Sequence[Link]
    part: str | None
    text: str
    occurrence: int | None
    """None selects all responses on the links, including those to polls."""
    name: str = ""


class ExchangeWatch:
    """Watches the exchanges of a cluster from the first `restart` until `close`. `request` calls the packet forwarder."""

    def __init__(self, request: Callable[..., dict[str, Any]]) -> None:
        self._request = request
        self._unredacted: dict[str, str] = {}
        self._listing: tuple[int | None, list[SeenExchange]] = None, []

    def follow_connections(self) -> None:
        """Read all connections from now on, also after `close`. A prepared statement has a name only if its text was read."""
        self._request(follow=True)

    def restart(self, *holds: Hold, background: Collection[tuple[Link, int]] | None = None) -> None:
        """Deliver all held messages, begin a new list, and wait for the messages that `holds` select.

        With `background`, the list omits routine messages, and these shapes of statements on these links.
        """
        armed = {
            hold.name: {
                "links": list(map(str, hold.links)),
                "part": hold.part,
                "text": self._unredacted.get(hold.text, hold.text),
                "occurrence": hold.occurrence,
            }
            for hold in holds
        }
        omitted = None if background is None else [[str(link), shape] for link, shape in background]
        self._request(watch={"holds": armed, "background": omitted})

    def exchanges(self, disarm: bool = False) -> list[SeenExchange]:
        """Return the exchanges since `restart`. With `disarm`, no message that has not arrived yet will be held."""
        known, earlier = self._listing
        response = self._request(exchanges=True, disarm=disarm, known=known)
        exchanges = [*earlier[: response["unchanged"]], *map(_parse, response["exchanges"])]
        self._listing = response["listing"], exchanges
        return self._redacted(exchanges)

    def polls(self) -> list[SeenExchange]:
        """Return the messages since `restart` that `exchanges` omits because of `background`."""
        return self._redacted(list(map(_parse, self._request(details=True)["polls"])))

    def whole_statements(self) -> dict[int | None, str]:
        """Return `Statement.whole`, which `exchanges` leaves empty, by the number of each exchange."""
        statements = self._request(details=True)["statements"]
        redacted = {statement: redact(statement) for statement in set(statements)}
        return {number: redacted[statement] for number, statement in enumerate(statements)}

    def _redacted(self, exchanges: Sequence[SeenExchange]) -> list[SeenExchange]:
        """Redact all texts each time, because a response may have revealed a new secret."""
        redacted = {text: redact(text) for text in dict.fromkeys(exchange.text for exchange in exchanges)}
        self._unredacted |= {shown: text for text, shown in redacted.items()}
        return [_with_text(exchange, redacted[exchange.text]) for exchange in exchanges]

    def release(self, how: Literal["deliver", "reset", "hang"], name: str = "") -> int:
        """Deliver the message that the named hold has caught, or lose it. Returns its size in bytes, or else 0."""
        return int(self._request(release=[name, how])["bytes"])

    def take_refusals(self) -> list[Link]:
        """Return the links whose target has refused a connection since the previous call."""
        return [Link(*name.split("->")) for name in self._request(refusals=True)["refusals"]]

    def close(self) -> None:
        with suppress(NetworkError):
            self._request(watch=None)


def _parse(fields: dict[str, Any]) -> SeenExchange:
    fields |= {"link": Link(*fields["link"].split("->")), "statement": Statement(*fields["statement"])}
    return SeenExchange(**fields)


def _with_text(exchange: SeenExchange, text: str) -> SeenExchange:
    if text == exchange.text:
        return exchange
    return exchange._replace(statement=exchange.statement._replace(text=text))
