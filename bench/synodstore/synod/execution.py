"""Executes a client's command on the leader, with a time limit."""

import asyncio

from .config import REQUEST_SECONDS, Bug
from .leader import Leader
from .messages import MISMATCH, NOT_EXECUTED, OK, OUTCOME_UNKNOWN, Command, Reply
from .replica import Replica


async def execute(replica: Replica, command: Command) -> Reply:
    if replica.leader is None:
        return NOT_EXECUTED
    if command["op"] == "read":
        return await _read(replica.leader, command["key"])
    matched_at_start = command["op"] == "cas" and replica.learner.machine.matches(command)
    timeout_reply = OK if Bug.TIMEOUT_AS_SUCCESS in replica.config.bugs else OUTCOME_UNKNOWN
    reply = await wait_for_reply(replica.leader.update(command), REQUEST_SECONDS, timeout_reply)
    if Bug.BLIND_CAS_RETRY in replica.config.bugs and matched_at_start and reply == MISMATCH:
        return await execute(replica, {**command, "op": "write"})
    return reply


async def wait_for_reply(reply: asyncio.Future[Reply], seconds: float, timeout_reply: Reply) -> Reply:
    await asyncio.wait([reply], timeout=seconds)
    return reply.result() if reply.done() else timeout_reply


async def _read(leader: Leader, key: str) -> Reply:
    if Bug.DIRTY_READS in leader.config.bugs:
        for proposal in reversed(leader.proposals_by_slot.values()):
            command = proposal.vote.command
            if command["op"] in ("write", "delete") and command["key"] == key:
                return Reply(200, command.get("value"))
    return await wait_for_reply(leader.read(key), REQUEST_SECONDS, NOT_EXECUTED)
