"""Phase 1 of Paxos: collects promises, and selects the commands that the new leader must propose again."""

from dataclasses import dataclass, field

from .config import Bug
from .messages import NO_OP, Command, Vote


@dataclass
class Election:
    ballot: int
    first_slot: int
    votes_by_replica: dict[str, list[Vote]] = field(default_factory=dict)

    def recovered_commands(self, bugs: frozenset[Bug]) -> list[Command]:
        """Return the command with the highest ballot for each slot from `first_slot`, with no-ops in the gaps."""
        logs = list(self.votes_by_replica.values())
        if Bug.LONGEST_LOG_WINS in bugs:
            logs = [max(logs, key=len)]
        votes = [vote for log in logs for vote in log]
        votes.sort(key=lambda vote: vote.ballot)
        commands_by_slot = {vote.slot: vote.command for vote in votes}
        last_slot = max(commands_by_slot, default=-1)
        return [commands_by_slot.get(slot, NO_OP) for slot in range(self.first_slot, last_slot + 1)]
