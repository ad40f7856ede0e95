"""Translates the settings of Maelstrom's command line into a campaign, in the form that a YAML file would have."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from pydantic import ValidationError

from rashomon.cli.maelstrom.flags import (
    VARIANTS_BY_FAULT,
    MaelstromSettings,
    NodeProgram,
    campaign_faults,
    usable_variants,
)
from rashomon.common.errors import BadInput
from rashomon.harness.mappings import without_keys
from rashomon.harness.sources import MAELSTROM, source_of
from rashomon.harness.workloads import WORKLOADS
from rashomon.simulation.maelstrom.clients import CLIENTS
from rashomon.simulation.maelstrom.system import MaelstromOptions
from rashomon.simulation.workloads.consistency_models import isolation_level

MAX_CLIENTS = 200
_WORKLOAD_OPTION_BY_SETTING = {
    "consistency_models": "consistency_models",
    "key_count": "keys",
    "max_txn_length": "steps",
    "max_writes_per_key": "writes_per_key",
    "quiet_seconds": "quiet_seconds",
}


def find_program(name: str, arguments: Sequence[str]) -> NodeProgram:
    """Return the program that `--bin` names. Its path, and arguments that name files, are made absolute, so that the
    saved campaign works from any directory.
    """
    if not name:
        raise BadInput("--bin is empty: name the program that each node runs")
    located = source_of(MAELSTROM).locate_options({"bin": name, "args": list(arguments)}, Path())
    return NodeProgram(located["bin"], tuple(located["args"]))


def make_campaign(
    name: str,
    program: NodeProgram,
    tests: Sequence[MaelstromSettings],
    seeds: Sequence[int],
    goals: Mapping[str, float] | None = None,
) -> dict[str, Any]:
    """Return a campaign that runs each test with each seed. `goals` are further limits for the key `require`."""
    entries = [_campaign_entry(settings, program, goals or {}) for settings in tests]
    shared = {key: value for key, value in entries[0].items() if all(entry.get(key) == value for entry in entries)}
    cases = [without_keys(entry, shared) for entry in entries]
    return {"name": name, **shared, "seeds": list(seeds), **({"cases": cases} if len(cases) > 1 else {})}


def _campaign_entry(settings: MaelstromSettings, program: NodeProgram, goals: Mapping[str, float]) -> dict[str, Any]:
    nodes = len(settings.nodes)
    is_numbered_from_zero = settings.nodes == tuple(f"n{number}" for number in range(nodes))
    options = _workload_options(settings)
    limits = {**({"success_rate": settings.availability} if settings.availability else {}), **goals}
    return {
        "systems": {MAELSTROM: _system_options(settings, program)},
        **({"replicas": nodes} if is_numbered_from_zero else {"names": list(settings.nodes)}),
        "workloads": {settings.workload: options} if options else settings.workload,
        "duration_seconds": settings.time_limit,
        "clients": _clients(settings),
        "simulation": _network(settings.latency, settings.latency_dist),
        "faults": campaign_faults(settings.nemesis, nodes, settings.nemesis_interval, settings.time_limit),
        "minimum_operations": 1 if settings.rate else 0,  # at the default rate, a short run has few operations
        **({"require": limits} if limits else {}),
    }


def _system_options(settings: MaelstromSettings, program: NodeProgram) -> dict[str, Any]:
    """Return the options of the system. Defaults are left out, because stated options appear in the names of cases."""
    options = {
        "bin": program.path,
        "args": list(program.arguments),
        "topology": settings.topology,
        "clock": settings.clock,
    }
    return {name: value for name, value in options.items() if value != MaelstromOptions.model_fields[name].default}


def _clients(settings: MaelstromSettings) -> dict[str, Any]:
    concurrency = settings.concurrency.total(len(settings.nodes))
    if concurrency > MAX_CLIENTS:
        raise BadInput(f"--concurrency: {concurrency:,} clients are too many: use at most {MAX_CLIENTS}")
    return {
        "concurrency": concurrency,
        **({"rate_per_second": settings.rate} if settings.rate else {"idle": True}),
        "timeout_seconds": CLIENTS[settings.workload].timeout_seconds(settings.latency / 1000),
    }


def _network(mean_ms: float, distribution: str) -> dict[str, Any]:
    if distribution == "constant" or not mean_ms:
        return {"delay_ms": mean_ms, "jitter_ms": 0}
    jitter_ms = 2 * mean_ms if distribution == "uniform" else mean_ms
    return {"delay_ms": 0, "jitter_ms": jitter_ms, "distribution": distribution, "overtaking": 1}


def _given_workload_settings(settings: MaelstromSettings) -> Iterator[tuple[str, str, Any]]:
    """Yield the flag, the name of the workload's option, and the value of each such setting that the user gave."""
    for setting, option in _WORKLOAD_OPTION_BY_SETTING.items():
        if (value := getattr(settings, setting)) is not None:
            yield f"--{setting.replace('_', '-')}", option, list(value) if isinstance(value, tuple) else value


def _workload_options(settings: MaelstromSettings) -> dict[str, Any]:
    """Return the given options that the workload has. Raises `BadInput` with the flag of a value that it rejects."""
    model = WORKLOADS[settings.workload].Options
    options = {}
    for flag, option, value in _given_workload_settings(settings):
        if option in model.model_fields:
            options[option] = value
            try:
                model.model_validate(options)
            except ValidationError as error:
                problem = error.errors()[0]["msg"].removeprefix("Value error, ")
                raise BadInput(f"{flag}: {problem[0].lower()}{problem[1:]}") from error
    if "consistency_models" in options and isolation_level(options["consistency_models"]) != "strict-serializable":
        options["final_keys"] = 0  # Maelstrom's challenges let such a store lose writes
    return options


def reject_ignored_flags(settings: MaelstromSettings) -> None:
    """Raise `BadInput` if the command line asks for a workload's setting or a fault that the test would lack."""
    known = WORKLOADS[settings.workload].Options.model_fields
    if unused := [flag for flag, option, _ in _given_workload_settings(settings) if option not in known]:
        raise BadInput(f"{unused[0]} has no effect in the workload {settings.workload}: remove it")
    if impossible := [fault for fault in settings.nemesis if not usable_variants(fault, len(settings.nodes))]:
        raise BadInput(
            f"--nemesis {impossible[0]} has no effect on a single node, which has no links: raise --node-count, or remove it"
        )


def remarks_on(settings: MaelstromSettings, program: NodeProgram) -> Iterator[str]:
    """Yield a remark if an argument of the program was probably meant for Rashomon."""
    if misplaced := [argument for argument in program.arguments if argument in VARIANTS_BY_FAULT]:
        faults = ",".join(dict.fromkeys([*settings.nemesis, *misplaced]))
        yield f"`{misplaced[0]}` is passed to the program as an argument: to inject it, write `--nemesis {faults}`"
