"""The state machine: registers and sets of JSON values."""

import json
from typing import Any

from .config import Bug, Message

SET_PREFIX = "s"
QUERIES = ("read", "contains")
NO_OPERATION: Message = {"f": "nothing"}


def canonical(value: Any) -> str:
    """Return a text that is the same for equal JSON values: 1 equals 1.0, but not true."""
    normalized = json.loads(json.dumps(value), parse_float=_whole_if_possible)
    return json.dumps(normalized, sort_keys=True)


def _whole_if_possible(text: str) -> int | float:
    number = float(text)
    return int(number) if number.is_integer() else number


class Machine:
    """The data that results from the committed commands. A key that starts with `SET_PREFIX` holds a set."""

    def __init__(self, bugs: frozenset[Bug]) -> None:
        self.bugs = bugs
        self.registers: dict[str, Any] = {}
        self.modified: dict[str, float] = {}
        self.sets: dict[str, dict[str, Any]] = {}

    def query(self, command: Message) -> Any:
        key = command["key"]
        if command["f"] == "contains":
            return canonical(command["value"]) in self.sets.get(key, {})
        if key.startswith(SET_PREFIX):
            return list(self.sets.get(key, {}).values())
        return self.registers.get(key)

    def apply(self, command: Message) -> Any:
        match command["f"]:
            case "write" | "delete":
                self._assign(command)
            case "cas":
                return self._compare_and_set(command)
            case "add" | "remove":
                elements = self.sets.setdefault(command["key"], {})
                _change_set(elements, command)
            case "replace":
                self.sets[command["key"]] = _index(command["value"])
        return None

    def as_replacement(self, command: Message) -> Message:
        """Turn a change of a set into a command that holds the whole resulting set."""
        elements = dict(self.sets.get(command["key"], {}))
        _change_set(elements, command)
        return {"f": "replace", "key": command["key"], "value": list(elements.values())}

    def dump(self) -> Message:
        sets = {key: list(elements.values()) for key, elements in self.sets.items()}
        return {"registers": dict(self.registers), "modified": dict(self.modified), "sets": sets}

    def load(self, state: Message) -> None:
        self.registers = dict(state["registers"])
        self.modified = dict(state["modified"])
        self.sets = {key: _index(elements) for key, elements in state["sets"].items()}

    def _compare_and_set(self, command: Message) -> bool:
        current = self.registers.get(command["key"])
        if canonical(current) != canonical(command["old"]):
            return False
        self._assign(command)
        return True

    def _assign(self, command: Message) -> None:
        key = command["key"]
        if Bug.LAST_TIMESTAMP_WINS in self.bugs and command["time"] < self.modified.get(key, 0):
            return
        if command["f"] == "delete":
            self.registers.pop(key, None)
        else:
            self.registers[key] = command["value"]
        self.modified[key] = command["time"]


def _index(elements: list[Any]) -> dict[str, Any]:
    return {canonical(element): element for element in elements}


def _change_set(elements: dict[str, Any], command: Message) -> None:
    identity = canonical(command["value"])
    if command["f"] == "add":
        elements.setdefault(identity, command["value"])
    else:
        elements.pop(identity, None)
