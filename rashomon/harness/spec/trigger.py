"""Defines `Trigger`, the event that causes a fault to be injected.

Each kind of event has a class with its keys. A campaign writes them in one mapping, so `Trigger` inherits all of them.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import Field, SerializerFunctionWrapHandler, field_validator, model_serializer, model_validator

from rashomon.common.crash_points import ANY, CALLS, MAX_POINTS
from rashomon.common.yaml_document import problem_error
from rashomon.harness.spec.base import Spec

TriggerEvent = Literal["send", "deliver", "append", "any"]
_REAL_TRIGGER_KEYS = {"log", "file", "is_", "of"}
_OPTIONAL_SIMULATED_KEYS = ("leader_event", "per_replica", "rarity", "after_replies")
_STEP_KEYS = {"step", "from_", "to", "message"}
_CALL_KEYS = ("call", "postponed", "preferred", "avoided")
_HOLD_MS = 200.0
MAX_CALL_PATTERNS = 100
_Point = Annotated[str, Field(max_length=500)]


class _LogEvent(Spec):
    """A real replica logs a line."""

    log: str = Field(
        default="",
        max_length=400,
        description="Inject the fault when a replica logs a line that contains this string. `*` matches any characters.",
    )

    def _log_problem(self) -> str:
        return "`log` matches part of a single line: remove the line break" if "\n" in self.log else ""


class _FileEvent(Spec):
    """A file of a real replica changes."""

    file: str = Field(
        default="",
        max_length=400,
        description="Inject the fault when a file in a replica's directory changes. The value is a pattern for the end of "
        "the file's path, such as `*.dump` or `wal/*.log`.",
    )
    is_: Literal["created", "written", "replaced", "removed"] | None = Field(
        default=None,
        alias="is",
        description="The change to `file` that triggers the fault: `created`, `written`, `removed`, or `replaced` (another "
        "file is renamed to this name). By default, any change triggers it.",
    )

    def _file_problem(self) -> str:
        parts = Path(self.file).parts
        if self.file and (self.file.startswith("/") or ".." in parts or not parts):
            return (
                f"file {self.file!r}: only the replica's directory is watched: name a file in it, such as `data/*.dump`"
            )
        return ""


class _CallEvent(Spec):
    """A real replica reaches a crash point."""

    call: list[_Point] = Field(
        default=[],
        max_length=MAX_CALL_PATTERNS,
        description="Inject a `kill` or `pause` just before a call that changes a file. The value is `any`, the first "
        "words of a crash point, such as `rename` or `sync *.wal`, or a list of such patterns. The matching points take "
        "turns.",
    )
    postponed: list[_Point] = Field(
        default=[],
        max_length=MAX_POINTS,
        description="With `call`, the full names of the points to try last. `rashomon explore` lists those of earlier runs.",
    )
    preferred: list[_Point] = Field(
        default=[],
        max_length=MAX_CALL_PATTERNS,
        description="With `call`, the full names of the points to try as soon as they occur. `rashomon explore` lists those "
        "that earlier runs have missed.",
    )
    avoided: list[_Point] = Field(
        default=[],
        max_length=MAX_CALL_PATTERNS,
        description="With `call`, the full names of the points to leave out. `rashomon explore` lists those after which a "
        "replica could not start.",
    )

    @field_validator(*_CALL_KEYS, mode="before")
    @classmethod
    def _as_list(cls, value: Any) -> Any:
        return [value] if isinstance(value, str) else value

    def _call_problem(self) -> str:
        for pattern in self.call:
            if pattern != ANY and pattern.strip().partition(" ")[0] not in (*CALLS, "*"):
                return f"call {pattern!r}: write `{ANY}`, or begin with one of {', '.join(CALLS)}, as in `sync *.wal`"
        return ""


class _StepEvent(Spec):
    """A client's request reaches one of its steps."""

    step: Literal["request", "response", "acknowledgment"] | None = Field(
        default=None,
        description="Inject the fault once, during a request that a client sends alone: before a message arrives (`request`), "
        "before the `response` to that message arrives, or just after the client's `acknowledgment`. `reset` then loses only "
        "that request, and `lose-response` only that response. Such faults take turns, and the run lasts until all are done.",
    )
    from_: str = Field(
        default="",
        alias="from",
        description="With `step`, the sender of the message: `client` or a service. By default, the fault's own `from`.",
    )
    to: str = Field(
        default="", description="With `step`, the receiver of the message. By default, the fault's own `to`."
    )
    message: int = Field(
        default=1, ge=1, description="With `step`, the position of the message among those from `from` to `to`."
    )


class _ProtocolEvent(Spec):
    """A simulated replica sends or receives a message, or appends a record to its journal."""

    event: TriggerEvent = Field(
        default="send",
        description="On a simulated cluster, the event that triggers the fault: a replica sends a message (`send`), receives "
        "a message (`deliver`), or appends a record to its journal and has not synced it yet (`append`). `any` "
        "matches all three, and also replies to clients and compactions of the journal.",
    )
    kind: str = Field(
        default="",
        max_length=80,
        description="On a simulated cluster, the type of message or journal record that triggers the fault. If empty, every "
        "type does.",
    )


class Trigger(_ProtocolEvent, _StepEvent, _CallEvent, _FileEvent, _LogEvent):
    """An event on a replica that causes a fault to be injected.

    On a local cluster, the trigger event is a line in the replica's log (`log`), a change to one of its files (`file`),
    a crash point (`call`), or a step of a client's request (`step`). On a simulated cluster, it is a message or a journal
    record (`event` and `kind`).
    """

    of: Literal["any", "leader"] = Field(
        default="any",
        description="Which replicas can trigger the fault through `log`, `file` or `call`: `any`, or only the `leader`.",
    )
    share: float = Field(
        default=1.0,
        gt=0,
        le=1,
        description="The probability that a matching event triggers the fault.",
    )
    after_ms: float = Field(
        default=0.001,
        ge=0.001,
        le=60_000,
        description="The delay between the trigger event and the injection, in milliseconds. With `call`, the default is "
        "200: the replica's files are frozen for that time, while it can still respond.",
    )
    cooldown_seconds: float = Field(
        default=0.0,
        ge=0,
        description="How many seconds must pass after the fault is healed before it can be triggered again.",
    )
    hits: Literal["replica", "peer", "target"] = Field(
        default="replica",
        description="The replica that the fault hits: the replica on which the event occurred (`replica`), the replica at the "
        "other end of the message (`peer`, simulated clusters only), or the fault's `target` option (`target`). If the "
        "campaign sets `target`, that is the default. With `log` or `file`, such a `target` always takes precedence.",
    )
    leader_event: str = Field(
        default="",
        pattern=r"^((send|deliver) .{1,80})?$",
        description="On a simulated cluster, an event that identifies the leader, such as `deliver append_ok`. Only the "
        "replica on which that event occurred last can then trigger the fault.",
    )
    per_replica: bool = Field(
        default=False,
        description="On a simulated cluster, whether a replica can trigger the fault while the fault that another replica "
        "triggered is still active.",
    )

    rarity: float = Field(
        default=0.0,
        ge=0,
        le=10,
        description="On a simulated cluster, how strongly rare events are preferred. `share` is divided by the number of "
        "similar recent events on the replica, raised to this power.",
    )
    after_replies: int = Field(
        default=0,
        ge=0,
        description="On a simulated cluster, how many requests must succeed before the first fault, and again after each fault "
        "has ended. A cluster that never recovers has no new data to lose.",
    )

    @property
    def watches_real_replicas(self) -> bool:
        return bool(self.log or self.file or self.step or self.call)

    @model_validator(mode="before")
    @classmethod
    def _hold_by_default(cls, keys: Any) -> Any:
        return {"after_ms": _HOLD_MS, **keys} if isinstance(keys, dict) and keys.get("call") else keys

    @model_validator(mode="after")
    def _check_event(self) -> Trigger:
        given = self.model_fields_set
        others = [key for key in sorted(given - _STEP_KEYS) if getattr(self, key) != Trigger.model_fields[key].default]
        if self.step:
            problem = f"a trigger with `step` cannot have `{others[0].rstrip('_')}`: remove it" if others else ""
        elif given & _STEP_KEYS:
            problem = (
                "`from`, `to` and `message` describe a message of a request: add `step: request` or `step: response`"
            )
        elif len(events := [key for key in ("log", "file", "call") if getattr(self, key)]) > 1:
            problem = f"a trigger cannot have both `{events[0]}` and `{events[1]}`: keep one, or write two faults"
        elif given.intersection(_CALL_KEYS) and not self.call:
            problem = f"the trigger names no crash point: set `call` to `{ANY}`, or to a pattern such as `sync *.wal`"
        elif self.call and self.hits != "replica":
            problem = "a fault at a crash point always hits the replica that has reached it: remove `hits`"
        elif self.is_ and not self.file:
            problem = 'the key `is` describes a change to a file: name the file, as in `file: "*.dump"`'
        elif not self.watches_real_replicas:
            no_event = "the trigger has no event: set `log` to part of a log line, or `file` to a file name"
            problem = no_event if given & _REAL_TRIGGER_KEYS else ""
        elif given & {"event", "kind"} or self.hits == "peer":
            problem = "`event`, `kind` and `hits: peer` apply only to simulated replicas: remove them"
        elif simulated := [key for key in _OPTIONAL_SIMULATED_KEYS if getattr(self, key)]:
            problem = f"`{simulated[0]}` applies only to simulated replicas: remove it"
        else:
            problem = self._log_problem() or self._file_problem() or self._call_problem()
        if problem:
            raise problem_error(problem)
        return self

    @model_serializer(mode="wrap")
    def _omit_unused_keys(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        """Serialize only the keys that apply to this kind of trigger: `event` and `kind` for a simulated cluster, or
        `log`, `file`, `is` and `of` for a real cluster. Keys that both kinds use are always included.
        """
        if self.step:
            return {key.rstrip("_"): value for key, value in serialize(self).items() if key in {*_STEP_KEYS, "from"}}
        unused = {*_STEP_KEYS, "from"} | ({"event", "kind"} if self.watches_real_replicas else _REAL_TRIGGER_KEYS)
        unused = unused | {key for key in (*_OPTIONAL_SIMULATED_KEYS, *_CALL_KEYS) if not getattr(self, key)}
        return {key.rstrip("_"): value for key, value in serialize(self).items() if key not in unused}
