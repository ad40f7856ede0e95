"""Writes a history in Rashomon's format or in the format of another tool.

If the format cannot express an event, an error is raised. If it cannot express a process's name, the process is given a
number. In EDN, transactions are written in Elle's form.

In Jepsen's formats, a `cas`, `acquire` or `release` that returned false becomes a `:fail`, as Knossos expects. So does
a `dequeue` or `pop` that found nothing. In operation maps, an extra entry records the real result for Rashomon.
Jepsen's formats include nemesis events but no harness notes, and Porcupine's format includes neither.

If the history has several keys, every value in an operation map is written as `[key value]`, as `jepsen.independent`
expects. A single key is written as a separate entry, which Knossos ignores.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Hashable, Iterable, Iterator
from itertools import chain, count
from pathlib import Path
from tempfile import TemporaryFile
from typing import Any, TextIO

from rashomon.checking.history.events import HARNESS, NEMESIS, NON_CLIENTS, Event
from rashomon.checking.history.formats import edn
from rashomon.checking.history.formats.jepsen import KEYED, RESULT_ENTRY, RETURNING, is_transaction
from rashomon.checking.history.formats.table import write_csv
from rashomon.checking.history.operations import FINAL, fills_in
from rashomon.checking.history.values import canonical, show
from rashomon.common.errors import BadInput
from rashomon.common.files import atomic_file
from rashomon.node.registry import unknown_name

_FAILING_RESULTS = {"cas": False, "acquire": False, "release": False, "dequeue": None, "pop": None}


def write_history(events: Iterable[Event], path: Path, format: str) -> None:
    """Write events (see `rashomon.checking.history.events`) to a file, which is replaced if it exists.

    Raises `BadInput` if the format is unknown or can't express one of the events; then nothing is written.
    """
    write = _WRITERS.get(format)
    if write is None:
        raise BadInput(str(unknown_name("format", format, _WRITERS)))
    with atomic_file(path) as file:
        write(_complete(events), file)


def _complete(events: Iterable[Event]) -> Iterator[Event]:
    """Yield the events, raising `BadInput` for an event that lacks a valid `type` or `f`."""
    for position, event in enumerate(events):
        for name in ("type", "f"):
            if not isinstance(event.get(name), str):
                raise BadInput(f"event {position}: {name} {show(event.get(name))} is not a name")
        yield event


class _ProcessNames:
    """Names the processes in the output. A process keeps its name if the format allows it, and otherwise gets an unused
    number.
    """

    def __init__(self, is_expressible: Callable[[int | str], bool]) -> None:
        self._is_expressible = is_expressible
        self._kept: set[int | str] = set()
        self._number_of: dict[int | str, int] = {}
        self._new_numbers: set[int | str] = set()
        self._numbers = count()

    def name(self, event: Event) -> str:
        process = event["process"]
        if self._is_expressible(process):
            if process in self._new_numbers:
                raise BadInput(
                    f"event {event.get('index')} belongs to process {process}, but that number was assigned to a process whose "
                    "name the format can't express: give all processes numbers, or give all of them names without spaces"
                )
            self._kept.add(process)
            return str(process)
        if process not in self._number_of:
            number = next(number for number in self._numbers if number not in self._kept)
            self._number_of[process] = number
            self._new_numbers.add(number)
        return str(self._number_of[process])


def _is_number(process: int | str) -> bool:
    return isinstance(process, int) and process >= 0


def _is_log_name(process: int | str) -> bool:
    if isinstance(process, str):
        return re.fullmatch(r"[\w.][\w.-]*", process) is not None and not process.isdecimal()
    return process >= 0


def _keyword(event: Event) -> str:
    """Return an event's function as an EDN keyword, such as `:write`. Raises `BadInput` if it is not a valid keyword."""
    f = event["f"]
    if re.fullmatch(r"""[^\s,;:"()\[\]{}\\#^][^\s,;"()\[\]{}\\#^]*""", f) is None:
        raise BadInput(
            f"event {event.get('index')}: Jepsen's formats can't express the function {f!r}, which is not a valid keyword"
        )
    return f":{f}"


def _completion(event: Event) -> tuple[str, Any]:
    """Return the type and value that the event has in Jepsen's histories."""
    kind, f, value = event["type"], event["f"], event.get("value")
    if kind != "ok" or event["process"] == NEMESIS:
        return "info" if event["process"] == NEMESIS else kind, value
    result = event.get("result")
    if f in _FAILING_RESULTS and result is _FAILING_RESULTS[f]:
        return "fail", value
    if f in RETURNING or (f != "cas" and result is not None and not fills_in(f, value, result)):
        return "ok", result
    return "ok", value


def _implies_result(event: Event, kind: str) -> bool:
    """Return whether an event's result can be recovered from its Jepsen type and value alone, without an extra entry."""
    result = event.get("result")
    if kind != "ok" or event["f"] in RETURNING or event["f"] == "cas":
        return kind == "ok"
    value = event.get("value")
    return result is None or (canonical(result) != canonical(value) and not fills_in(event["f"], value, result))


def _write_jsonl(events: Iterable[Event], file: TextIO) -> None:
    file.writelines(json.dumps(event, ensure_ascii=False, separators=(",", ":")) + "\n" for event in events)


def _write_edn(events: Iterable[Event], file: TextIO) -> None:
    """Write operation maps. The events wait in a temporary file until it is known whether there are several keys."""
    rest = iter(events)
    keys: set[Hashable] = set()
    with TemporaryFile("w+", encoding="utf-8") as waiting:
        for event in rest:
            waiting.write(f"{json.dumps(event)}\n")
            if event["process"] not in NON_CLIENTS:
                keys.add(canonical(event.get("key", "")))
                if len(keys) > 1:
                    break
        waiting.seek(0)
        _write_maps(chain(map(json.loads, waiting), rest), len(keys) > 1, file)


def _write_maps(events: Iterable[Event], keyed: bool, file: TextIO) -> None:
    has_declared_keys = False
    processes = _ProcessNames(_is_number)
    for event in events:
        if event["process"] == HARNESS:
            continue
        kind, value = _completion(event)
        nemesis = event["process"] == NEMESIS
        if keyed and not nemesis:
            value = [event.get("key", ""), value]
        has_steps = is_transaction(value)  # Elle accepts only numbers as processes
        process = ":nemesis" if nemesis else processes.name(event) if has_steps else edn.dumps(event["process"])
        parts = [
            f":process {process}",
            f":type :{kind}",
            f":f {_keyword(event)}",
            f":value {_dump_transaction(value) if has_steps else edn.dumps(value)}",
        ]
        names = ("time", "index", "error") if keyed else ("key", "time", "index", "error")
        parts += [f":{name} {edn.dumps(event[name])}" for name in (*names, FINAL) if name in event]
        if event["type"] == "ok" and not nemesis and not _implies_result(event, kind):
            parts.append(f":{RESULT_ENTRY} {edn.dumps(event.get('result'))}")
        if not nemesis and not has_declared_keys:
            has_declared_keys = True
            if isinstance(value, list) and not has_steps:
                parts.append(f":{KEYED} {edn.dumps(keyed)}")
        file.write(f"{{{', '.join(parts)}}}\n")


def _dump_transaction(steps: Iterable[Any]) -> str:
    """Return the steps as Elle reads them: `[[:append "x" 1] [:r "y" nil]]`."""
    return f"[{' '.join(f'[:{f} {edn.dumps(rest)[1:]}' for f, *rest in steps)}]"


def _write_log(events: Iterable[Event], file: TextIO) -> None:
    processes = _ProcessNames(_is_log_name)
    for event in events:
        process = event["process"]
        if process == HARNESS:
            continue
        if event.get("key"):
            raise BadInput(
                f"Jepsen's log lines have no keys, but event {event.get('index')} has the key {event['key']!r}"
            )
        kind, value = _completion(event)
        columns = [
            f":{NEMESIS}" if process == NEMESIS else processes.name(event),
            f":{kind}",
            _keyword(event),
            edn.dumps(value),
        ]
        if event["type"] == "fail":
            columns.append(edn.dumps(event.get("error", "failed")))
        line = "\t".join(columns)
        file.write(f"INFO  jepsen.util - {line}\n")


def _write_porcupine(events: Iterable[Event], file: TextIO) -> None:
    processes = _ProcessNames(_is_number)
    for event in events:
        if event["process"] in NON_CLIENTS:
            continue
        kind, f, value, result = event["type"], event["f"], event.get("value"), event.get("result")
        where = f"event {event.get('index')} can't be written to a key-value log of Porcupine: it supports"
        if f not in ("get", "put", "append"):
            raise BadInput(f"{where} get, put and append, not {f!r}")
        if kind not in ("invoke", "ok"):
            raise BadInput(f"{where} no operation that fails or whose outcome is unknown")
        shown = ("" if result is None else result) if f == "get" and kind == "ok" else value
        if not isinstance(shown, str) and not (f == "get" and kind == "invoke"):
            raise BadInput(f"{where} strings only, not {shown!r}")
        key = edn.dumps(str(event.get("key", "")))
        text = edn.dumps(shown)
        file.write(f"{{:process {processes.name(event)}, :type :{kind}, :f :{f}, :key {key}, :value {text}}}\n")


_WRITERS: dict[str, Callable[[Iterable[Event], TextIO], None]] = {
    "jsonl": _write_jsonl,
    "edn": _write_edn,
    "jepsen-log": _write_log,
    "porcupine": _write_porcupine,
    "csv": write_csv,
}
