"""Validates the `traits` that a protocol, fault or workload declares.

An error in the traits would otherwise go unnoticed, or appear in the middle of an exploration. For example, a
misspelled option value would remove the fault from every run.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import fields
from functools import cache
from typing import Any, get_type_hints

from pydantic import BaseModel, ConfigDict, TypeAdapter, ValidationError

from rashomon.common.errors import BadInput
from rashomon.faults.fault import Fault, RunContext
from rashomon.faults.targets import target_problem
from rashomon.faults.traits import FaultTraits
from rashomon.harness.sources import source_of
from rashomon.harness.workloads.workload import Workload, WorkloadTraits
from rashomon.node.protocol import Protocol
from rashomon.node.protocols import PROTOCOLS
from rashomon.node.registry import UnknownName, declared_traits, unknown_name
from rashomon.node.traits import ProtocolTraits

Traits = ProtocolTraits | FaultTraits | WorkloadTraits

_RECORD_BY_BASE: Mapping[type, type[Traits]] = {Protocol: ProtocolTraits, Fault: FaultTraits, Workload: WorkloadTraits}


def traits_problem(part: Any) -> str | None:
    """Describe the first error in the traits of a user's class, or return None if there is no error.

    Built-in classes are skipped, because the test suite validates them.
    """
    if not _is_user_class(part):
        return None
    problem = next(find_problems(part), None)
    return problem and f"{part.__name__}.traits: {problem}"


def find_problems(part: Any) -> Iterator[str]:
    """Yield a message for each error in the traits that the class itself declares. Inherited traits are ignored."""
    record = next((record for base, record in _RECORD_BY_BASE.items() if issubclass(part, base)), None)
    traits = vars(part).get("traits")
    if record is None or traits is None:
        return
    if not isinstance(traits, record):
        if _is_meant_as_traits(traits, record):
            yield f"must be a `{record.__name__}(...)`"
    elif wrong_types := list(_type_problems(traits)):
        yield from wrong_types
    elif isinstance(traits, ProtocolTraits):
        yield from _protocol_problems(traits, part.Options)
    elif isinstance(traits, FaultTraits):
        yield from _fault_problems(traits, part.Options)
    else:
        yield from _option_problems("option_values", traits.option_values, part.Options)
        yield from _option_problems("more_option_values", traits.more_option_values, part.Options)


def explored_targets_problem(fault: Any, run: RunContext) -> str | None:
    """Return an error message if none of the targets in a user-defined fault's traits exists in this run, or else None.

    Without this check, an exploration would silently omit the fault.
    """
    targets = declared_traits(fault, FaultTraits).option_values.get("target", ()) if _is_user_class(fault) else ()
    problems = [target_problem(target, run) for target in targets]
    return f"{fault.__name__}.traits: `option_values`: {problems[0]}" if problems and all(problems) else None


def _is_user_class(part: object) -> bool:
    return isinstance(part, type) and not part.__module__.startswith("rashomon.")


def _is_meant_as_traits(value: object, record: type[Traits]) -> bool:
    """Return whether `value` looks like an attempt to declare traits, rather than an unrelated attribute named `traits`."""
    if isinstance(value, dict):
        return any(field.name in value for field in fields(record))
    return value is record or isinstance(value, Traits)


@cache
def _validators(record: type) -> dict[str, TypeAdapter[Any]]:
    # Each type is wrapped in a tuple, because pydantic accepts no configuration for a bare dataclass.
    config = ConfigDict(arbitrary_types_allowed=True)
    return {name: TypeAdapter(tuple[hint], config=config) for name, hint in get_type_hints(record).items()}  # type: ignore[valid-type]


def _type_problems(traits: Traits) -> Iterator[str]:
    record: type = type(traits)
    for name, validator in _validators(record).items():
        try:
            validator.validate_python((getattr(traits, name),))
        except ValidationError as error:
            first = error.errors()[0]
            yield f"`{name}`: {first['msg']} (got {first['input']!r})"


def _protocol_problems(traits: ProtocolTraits, options: type[BaseModel]) -> Iterator[str]:
    yield from _option_problems("option_values", traits.option_values, options)
    for trait in ("cost_variants", "availability_variants"):
        for variant in getattr(traits, trait):
            yield from _option_problems(trait, {name: [value] for name, value in variant.options.items()}, options)
    try:
        traits.availability_note.format(*["0"] * len(traits.availability_variants), replay_seconds=0.0)
    except (LookupError, ValueError, AttributeError):
        yield (
            "`availability_note` may contain only `{replay_seconds}` and one numbered field per variant: "
            "write other braces twice"
        )


def _fault_problems(traits: FaultTraits, options: type[BaseModel]) -> Iterator[str]:
    yield from _option_problems("option_values", traits.option_values, options)
    missing = [option for option in traits.placement_options if option not in options.model_fields]
    for trait in ("trigger_seconds", "isolation", "shrink_rank"):
        if missing and getattr(traits, trait) is not None:
            yield f"`{trait}` requires the fault to have the option `{missing[0]}`, which is used to aim it at a replica"


def _option_problems(
    trait: str, values_by_option: Mapping[str, Sequence[Any]], options: type[BaseModel]
) -> Iterator[str]:
    for option, values in values_by_option.items():
        if option not in options.model_fields:
            yield f"`{trait}`: {unknown_name('option', option, options.model_fields)}"
            continue
        if not values or isinstance(values, str):
            yield f"`{trait}`: the values of {option!r} must be a list with at least one element, not {values!r}"
        for value in values:
            try:
                options.model_validate({option: value})
            except ValidationError as error:
                # Errors that involve other options don't count, since those options are chosen at random too.
                for detail in error.errors():
                    if detail["loc"][:1] == (option,):
                        yield f"`{trait}`: {option!r} cannot be {value!r}: {detail['msg'].removeprefix('Value error, ')}"


def check_protocol(name: str, option: str) -> None:
    """Raise `BadInput` unless the value of this command-line option names a protocol with valid traits."""
    try:
        protocol = PROTOCOLS[name] if source_of(name).is_python_class else None
    except UnknownName as error:
        raise BadInput(f"{option}: {error} (only protocols can be simulated)") from error
    if not (isinstance(protocol, type) and issubclass(protocol, Protocol)):
        raise BadInput(f"{option} {name}: only protocols can be simulated: name one such as raft")
    if problem := traits_problem(protocol):
        raise BadInput(f"{option}: {problem}")
