"""The base class for the options of a checker."""

from __future__ import annotations

from pydantic import BaseModel, ConfigDict


class CheckerOptions(BaseModel):
    """The base class of the options of a checker. Every field has a default and a description."""

    model_config = ConfigDict(extra="forbid", frozen=True)
