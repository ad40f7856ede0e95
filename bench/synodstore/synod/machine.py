"""The key-value state machine."""

from typing import Any

from .config import Bug
from .messages import MISMATCH, NO_OP, OK, Command, Reply


class Machine:
    def __init__(self, bugs: frozenset[Bug]) -> None:
        self.bugs = bugs
        self.values_by_key: dict[str, Any] = {}
        self.timestamps_by_key: dict[str, float] = {}

    def read(self, key: str) -> Reply:
        return Reply(200, self.values_by_key.get(key))

    def matches(self, cas: Command) -> bool:
        current = self.values_by_key.get(cas["key"])
        return bool(current == cas["old"])

    def apply(self, command: Command) -> Reply:
        if command == NO_OP:
            return OK
        if command["op"] == "cas" and not self.matches(command):
            return MISMATCH
        key = command["key"]
        if Bug.WALL_CLOCK_ORDER in self.bugs and command["timestamp"] < self.timestamps_by_key.get(key, 0):
            return OK
        if command["op"] == "delete":
            self.values_by_key.pop(key, None)
        else:
            self.values_by_key[key] = command["value"]
        self.timestamps_by_key[key] = command["timestamp"]
        return OK
