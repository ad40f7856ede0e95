"""Splits a message to Redis into its commands, and finds out what they do.

This file imports only the standard library.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

COMMAND_START = re.compile(r"\*\d{1,9}\r\n\$\d+\r\n([A-Za-z][A-Za-z._]{1,23})\r\n")
_ARGUMENT = re.compile(r"\$(\d{1,10})\r\n")
_ROUTINE = re.compile("AUTH|HELLO|CLIENT|SELECT|PING|INFO|COMMAND|QUIT|SCRIPT")
_READ = re.compile(r"M?GET|H(M?GET|GETALL|EXISTS|LEN)|EXISTS|P?TTL|[LZ]RANGE|LLEN|S(MEMBERS|ISMEMBER)|[SZ]CARD|\w+_RO")
_BLOCKING_POP = re.compile(r"B[LRZ]POP(MIN|MAX)?")
_SECONDS_BY_UNIT = {"EX": 1, "SETEX": 1, "EXPIRE": 1, "PX": 0.001, "PSETEX": 0.001, "PEXPIRE": 0.001}
_SCRIPT_EXPIRY = re.compile(
    r"""['"](?:([EP]X)['"]|(P?(?:SETEX|EXPIRE))['"]\s*,[^,]{1,200})\s*,\s*(tonumber\()?([\w\[\]]+)(?(3)\))\s*[,)]""",
    re.IGNORECASE,
)
_SCRIPT_VARIABLE = re.compile(r"\blocal\s+(\w+)\s*=\s*(?:tonumber\()?(ARGV\[\d+\]|\d++)\)?+(?!\s*(?:[*/+]|-[^-]))")
_MAX_SCRIPTS = 5_000


class RedisCommand(NamedTuple):
    """One command. See `Statement` in `statements.py` for the other fields."""

    name: str
    script: str
    """The hash of the script, or the name of the function, that the command runs."""
    key: str
    writes: bool
    is_routine: bool
    lease_seconds: float | None


class _Expiry(NamedTuple):
    unit: str
    amount: str
    """A number, or an argument of a script, such as `ARGV[2]`."""


class RedisReader:
    """Reads the commands of all connections, because a script that one connection loads can run on any other."""

    def __init__(self) -> None:
        self._expiries_by_script: dict[str, list[_Expiry]] = {}

    def read(self, text: str) -> Iterator[RedisCommand]:
        position = 0
        while command := COMMAND_START.match(text, position):
            position = command.end()
            arguments = []
            while argument := _ARGUMENT.match(text, position):
                end = argument.end() + int(argument[1])
                arguments.append(text[argument.end() : end])
                position = end + 2
            yield self._command(command[1].upper(), arguments)

    def _command(self, name: str, arguments: list[str]) -> RedisCommand:
        first, second, third, *_ = [*arguments, "", "", ""]
        key = "" if _BLOCKING_POP.fullmatch(name) else first  # workers shuffle their queues
        script = ""
        expiries = []
        if name == "SCRIPT" and first.upper() == "LOAD":
            self._load(second)
        elif name.startswith(("EVAL", "FCALL")) and _is_number(second):
            script = self._load(first) if name in ("EVAL", "EVAL_RO") else first.lower()
            key = third if int(second) else ""
            values = {f"ARGV[{number}]": value for number, value in enumerate(arguments[2 + int(second) :], 1)}
            for unit, amount in self._expiries_by_script.get(script, ()):
                expiries.append(_Expiry(unit, values.get(amount, amount)))
        elif name in _SECONDS_BY_UNIT:
            expiries = [_Expiry(name, second)]
        else:
            expiries = [_Expiry(unit, amount) for unit, amount in pairwise(arguments) if unit.upper() in ("EX", "PX")]
        leases = [int(amount) * _SECONDS_BY_UNIT[unit.upper()] for unit, amount in expiries if _is_number(amount)]
        writes = not _READ.fullmatch(name)
        return RedisCommand(name, script, key, writes, bool(_ROUTINE.fullmatch(name)), min(leases, default=None))

    def _load(self, source: str) -> str:
        """Remember the expiry times that a script sets without computing them, and return the script's hash."""
        script = hashlib.sha1(source.encode("latin-1"), usedforsecurity=False).hexdigest()
        if script not in self._expiries_by_script and len(self._expiries_by_script) < _MAX_SCRIPTS:
            variables = dict(_SCRIPT_VARIABLE.findall(source))
            self._expiries_by_script[script] = [
                _Expiry(option or command, variables.get(amount, amount))
                for option, command, _, amount in _SCRIPT_EXPIRY.findall(source)
            ]
        return script


def _is_number(text: str) -> bool:
    return text.isdecimal() and len(text) <= 12
