"""A mypy plugin that rejects the multiplication of text or a list by a boolean, such as `"s" * (count != 1)`."""

from __future__ import annotations

from collections.abc import Callable

from mypy.plugin import MethodContext, Plugin
from mypy.typeops import try_getting_instance_fallback
from mypy.types import Type, flatten_nested_unions, get_proper_type

_MULTIPLICATIONS = (".__mul__", ".__rmul__", ".__imul__")
# Stored runs in virtual time replay exactly only while these files are unchanged.
_FROZEN_DIRECTORY = "rashomon/harness/systems/executables/"


class BooleanFactors(Plugin):
    def get_method_hook(self, fullname: str) -> Callable[[MethodContext], Type] | None:
        return _check_factors if fullname.endswith(_MULTIPLICATIONS) else None


def _check_factors(call: MethodContext) -> Type:
    has_boolean_factor = any(_may_be(factor, "builtins.bool") for factors in call.arg_types for factor in factors)
    if has_boolean_factor and _may_be(call.type, "typing.Sequence") and _FROZEN_DIRECTORY not in call.api.path:
        call.api.fail(
            "Do not multiply text or a list by a boolean: use `if`, or a conditional expression", call.context
        )
    return call.default_return_type


def _may_be(value: Type, class_name: str) -> bool:
    """Return whether the type, or a member of the union, is a subclass of the named class."""
    instances = (try_getting_instance_fallback(get_proper_type(member)) for member in flatten_nested_unions([value]))
    return any(instance is not None and instance.type.has_base(class_name) for instance in instances)


def plugin(version: str) -> type[Plugin]:
    return BooleanFactors
