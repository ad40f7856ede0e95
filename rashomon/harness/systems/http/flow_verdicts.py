"""The schemas of response patterns and of `accept`, with which a description influences a verdict."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field, JsonValue, model_validator

from rashomon.checking.history.response_patterns import ANY
from rashomon.common.yaml_document import validation_error
from rashomon.harness.systems.description_part import DescriptionPart


class RefusedResponse(DescriptionPart):
    """A pattern for HTTP responses, such as a refusal. All keys that are given must match."""

    status: int | None = Field(default=None, ge=100, le=599, description="The HTTP status.")
    body: dict[str, str | bool | int | float | None] = Field(
        default={},
        description="Values in the JSON, by path, such as `{ok: false}` or `{error.code: CONFLICT}`. For an operation, the "
        'path `""` is the whole body, `{key}` is a field that is named after the key, and `null` also matches an absent field.',
    )
    text: str = Field(default="", description="A part of the body, such as `Please try again`.")
    location: str = Field(default="", description="A part of the header `Location`, such as `/error`.")

    @model_validator(mode="after")
    def _has_condition(self) -> RefusedResponse:
        if not self.model_dump(exclude_defaults=True):
            raise validation_error("a response needs `status`, `body`, `text` or `location`, as in {body: {ok: false}}")
        return self


class OperationResponse(RefusedResponse):
    """A pattern for HTTP responses, such as a refusal. All keys that are given must match."""

    like: JsonValue = Field(
        default=ANY,
        description="The whole body, such as `{ok: true, index: <number>}`, in the lists of an operation. The response must "
        "have exactly these fields. `<number>` stands for a number that is not negative, `<positive>` for one above 0, "
        "`<id>` for a word with a digit, `<rule>` for a horizontal line of a command's table, "
        "`<word>` for any word, `<value>` for a value that a workload writes, `<items>` for an array or object that is not "
        "empty, `<any>` for anything, and `{key}` for the key. Words and values can be part of a string.",
    )


class KnownFinding(DescriptionPart):
    """A finding that is listed, but does not fail the run. Each finding prints the entry that accepts it."""

    pairs: list[Annotated[list[str], Field(min_length=1, max_length=2)]] = Field(
        default=[], description="The pairs of actions that race. A single action races with its background work."
    )
    interrupted: str = Field(default="", description="The action that a fault leaves half done.")
    by: list[str] = Field(
        default=[], description="The faults that may interrupt it, as the finding names them. By default, any fault."
    )
    damage: list[str] = Field(
        min_length=1, description="The fields that may be wrong, or `wrong status`, or `server error`."
    )
    reason: str = Field(min_length=1, description="Why the finding is accepted, such as the number of a ticket.")

    @property
    def actions(self) -> list[str]:
        return [self.interrupted] if self.interrupted else [action for pair in self.pairs for action in pair]

    @model_validator(mode="after")
    def _has_one_subject(self) -> KnownFinding:
        if bool(self.pairs) == bool(self.interrupted):
            raise validation_error("an accepted finding has either `pairs` or `interrupted`: copy it from the finding")
        return self
