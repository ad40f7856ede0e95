"""The base class of a system description and its sections."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict


class DescriptionPart(BaseModel):
    """An immutable part of a description. Unknown keys are rejected, and values are not converted to other types."""

    model_config = ConfigDict(extra="forbid", frozen=True, strict=True)
