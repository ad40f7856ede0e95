"""Routes commands to the leader. A follower acts as a proxy."""

import asyncio
import uuid

from .config import FORWARD_SECONDS, Bug
from .execution import execute, wait_for_reply
from .messages import NOT_EXECUTED, OUTCOME_UNKNOWN, Command, Message, Reply
from .replica import Replica


class Router:
    def __init__(self, replica: Replica, tasks: asyncio.TaskGroup) -> None:
        self.replica = replica
        self.tasks = tasks
        self.bugs = replica.config.bugs
        self.replies_by_id: dict[str, asyncio.Future[Reply]] = {}

    async def submit(self, command: Command) -> Reply:
        learner = self.replica.learner
        if Bug.EMPTY_READS_ON_STARTUP in self.bugs and command["op"] == "read" and not learner.replayed:
            return learner.machine.read(command["key"])
        is_proxy = self.replica.leader is None
        reply = await self._route(command)
        if Bug.PROXY_RETRY in self.bugs and is_proxy and reply == OUTCOME_UNKNOWN:
            return await self._route(command)
        return reply

    def receive(self, message: Message) -> None:
        match message["kind"]:
            case "request":
                self.tasks.create_task(self._on_request(message))
            case "reply":
                self._on_reply(message)
            case _:
                self.replica.receive(message)

    async def _route(self, command: Command) -> Reply:
        if self.replica.leader:
            return await execute(self.replica, command)
        if self.replica.following is None:
            return NOT_EXECUTED
        request_id = uuid.uuid4().hex
        self.replies_by_id[request_id] = asyncio.Future()
        self.replica.network.send(self.replica.following, "request", id=request_id, command=command)
        reply = await wait_for_reply(self.replies_by_id[request_id], FORWARD_SECONDS, OUTCOME_UNKNOWN)
        self.replies_by_id.pop(request_id, None)
        return reply

    async def _on_request(self, message: Message) -> None:
        reply = await execute(self.replica, message["command"])
        self.replica.network.send(message["sender"], "reply", id=message["id"], reply=reply)

    def _on_reply(self, message: Message) -> None:
        request_id = message["id"]
        if Bug.CROSSED_REPLIES in self.bugs:
            request_id = next(iter(self.replies_by_id), request_id)
        pending = self.replies_by_id.pop(request_id, None)
        if pending is not None:
            pending.set_result(Reply(*message["reply"]))
