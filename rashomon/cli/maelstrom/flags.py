"""The options of `rashomon maelstrom`. Their names, forms and defaults are those of Maelstrom's own command line."""

from __future__ import annotations

import math
import re
import unicodedata
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, fields
from pathlib import Path
from typing import Any, NamedTuple, TypeVar

import click

from rashomon.cli.options import results_option, verbose_option
from rashomon.cli.output.json_document import json_option
from rashomon.common.errors import BadInput
from rashomon.harness.spec.run import MAX_PROGRAM_REPLICAS
from rashomon.node.registry import unknown_name
from rashomon.simulation.maelstrom.clients import CLIENTS
from rashomon.simulation.maelstrom.topology import TOPOLOGIES

_Command = TypeVar("_Command", bound=Callable[..., Any])

MAX_RUNS = 1_000
_DEFAULT_NODES = ("n1", "n2", "n3", "n4", "n5")
_MAX_NODES_FILE_BYTES = 10_000
_NO_SSH = "nodes are processes on this machine, without SSH"
_IGNORED_OPTIONS = {
    "--username": (False, _NO_SSH),
    "--password": (False, _NO_SSH),
    "--ssh-private-key": (False, _NO_SSH),
    "--strict-host-key-checking": (True, _NO_SSH),
    "--no-ssh": (True, _NO_SSH),
    "--leave-db-running": (True, "nodes are always stopped at the end of a run"),
    "--logging-json": (True, "use --json to get the result as JSON"),
}
"""Maps each option that Maelstrom inherits from Jepsen, and that has no meaning here, to whether it is a flag without a
value and to the reason.
"""


class ClientCount(NamedTuple):
    """The value of `--concurrency`: a number of clients, either in total (`10`) or for each node (`2n`)."""

    clients: int
    is_per_node: bool

    def total(self, nodes: int) -> int:
        return self.clients * nodes if self.is_per_node else self.clients


@dataclass(frozen=True)
class MaelstromSettings:
    """What to test. Each field is the option of the same name, and None stands for an option that was not given."""

    workload: str
    nodes: tuple[str, ...]
    """The names of the nodes, from `--node-count`, or else from `--nodes-file`, `--nodes` and `--node`."""
    time_limit: float
    rate: float
    concurrency: ClientCount
    latency: float
    latency_dist: str
    topology: str
    nemesis: tuple[str, ...]
    nemesis_interval: float
    availability: float | None
    consistency_models: tuple[str, ...] | None
    key_count: int | None
    max_txn_length: int | None
    max_writes_per_key: int | None
    quiet_seconds: float | None
    clock: str


class NodeProgram(NamedTuple):
    """The program that each node runs."""

    path: str
    arguments: tuple[str, ...]


class DashCheckingCommand(click.Command):
    """A command that rejects options written with a typographic dash, which web pages often substitute for a hyphen.

    Without this check, `–-nemesis partition` would silently become two arguments of the program.
    """

    def parse_args(self, context: click.Context, arguments: list[str]) -> list[str]:
        options = [parameter for parameter in self.get_params(context) if isinstance(parameter, click.Option)]
        with_value = {name for option in options if not option.is_flag for name in option.opts}
        words = iter(arguments)
        for word in words:
            if word == "--":
                break
            if word in with_value:
                next(words, None)
            elif problem := _dash_problem(word):
                raise BadInput(problem)
        return super().parse_args(context, arguments)


def _is_dash(character: str) -> bool:
    return unicodedata.category(character) == "Pd" or character == "\N{MINUS SIGN}"


def _dash_problem(word: str) -> str | None:
    """Return an error message if the word looks like an option but has another dash than the ASCII hyphen."""
    flag = word.partition("=")[0]
    dash = next((character for character in flag if _is_dash(character) and character != "-"), None)
    name = "".join("-" if _is_dash(character) else character for character in flag).lstrip("-")
    if dash is None or not _is_dash(flag[0]) or not name:
        return None
    corrected = f"-{name}" if len(name) == 1 else f"--{name}"
    return (
        f"`{flag}` is not an option, because it has the character {dash} ({unicodedata.name(dash).lower()}, "
        f"U+{ord(dash):04X}) in place of a hyphen, probably from a web page: type `{corrected}` instead"
    )


class _Number(click.FloatRange):
    """A number in a range. Unlike click's `FloatRange`, it rejects `nan`."""

    name = "number"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:
        number: float = super().convert(value, param, ctx)
        if math.isnan(number):
            self.fail("nan is not a number.", param, ctx)
        return int(number) if number.is_integer() else number


class _Name(click.types.StringParamType):
    """One of several known names. A misspelled name gets a suggestion."""

    def __init__(self, kind: str, known: Iterable[str]) -> None:
        self.name = kind
        self._known = tuple(known)

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> str:
        if value not in self._known:
            raise BadInput(f"{param.opts[-1] if param else ''}: {unknown_name(self.name, value, self._known)}")
        return str(value)


def _split_list(text: str) -> tuple[str, ...]:
    """Split a comma-separated list, and ignore white space around its items."""
    return tuple(filter(None, (item.strip() for item in text.split(","))))


def _parse_concurrency(context: click.Context, parameter: click.Parameter, text: str) -> ClientCount:
    match = re.fullmatch(r"([0-9]{1,9})(n?)", text)
    if match is None or not int(match[1]):
        raise BadInput(f"--concurrency {text}: give a number of clients such as 10, or a number per node such as 2n")
    return ClientCount(int(match[1]), is_per_node=bool(match[2]))


def _parse_availability(context: click.Context, parameter: click.Parameter, text: str | None) -> float | None:
    if text is None:
        return None
    try:
        share = 1.0 if text == "total" else float(text)
    except ValueError:
        share = math.nan
    if not 0 <= share <= 1:
        raise BadInput(f"--availability {text}: give `total`, or a fraction from 0 to 1 such as 0.99")
    return share


def _parse_faults(context: click.Context, parameter: click.Parameter, lists: Sequence[str]) -> tuple[str, ...]:
    known = _Name("fault", [*VARIANTS_BY_FAULT, "none"])
    faults = [known.convert(fault, parameter, context) for text in lists for fault in _split_list(text)]
    return tuple(fault for fault in dict.fromkeys(faults) if fault != "none")


def _apply(decorators: Sequence[Callable[[_Command], _Command]], command: _Command) -> _Command:
    for decorator in reversed(decorators):
        command = decorator(command)
    return command


TIME_LIMIT = _Number(0.1, 86_400)
quiet_seconds_option = click.option(
    "--quiet-seconds",
    type=_Number(0, 3_600),
    metavar="SECONDS",
    help="How long the nodes get to converge before the final reads of sets, counters and kafka. Default: 10.",
)
clock_option = click.option(
    "--clock",
    type=_Name("clock", ["auto", "virtual", "real"]),
    metavar="virtual|real",
    default="auto",
    help="The time that the program sees. In virtual time, waiting takes no time, and a violation is shrunk and replays "
    "exactly. Default: virtual time where it works and is faster.",
)


def settings_options(command: _Command) -> _Command:
    """Add the options that say what to test. `pop_settings` collects their values."""
    count = click.IntRange(1, 1_000_000)
    options = [
        click.option("-w", "--workload", type=_Name("workload", CLIENTS.paths), metavar="NAME", default="lin-kv",
                     show_default=True, help=f"The requests that clients send: {', '.join(CLIENTS.paths)}."),
        click.option("--node-count", type=click.IntRange(1, MAX_PROGRAM_REPLICAS), metavar="N",
                     help="The number of nodes, which are named n0, n1 and so on. Default: five nodes, n1 to n5."),
        click.option("--nodes", metavar="NAME,...", help="The names of the nodes, unless --node-count is given."),
        click.option("-n", "--node", metavar="NAME", multiple=True, help="The name of one node. Can be repeated."),
        click.option("--nodes-file", type=click.Path(path_type=Path), metavar="FILE",
                     help="A file with the name of one node on each line."),
        click.option("--time-limit", type=TIME_LIMIT, metavar="SECONDS", default=60, show_default=True,
                     help="How long clients send requests."),
        click.option("--rate", type=_Number(0, 1_000_000), metavar="N", default=5, show_default=True,
                     help="The requests per second of all clients together. With 0, clients send none."),
        click.option("--concurrency", metavar="N", default="1n", show_default=True, callback=_parse_concurrency,
                     help="The number of clients: in total, such as 10, or for each node, such as 2n."),
        click.option("--latency", type=_Number(0, 30_000), metavar="MS", default=0, show_default=True,
                     help="The mean delay of a message between nodes, in milliseconds."),
        click.option("--latency-dist", type=_Name("distribution", ["constant", "uniform", "exponential"]),
                     metavar="NAME", default="constant", show_default=True,
                     help="The distribution of that delay: constant, uniform (0 to twice the mean) or exponential."),
        click.option("--topology", type=_Name("topology", TOPOLOGIES), metavar="NAME", default="grid",
                     show_default=True, help=f"The neighbors suggested to broadcast nodes: {', '.join(TOPOLOGIES)}."),
        click.option("--nemesis", metavar="FAULT,...", multiple=True, callback=_parse_faults,
                     help=f"The faults to inject: {', '.join(VARIANTS_BY_FAULT)}. Default: none."),
        click.option("--nemesis-interval", type=_Number(0.05, 86_400), metavar="SECONDS", default=10, show_default=True,
                     help="How long each fault lasts, and about how long it then stays healed. A short run uses half of "
                     "its time limit."),
        click.option("--availability", metavar="SHARE", callback=_parse_availability,
                     help="The fraction of requests that must succeed, from 0 to 1, or `total`. Default: no limit."),
        click.option("--consistency-models", metavar="NAME,...", type=_split_list,
                     help="The isolation levels that transactions must satisfy. Default: strict-serializable."),
        click.option("--key-count", type=count, metavar="N", help="The number of keys that are in use at a time."),
        click.option("--max-txn-length", type=count, metavar="N",
                     help="The highest number of reads and writes in a transaction. Default: 4."),
        click.option("--max-writes-per-key", type=count, metavar="N",
                     help="The number of writes after which a key is replaced by a new key. Default: 16."),
        quiet_seconds_option,
        clock_option,
    ]  # fmt: skip
    return _apply(options, command)


def pop_settings(values: dict[str, Any]) -> MaelstromSettings:
    """Remove the values of `settings_options` from a command's parsed options, and return them."""
    count, listed, single, file = map(values.pop, ("node_count", "nodes", "node", "nodes_file"))
    if count is not None:
        values["nodes"] = tuple(f"n{number}" for number in range(count))
    else:
        values["nodes"] = (*_read_nodes_file(file), *_split_list(listed or ""), *single) or _DEFAULT_NODES
    if len(values["nodes"]) > MAX_PROGRAM_REPLICAS:
        raise BadInput(f"{len(values['nodes'])} nodes are too many: name at most {MAX_PROGRAM_REPLICAS}")
    return MaelstromSettings(**{field.name: values.pop(field.name) for field in fields(MaelstromSettings)})


def _read_nodes_file(path: Path | None) -> list[str]:
    if path is None:
        return []
    try:
        with path.open("rb") as file:
            content = file.read(_MAX_NODES_FILE_BYTES + 1)
    except OSError as error:
        raise BadInput(f"--nodes-file {path}: cannot be read ({error.strerror}): name an existing file") from error
    if len(content) > _MAX_NODES_FILE_BYTES or not content.split():
        raise BadInput(
            f"--nodes-file {path}: list 1 to {MAX_PROGRAM_REPLICAS} names of nodes in this file, one on each line"
        )
    return content.decode("utf-8", "replace").split()


def parse_settings(command_line: str) -> MaelstromSettings:
    """Parse a command line that has only options of `settings_options`, such as `-w echo --node-count 1`."""
    parser = click.command()(settings_options(lambda: None))
    with parser.make_context("test", command_line.split()) as context:
        return pop_settings(dict(context.params))


def execution_options(command: _Command) -> _Command:
    """Add the options that `test` and `challenge` share, which say how to run the tests and what to print."""
    options = [
        click.option("--shrink-seconds", type=_Number(0, 86_400), metavar="SECONDS", default=20, show_default=True,
                     help="How long to search for the smallest run with a violation. With 0, nothing is shrunk."),
        click.option("--log-stderr", is_flag=True, help="Print what the nodes write to standard error, as it happens."),
        click.option("--log-net-send", is_flag=True, help="Print each message when it is sent."),
        click.option("--log-net-recv", is_flag=True, help="Print each message when it is delivered."),
        results_option,
        verbose_option,
        json_option,
        click.option("--dry-run", is_flag=True, help="Print the campaign as YAML, without running it."),
    ]  # fmt: skip
    return _apply(options, command)


def ignored_options(command: _Command) -> _Command:
    """Add the options that are accepted only so that Maelstrom's command lines work. `pop_ignored` collects them."""
    options = [
        click.option(name, is_flag=is_flag, default=None, hidden=True, help=f"Has no effect: {reason}.")
        for name, (is_flag, reason) in _IGNORED_OPTIONS.items()
    ]
    return _apply(options, command)


def pop_ignored(values: dict[str, Any]) -> list[str]:
    """Remove the values of `ignored_options` from a command's parsed options. Return remarks about those in use."""
    names_by_reason: dict[str, list[str]] = {}
    for name, (_, reason) in _IGNORED_OPTIONS.items():
        if values.pop(name.removeprefix("--").replace("-", "_")) not in (None, False):
            names_by_reason.setdefault(reason, []).append(name)
    return [f"ignoring {', '.join(names)}: {reason}" for reason, names in names_by_reason.items()]


# Translates `--nemesis` and `--nemesis-interval` into the `faults` of a campaign.


class FaultVariant(NamedTuple):
    """The options of one way to inject a fault, and the number of nodes that it needs."""

    options: Mapping[str, str]
    min_nodes: int


_BETWEEN_ALL_NODES = (FaultVariant({}, 2),)
_TARGETS = (
    FaultVariant({"target": "one"}, 1),
    FaultVariant({"target": "minority"}, 3),
    FaultVariant({"target": "majority"}, 3),
    FaultVariant({"target": "all"}, 2),
)
VARIANTS_BY_FAULT: Mapping[str, Sequence[FaultVariant]] = {
    "partition": (
        FaultVariant({"shape": "isolate", "target": "one"}, 2),
        FaultVariant({"shape": "minority-third"}, 4),
        FaultVariant({"shape": "random-halves"}, 3),
        FaultVariant({"shape": "ring"}, 3),
    ),
    "kill": _TARGETS,
    "pause": _TARGETS,
    "message-loss": _BETWEEN_ALL_NODES,
    "duplicate": _BETWEEN_ALL_NODES,
    "reorder": _BETWEEN_ALL_NODES,
}
"""The faults that `--nemesis` accepts. Each injection chooses one of the fault's variants at random."""


def usable_variants(fault: str, nodes: int) -> list[FaultVariant]:
    """Return the variants of a fault for a cluster of this size. A single node has none for the faults of the network."""
    return [variant for variant in VARIANTS_BY_FAULT[fault] if nodes >= variant.min_nodes]


def campaign_faults(faults: Sequence[str], nodes: int, interval_seconds: float, time_limit: float) -> Any:
    """Return the value of the campaign's key `faults`.

    Each fault lasts for one interval, and is then healed for about one interval. The interval is at most half of the
    time limit, and the first injection of each fault comes within the first interval. Every run therefore has each of
    its faults at least once, whatever the seed.
    """
    usable = [fault for fault in faults if usable_variants(fault, nodes)]
    if not usable:
        return "none"
    interval = min(interval_seconds, time_limit / 2)
    streams = [
        {
            "mix": [{fault: dict(variant.options)} for variant in usable_variants(fault, nodes)],
            "first_seconds": round(interval / 2 * (1 + index / len(usable)), 3),
            "for_seconds": interval,
            "every_seconds": 2 * interval,
        }
        for index, fault in enumerate(usable)
    ]
    return {"+".join(usable): streams}
