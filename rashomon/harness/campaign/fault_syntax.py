"""Parses the items of a campaign's `faults` axis. `load.py` shows examples.

A fault's mapping holds both its options and its schedule. The schedule is `every_seconds` and `first_seconds`, or `at_seconds`
(a list of fixed times), or a `trigger` such as `{log: snapshot written}`. `for_seconds` is the time until the fault is healed.
Inside a `mix`, a fault can have a `weight`. A `for_seconds` next to `mix` applies to each fault that does not set its own.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from pydantic import ValidationError

from rashomon.harness.campaign.axes import (
    parse_name_and_options,
)
from rashomon.harness.campaign.validate import (
    check_fault_options,
)
from rashomon.harness.fault_catalog import recorded_fault_traits
from rashomon.harness.spec.nemesis import FIRST_FAULT_SECONDS
from rashomon.harness.spec.run import (
    FaultChoice,
    FaultStream,
    Named,
    NemesisSpec,
)
from rashomon.harness.yaml_document import explain, validation_error

_SCHEDULE = ("every_seconds", "first_seconds", "at_seconds", "trigger")
_TIMING = (*_SCHEDULE, "for_seconds", "weight")


def parse_nemesis(item: Any) -> NemesisSpec:
    """Parse an item of the `faults` axis: `none`, a single fault, or a named group of faults."""
    if item == "none" or item is None:
        return NemesisSpec()
    if isinstance(item, str):
        return NemesisSpec(name=item, streams=[_parse_stream(item)])
    if not isinstance(item, dict) or len(item) != 1:
        raise validation_error(
            "a nemesis is `none`, a fault, or a name with a list of faults: `everything: [partition, kill]`"
        )
    name, content = next(iter(item.items()))
    if isinstance(content, list):
        if not content:
            raise validation_error(f"{name!r} lists no fault: name at least one", name)
        streams = []
        for number, part in enumerate(content):
            try:
                streams.append(_parse_stream(part, number / len(content)))
            except ValidationError as error:
                sentence, key_path = explain(error, FaultStream)
                raise validation_error(sentence, name, number, *key_path) from error
        return NemesisSpec(name=name, streams=streams)
    if isinstance(content, dict) and "mix" in content:
        return NemesisSpec(name=name, streams=[_parse_mix(content)])
    if content is not None and not isinstance(content, dict):
        raise validation_error(f"{name!r} needs a list of faults, or the options of a fault, as a mapping", name)
    stream = _parse_stream(item)
    return NemesisSpec(name=_name_of(stream.choices[0]), streams=[stream])


def name_without(nemesis: NemesisSpec, options: Collection[str]) -> str:
    """Return the name of a parsed nemesis without these options. A name that the campaign has chosen stays as it is."""
    first = nemesis.streams[0].choices[0] if nemesis.streams else None
    return _name_of(first, options) if first and nemesis.name == _name_of(first) else nemesis.name


def _name_of(choice: FaultChoice, left_out: Collection[str] = ()) -> str:
    unnamed = {*left_out, *recorded_fault_traits(choice.fault).script_options}
    options = {key: _as_written(value) for key, value in choice.options.items() if key not in unnamed}
    return str(Named(name=choice.fault, options=options))


def _as_written(value: Any) -> str:
    return f"[{', '.join(map(_as_written, value))}]" if isinstance(value, list) else str(value)


def _parse_stream(item: Any, delay: float = 0.0) -> FaultStream:
    """Parse a fault with its schedule, or a `mix`.

    The first injection is postponed by `delay`, a fraction of the interval, so that the faults of one nemesis do not
    all start at the same time.
    """
    if isinstance(item, dict) and "mix" in item:
        return _parse_mix(item)
    choice, schedule = _parse_choice(item)
    trigger = schedule.get("trigger", {"log": ""})
    if not isinstance(trigger, dict) or not {"log", "file", "call", "step", "event", "kind"} & trigger.keys():
        raise validation_error(
            'a trigger is `{log: "a part of a line"}`, `{file: "*.dump", is: replaced}` or `{call: any}`, or on a '
            "simulated cluster `{event: send, kind: vote}`",
            "trigger",
        )
    if "trigger" in schedule and not {"log", "file", "call", "step"} & trigger.keys():
        return _make_triggered_stream(choice, schedule)
    every = schedule.get("every_seconds", 6.0)
    if {"first_seconds", "trigger"} & schedule.keys() or not isinstance(every, int | float):
        return _make_stream([choice], schedule)
    stream = _make_stream([choice], {**schedule, "first_seconds": round(FIRST_FAULT_SECONDS + every * delay, 3)})
    stream.model_fields_set.remove("first_seconds")  # only a stated time can be reported as ignored
    return stream


def _make_triggered_stream(choice: FaultChoice, schedule: Mapping[str, Any]) -> FaultStream:
    """Return the stream of a fault that only the messages or records of simulated replicas trigger."""
    if times := sorted(schedule.keys() - {"trigger"}):
        raise validation_error(f"`trigger` and `{times[0]}` exclude each other: keep one")
    return _make_stream([choice], schedule).model_copy(update={"every_seconds": None})


def _parse_mix(content: Mapping[str, Any]) -> FaultStream:
    """Parse a `mix`: several faults that share a schedule, from which each injection is chosen at random by weight."""
    parts = content["mix"]
    if not isinstance(parts, list) or not parts:
        raise validation_error("`mix` is a list of faults", "mix")
    choices = []
    for number, part in enumerate(parts):
        choice, schedule = _parse_choice(part)
        if schedule:
            raise validation_error(f"{sorted(schedule)[0]} belongs next to `mix`, not inside it", "mix", number)
        choices.append(choice)
    if "weight" in content:
        raise validation_error(
            "`weight` belongs to a fault inside `mix`, as in `mix: [kill: {weight: 3}, pause]`", "weight"
        )
    if "for_seconds" in content:  # the default for faults that do not set their own duration
        shared = FaultChoice.model_validate({"fault": "", "for_seconds": content["for_seconds"]}).for_seconds
        choices = [
            choice if "for_seconds" in choice.model_fields_set else choice.model_copy(update={"for_seconds": shared})
            for choice in choices
        ]
    return _make_stream(choices, {key: value for key, value in content.items() if key not in ("mix", "for_seconds")})


def _make_stream(choices: Sequence[FaultChoice], schedule: Mapping[str, Any]) -> FaultStream:
    if "at_seconds" in schedule:
        if "every_seconds" in schedule:
            raise validation_error("`every_seconds` and `at_seconds` exclude each other: keep one")
        schedule = {**schedule, "every_seconds": None}
    try:
        stream = FaultStream.model_validate({"choices": choices, **schedule})
    except ValidationError as error:
        sentence, key_path = explain(error, FaultStream)
        raise validation_error(sentence, *key_path) from error
    if stream.trigger is not None and stream.trigger.watches_real_replicas:
        if times := sorted({"at_seconds", "every_seconds"} & schedule.keys()):
            raise validation_error(f"`trigger` and `{times[0]}` exclude each other: keep one")
        first = stream.first_seconds if "first_seconds" in schedule else 0.0
        return stream.model_copy(update={"every_seconds": None, "first_seconds": first})
    if not stream.at_seconds and stream.every_seconds is None:
        raise validation_error("a fault needs a schedule: set `every_seconds` or `at_seconds`")
    return stream


def _parse_choice(item: Any) -> tuple[FaultChoice, dict[str, Any]]:
    """Parse a fault with its options. Return the fault and the keys that belong to its schedule."""
    name, given = parse_name_and_options(item, "fault")
    options = {key: value for key, value in given.items() if key not in _TIMING}
    check_fault_options(name, options)
    fields = {key: given[key] for key in ("for_seconds", "weight") if key in given}
    choice = FaultChoice.model_validate({"fault": name, "options": options, **fields})
    return choice, {key: given[key] for key in _SCHEDULE if key in given}
