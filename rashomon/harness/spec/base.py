"""Defines the base classes of all parts of a run's specification."""

from __future__ import annotations

from typing import Any, ClassVar

from pydantic import BaseModel, ConfigDict, Field, SerializerFunctionWrapHandler, model_serializer


class Spec(BaseModel):
    """Base class of all parts of a run's specification. Instances are immutable, and unknown fields are rejected."""

    model_config = ConfigDict(extra="forbid", frozen=True, allow_inf_nan=False)


class ExtensibleSpec(Spec):
    """Base class for parts of a spec that gained fields after the current file format was introduced.

    The fields listed in `added` are omitted from `run.yaml` while they have their default values. An older `run.yaml`
    that lacks them is therefore not mistaken for a truncated file.
    """

    added: ClassVar[tuple[str, ...]]

    @model_serializer(mode="wrap")
    def _omit_added_defaults(self, serialize: SerializerFunctionWrapHandler) -> dict[str, Any]:
        fields: dict[str, Any] = serialize(self)
        for name in self.added:
            if getattr(self, name) == type(self).model_fields[name].get_default(call_default_factory=True):
                fields.pop(name, None)
        return fields


class Named(Spec):
    """The name of a system or workload together with its options, such as `{name: register, options:
    {processes_per_key: 3}}`.
    """

    name: str = Field(description="The registered name, or `package.module:Class` for your class.")
    options: dict[str, Any] = Field(default_factory=dict, description="The value of each option.")
    stated: list[str] = Field(
        default_factory=list,
        description="The names of the options that the campaign sets explicitly. Exploring and shrinking never change these "
        "options, even if the campaign sets them to their default values.",
    )

    @property
    def stated_values(self) -> dict[str, Any]:
        return {name: self.options[name] for name in self.stated if name in self.options}

    def __str__(self) -> str:
        if not self.options:
            return self.name
        return f"{self.name}({', '.join(f'{name}={value}' for name, value in self.options.items())})"
