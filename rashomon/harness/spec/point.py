"""Defines the point of a scenario: the statement that it demonstrates, and the events that prove the statement.

    point:
      statement: A read blocks while the coordinator is down
      events:
        - {says: n2 votes yes, message: vote, sender: n2}
        - {says: The coordinator crashes, inject: 1}
        - {says: A read fails, complete: 2, outcome: fail}
      never:
        - {says: No decision is sent before the crash, message: decision, before: 2}

`rashomon.harness.report.narration.point` checks a point against a run. The descriptions of the fields are published in
the reference of campaign keys.
"""

from __future__ import annotations

from typing import Any, ClassVar, Literal, Self

from pydantic import Field, SerializerFunctionWrapHandler, model_serializer, model_validator

from rashomon.common.yaml_document import problem_error
from rashomon.harness.spec.base import Spec

ANY_MESSAGE = "any"


class PointCondition(Spec):
    """The keys that a required event and a forbidden event have in common."""

    qualifiers_by_kind: ClassVar[dict[str, tuple[str, ...]]] = {
        "message": ("sender", "receiver", "fields", "lost"),
        "state": ("replica", "of"),
    }
    """Maps each key that selects a kind of event to the keys that can narrow this selection."""

    says: str = Field(min_length=1, max_length=300, description="One sentence that explains the condition to a reader.")
    message: str | None = Field(
        default=None, description="A replica sends a message of this type to another replica. `any` matches every type."
    )
    sender: str | None = Field(
        default=None, description="The sender of the `message`: a replica such as `n1`, or a part such as `group 1`."
    )
    receiver: str | None = Field(default=None, description="The receiver of the `message`: a replica or a part.")
    fields: dict[str, Any] | None = Field(
        default=None,
        description="Fields that the `message` must have, such as `{commit: true}`. A nested mapping may omit keys, and a "
        "list may omit elements at its end.",
    )
    lost: bool | None = Field(
        default=None,
        description="Whether the `message` must be lost (`true`) or arrive (`false`). Simulated clusters only.",
    )
    state: str | None = Field(
        default=None, description="Something enters this state, as the protocol reports with `Io.state_changed`."
    )
    of: str | None = Field(default=None, description="The thing whose `state` changes, such as the key `x`.")
    replica: str | None = Field(default=None, description="The replica, or the part, on which the event occurs.")

    @property
    def kind(self) -> str:
        """The key that selects the kind of event, such as `message`."""
        return next(kind for kind in self.qualifiers_by_kind if getattr(self, kind) is not None)

    @model_validator(mode="after")
    def _check_keys(self) -> Self:
        kinds = [kind for kind in self.qualifiers_by_kind if getattr(self, kind) is not None]
        if len(kinds) != 1:
            raise problem_error(f"a condition needs exactly one of the keys {', '.join(self.qualifiers_by_kind)}")
        for keys in self.qualifiers_by_kind.values():
            for key in keys:
                if getattr(self, key) is not None and key not in self.qualifiers_by_kind[kinds[0]]:
                    raise problem_error(f"`{key}` does not apply to `{kinds[0]}`: remove it")
        return self

    @model_serializer(mode="wrap")
    def _omit_unused_keys(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        return {key: value for key, value in serialize(self).items() if value is not None}


class RequiredEvent(PointCondition):
    """An event that a run must contain to show the point of its scenario."""

    qualifiers_by_kind = {
        "invoke": (),
        "complete": ("outcome", "results", "replica"),
        "inject": (),
        "heal": (),
        "role": ("replica",),
        "log": ("replica",),
        **PointCondition.qualifiers_by_kind,
    }

    invoke: int | None = Field(
        default=None,
        ge=1,
        description="This operation starts. Operations are numbered from 1 in order of `at_seconds`.",
    )
    complete: int | None = Field(default=None, ge=1, description="The operation with this number ends.")
    outcome: Literal["ok", "fail", "info"] | None = Field(
        default=None, description="The outcome with which the operation must `complete`."
    )
    results: list[Any] | None = Field(
        default=None, description="The operation must `complete` successfully, with one of these results."
    )
    inject: int | None = Field(
        default=None,
        ge=1,
        description="This fault is injected, and its effect is verified. Faults are numbered from 1 in order of `at_seconds`.",
    )
    heal: int | None = Field(default=None, ge=1, description="The fault with this number is healed.")
    role: str | None = Field(default=None, description="A replica changes to this role, such as `leader`.")
    log: str | None = Field(default=None, min_length=1, description="A replica logs a line that contains this text.")


class ForbiddenEvent(PointCondition):
    """A message or a change of state that must not occur in a run that shows the point of its scenario."""

    after: int | None = Field(
        default=None,
        ge=1,
        description="The condition applies only after this entry of `events`, counted from 1. By default, it applies from "
        "the start of the cluster.",
    )
    before: int | None = Field(
        default=None,
        ge=1,
        description="The condition applies only before this entry of `events`. By default, it applies until the end.",
    )


class PointSpec(Spec):
    """The statement that a scenario demonstrates, and the conditions under which a run has shown it."""

    statement: str = Field(
        min_length=1,
        max_length=200,
        description="What the scenario demonstrates, in one sentence. It becomes the headline of a valid run that goes as "
        "planned and meets the conditions below.",
    )
    events: list[RequiredEvent] = Field(
        default_factory=list, max_length=50, description="The events that must occur, in this order."
    )
    never: list[ForbiddenEvent] = Field(
        default_factory=list, max_length=50, description="The messages and changes of state that must not occur."
    )
    anomaly: str | None = Field(
        default=None, description="The name of an anomaly that the checkers must find, such as `stale read`."
    )

    @model_validator(mode="after")
    def _check_conditions(self) -> Self:
        if not (self.events or self.never or self.anomaly):
            raise problem_error("a point needs a condition that can be checked: add `events`, `never` or `anomaly`")
        for forbidden in self.never:
            if max(forbidden.after or 0, forbidden.before or 0) > len(self.events):
                raise problem_error(f"`after` and `before` count the entries of `events`, which has {len(self.events)}")
            if forbidden.after and forbidden.before and forbidden.after >= forbidden.before:
                raise problem_error("`after` must be smaller than `before`")
        return self
