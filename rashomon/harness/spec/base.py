"""Defines the base classes of all parts of a run's specification."""

from __future__ import annotations

from typing import Any, ClassVar

from pydantic import BaseModel, ConfigDict, SerializerFunctionWrapHandler, model_serializer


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
