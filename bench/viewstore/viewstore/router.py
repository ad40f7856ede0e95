"""Takes a client's command to the primary."""

import asyncio
import time

from . import outcome
from .config import FORWARD_SECONDS, Bug, Message
from .machine import QUERIES
from .network import NoReplyError, NotSentError, Pool
from .replica import Replica

_WAIT_FOR_PRIMARY_SECONDS = 0.4
_POLL_SECONDS = 0.05


class Router:
    """Executes a command on this replica if it is the primary, and forwards it otherwise."""

    def __init__(self, replica: Replica) -> None:
        self._replica = replica
        self._bugs = replica.config.bugs
        self._pool = Pool(reuses_after_timeout=Bug.CROSSED_REPLIES in self._bugs)

    async def submit(self, command: Message) -> Message:
        if Bug.READS_DURING_STARTUP in self._bugs and self._replica.is_starting and command["f"] in QUERIES:
            return outcome.done(self._replica.log.machine.query(command))
        try:
            return await self._send(command)
        except NoReplyError as error:
            if Bug.FORWARD_RETRIED in self._bugs:
                return await self._retry(command)
            if Bug.NETWORK_ERROR_IS_SUCCESS in self._bugs and command["f"] in ("write", "delete", "add", "remove"):
                return outcome.done(None)
            return outcome.unknown(str(error))

    async def _retry(self, command: Message) -> Message:
        try:
            return await self._send(command)
        except NoReplyError as error:
            return outcome.unknown(str(error))

    async def _send(self, command: Message) -> Message:
        name = await self._find_primary()
        if name is None:
            return outcome.not_done("no primary")
        request = {"type": "execute", "command": command}
        if name == self._replica.config.me:
            return await self._replica.handle(request)
        try:
            return await self._pool.call(name, request, FORWARD_SECONDS)
        except NotSentError as error:
            await asyncio.sleep(_POLL_SECONDS)  # slows down clients that try again at once
            return outcome.not_done(str(error))

    async def _find_primary(self) -> str | None:
        deadline = time.monotonic() + _WAIT_FOR_PRIMARY_SECONDS
        while self._replica.live_primary() is None and time.monotonic() < deadline:
            await asyncio.sleep(_POLL_SECONDS)
        return self._replica.live_primary()
