"""A replica: view changes, and the backup's side of replication."""

import asyncio
import logging
import math
import random
import time

from . import outcome
from .config import ELECTION_SECONDS, FIRST_ELECTION_SECONDS, PRIMARY_SILENT_SECONDS, Bug, Config, Message
from .log import Log
from .network import NoReplyError, NotSentError, Pool
from .primary import Primary

_TICK_SECONDS = 0.05


class Replica:
    """Follows the primary of the latest view, and starts a view of its own if that primary falls silent."""

    def __init__(self, config: Config) -> None:
        self.config = config
        self.log = Log(config.bugs)
        self.primary: Primary | None = None
        self.is_starting = True
        self._pool = Pool()
        self._followed: str | None = None
        self._heard_at = -math.inf
        self._second_view: int | None = None
        self._election_at = time.monotonic() + random.uniform(*FIRST_ELECTION_SECONDS)

    def live_primary(self) -> str | None:
        """Return the name of the primary, unless it has been silent for too long."""
        if self.primary is not None:
            return self.config.me
        if time.monotonic() - self._heard_at < PRIMARY_SILENT_SECONDS:
            return self._followed
        return None

    async def run(self) -> None:
        while True:
            await asyncio.sleep(_TICK_SECONDS)
            if self.primary is not None:
                if not self.primary.has_quorum():
                    self._step_down()
            elif time.monotonic() >= self._election_at:
                await self._change_view()
                self._postpone_election()

    async def handle(self, request: Message) -> Message:
        match request["type"]:
            case "poll":
                return self._on_poll()
            case "join":
                return self._on_join(request)
            case "replicate":
                return self._on_replicate(request)
        if self.primary is None:
            return outcome.not_done("not the primary")
        return await self.primary.execute(request["command"])

    def _postpone_election(self) -> None:
        self._election_at = time.monotonic() + random.uniform(*ELECTION_SECONDS)

    def _step_down(self) -> None:
        if self.primary is None:
            return
        logging.info("stepped down as the primary of view %d", self.primary.view)
        self.primary.stop()
        self.primary = None
        self._postpone_election()

    def _join(self, view: int) -> None:
        """Promise to ignore all views before `view`."""
        if view <= self.log.promised:
            return
        self._step_down()
        self._followed = None
        self.log.promise(view)
        self._postpone_election()

    def _rank(self) -> list[int]:
        """Of the logs of any majority, the log with the highest rank has every committed entry."""
        if Bug.LONGEST_LOG_WINS in self.config.bugs:
            return [self.log.last]
        return [self.log.view, self.log.last]

    async def _change_view(self) -> None:
        # The poll changes nothing, so a replica that is cut off cannot depose a working primary when it returns.
        promised = self.log.promised
        polled = await self._ask_majority({"type": "poll"})
        if polled is None or self.log.promised != promised or self.live_primary() is not None:
            return
        highest = max([promised, *(reply["promised"] for reply in polled)])
        view = self.config.next_view(highest)
        self._join(view)
        request = {"type": "join", "view": view, "rank": self._rank(), "applied": self.log.applied}
        joined = await self._ask_majority(request)
        if joined is None or self.log.promised != view:
            return
        own = {"rank": self._rank(), "log": self.log.export(self.log.applied)}
        best = max([own, *joined], key=lambda reply: reply["rank"])
        self.log.adopt(view, best["log"])
        self.primary = Primary(self.config, self.log, self._pool, self._join)
        self.is_starting = False
        logging.info("became the primary of view %d", view)

    async def _ask_majority(self, request: Message) -> list[Message] | None:
        """Return the replies of enough agreeing peers to form a majority with this replica, or None."""
        needed = self.config.majority - 1
        calls = [asyncio.create_task(self._ask(peer, request)) for peer in self.config.peers]
        agreeing: list[Message] = []
        for call in asyncio.as_completed(calls):
            reply = await call
            if reply["agrees"]:
                agreeing.append(reply)
            if len(agreeing) >= needed:
                break
        for pending in calls:
            pending.cancel()
        return agreeing if len(agreeing) >= needed else None

    async def _ask(self, peer: str, request: Message) -> Message:
        try:
            return await self._pool.call(peer, request)
        except (NotSentError, NoReplyError):
            return {"agrees": False}

    def _on_poll(self) -> Message:
        agrees = self.live_primary() is None
        if Bug.FOLLOWS_TWO_PRIMARIES in self.config.bugs:
            agrees = self.primary is None
        return {"agrees": agrees, "promised": self.log.promised}

    def _on_join(self, request: Message) -> Message:
        if request["view"] <= self.log.promised:
            return {"agrees": False}
        if Bug.FOLLOWS_TWO_PRIMARIES in self.config.bugs and self.live_primary() in self.config.peers:
            self._second_view = self.log.promised
        self._join(request["view"])
        reply: Message = {"agrees": True, "rank": self._rank()}
        if self._rank() > request["rank"]:
            reply["log"] = self.log.export(request["applied"])
        return reply

    def _on_replicate(self, request: Message) -> Message:
        view = request["view"]
        if view == self._second_view and "entries" in request:
            return {"promised": view, "stored": request["start"] + len(request["entries"])}
        if view < self.log.promised:
            return {"promised": self.log.promised}
        self._join(view)
        is_stored = self._store(request)
        if is_stored:
            for _ in self.log.commit(request["commit"]):
                pass
            self.log.compact_if_due()
        self.is_starting = False
        self._followed = request["from"]
        self._heard_at = time.monotonic()
        self._postpone_election()
        if is_stored:
            return {"promised": view, "stored": self.log.last}
        return {"promised": view, "applied": self.log.applied}

    def _store(self, request: Message) -> bool:
        """Store the primary's entries, or return False if they do not continue this log."""
        if "log" in request:
            return self._copy_log(request["view"], request["log"])
        if self.log.view != request["view"] or request["start"] > self.log.last:
            return False
        known = self.log.last - request["start"]
        for entry in request["entries"][known:]:
            self.log.append(entry)
        self.log.sync()
        return True

    def _copy_log(self, view: int, exported: Message) -> bool:
        end = exported["start"] + len(exported["entries"])
        if self.log.view == view and end <= self.log.last:
            return True  # a delayed request must not remove entries that were acknowledged since
        if "state" not in exported and exported["start"] > self.log.applied:
            return False
        self.log.adopt(view, exported)
        return True
