"""Derives one spec from another, as generating and shrinking runs do throughout."""

from typing import Any, TypeVar

from pydantic import BaseModel

_Spec = TypeVar("_Spec", bound=BaseModel)


def updated(spec: _Spec, /, **changes: Any) -> _Spec:
    """A shallow copy of a spec, or of a part of it, with some fields replaced. The new values are not validated."""
    return spec.model_copy(update=changes)
