"""The key `start` of a description: shell commands that run in order, each of which is a replica or a step of the set-up."""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from itertools import accumulate, groupby, product
from typing import Annotated, Any, Literal

from pydantic import AfterValidator, Field, model_validator

from rashomon.common.yaml_document import validation_error
from rashomon.harness.spec.run import MAX_REPLICAS
from rashomon.harness.systems.description_part import DescriptionPart

_SHELL_SETTINGS = (
    "cd",
    "pushd",
    "popd",
    "export",
    "unset",
    "source",
    ".",
    "set",
    "alias",
    "ulimit",
    "umask",
    "shopt",
    "declare",
    "readonly",
)
"""The commands that are built into a shell in order to change that shell."""
_ASSIGNMENT = re.compile(r"[A-Za-z_]\w*\+?=")
_ARRAY = re.compile(r"(?<==)\([^()]*\)")
_FUNCTION = re.compile(r"\s*(?:function +[\w:.-]+(?: *\(\))?|[\w:.-]+ *\(\))\s*\{.*[\s;&]\}\s*(?:#[^\n]*)?", re.DOTALL)
_SUBSTITUTION = re.compile(r"\$\(\([^()]*\)\)|\$\([^()]*\)|`[^`]*`")
_OR_EXIT = re.compile(r"\|\| *exit\b *\d*")
_WORD = re.compile(r"\b(?![a-f]+\b)[^\W\d]+\b")
_PAUSE = re.compile(r"\s*sleep +(\d*\.?\d+)s?\s*(#.*)?")
RESTART_ADVICE = "say what an operator does, with `after_each_start` or with the key `restart` of a replica's line"


class StartLine(DescriptionPart):
    """One entry of `start`. An entry with `ports` is a replica. An entry without any ports is a step of the set-up, and may be
    written as a plain string.
    """

    run: str = Field(pattern=r"\S", description="The command, which `bash` runs in the directory of the description.")
    ports: list[Annotated[int, Field(ge=1, le=65535)]] = Field(
        default=[],
        description="The TCP and UDP ports of `localhost` on which the replica listens. No other replica can use "
        "them. The next line starts when all are open, or half of `ready_seconds` after the first port has opened.",
    )
    late_ports: list[int] = Field(
        default=[],
        description="Those of `ports` that may open only after later lines, for example once the cluster has formed.",
    )
    restart: str = Field(
        default="",
        description="For a replica, the command of every start but the first, for example without an option that "
        "founds the cluster.",
    )
    shared_ports: list[Annotated[int, Field(ge=1, le=65535)]] = Field(
        default=[],
        description="The ports of a service that all replicas share and that no fault affects, such as Erlang's `epmd`.",
    )
    files_of: str = Field(
        default="",
        description="For a setup command, an earlier replica such as `n1`, as part of which it runs, for example "
        "to restart its server. Later replicas do not see the changes of such a command.",
    )
    starts: str = Field(
        default="",
        description="A replica such as `n1`, whose server an earlier command has stopped, and this line starts again.",
    )
    background: bool = Field(
        default=False,
        description="Whether the line ends while its server keeps running, as `pg_ctl start` does. The next line then "
        "waits for that end. This is always so for a line that ends with `&`.",
    )

    @model_validator(mode="before")
    @classmethod
    def _accept_string(cls, entry: Any) -> Any:
        return {"run": entry} if isinstance(entry, str) else entry

    @property
    def pause_seconds(self) -> float:
        """How long the line waits if it is only a `sleep`, or else 0."""
        return float(match[1]) if (match := _PAUSE.fullmatch(self.run)) else 0.0

    @property
    def awaited_ports(self) -> set[int]:
        """The ports for which the next line waits."""
        return set(self.ports) - set(self.late_ports)

    @property
    def is_background(self) -> bool:
        return self.background or self.run.rstrip().endswith("&")

    @property
    def owner(self) -> str:
        """The earlier replica as part of which the line runs, or an empty string."""
        return self.files_of or self.starts

    @property
    def is_step(self) -> bool:
        """Whether the line is a command that runs to its end."""
        return not (self.ports or self.shared_ports or self.starts)

    @property
    def is_shell_setting(self) -> bool:
        """Whether the line seems to change only the shell, as `cd bin` and `export A=1` do. It runs like any other line."""
        if _FUNCTION.fullmatch(self.run):
            return True
        text = _OR_EXIT.sub("", self.run)
        while _SUBSTITUTION.search(text):  # they may be nested
            text = _SUBSTITUTION.sub("", text)
        text = _ARRAY.sub("", text)
        lexer = shlex.shlex(text.replace("\n", "\n;"), posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        try:
            words = list(lexer)
        except ValueError:  # bash has more kinds of quotes
            return False
        groups = groupby(words, key=lambda word: word in (";", "&&", "&", "||", "|"))
        commands = [list(command) for is_separator, command in groups if not is_separator]
        return all(command[0] in _SHELL_SETTINGS or all(map(_ASSIGNMENT.match, command)) for command in commands)


class FailedRestart(DescriptionPart):
    """A restart after which an idle cluster did not serve again when `rashomon init` tried it."""

    after: list[Literal["restart", "kill"]] = Field(min_length=1, description="The faults after which it occurs.")
    target: Literal["one", "all"] = Field(
        description="Whether it occurs with any replica, or only after all were down."
    )
    exits: bool = Field(default=False, description="Whether a replica exits. Otherwise it runs, but does not serve.")
    error: str = Field(min_length=1, description="The error in the replica's log if it exits, or else in its response.")

    def follows(self, fault: str, stops_all: bool) -> bool:
        """Return whether the failure is expected after a `restart` or a `kill`."""
        return fault in self.after and (stops_all or self.target == "one")

    def is_in(self, log: str) -> bool:
        """Return whether a log has the error, apart from numbers, times and IDs."""
        words = constant_words(self.error)
        return f" {words} " in f" {constant_words(log)} " if words else self.error in log

    @property
    def sentence(self) -> str:
        subject = "a replica does" if self.target == "one" else "the replicas do"
        occasion = "a restart" if self.target == "one" else "all were down"
        finding = f"`init` has found that {subject} not return after {occasion} ({self.error})"
        return f"{finding}: {RESTART_ADVICE}, and remove `failed_restart`"


def constant_words(log: str) -> str:
    """Return the words of a log, without numbers, times and IDs."""
    return " ".join(_WORD.findall(log))


def _check_lines(lines: list[StartLine]) -> list[StartLine]:
    replicas = len(replica_lines(lines))
    if not 1 <= replicas <= MAX_REPLICAS:
        raise validation_error(
            f"`start` has {replicas} lines with `ports`, but needs 1 to {MAX_REPLICAS}: write each replica as "
            "`{run: ./server --port 8001, ports: [8001]}`, or let `rashomon init Procfile` find the ports"
        )
    taken: set[int] = set()
    for number, line in enumerate(lines):
        if shared := sorted(taken.intersection(line.ports + line.shared_ports)):
            sentence = (
                f"two lines have the port {shared[0]}: give each replica its own ports, since they share `localhost`"
            )
            raise validation_error(sentence, number, "ports")
        taken.update(line.ports, line.shared_ports)
        if line.shared_ports and line.ports:
            sentence = "only a service that is no replica can have `shared_ports`: start it on a separate line"
            raise validation_error(sentence, number, "shared_ports")
        if line.late_ports and not set(line.late_ports) < set(line.ports):
            raise validation_error("list only some of the line's `ports` here", number, "late_ports")
        if line.restart and not line.ports:
            raise validation_error(
                "only a replica is restarted: move this key to a line with `ports`", number, "restart"
            )
        if line.files_of and not line.is_step:
            raise validation_error(
                "only a setup command can use the files of a replica: remove this key", number, "files_of"
            )
        if line.starts and (line.ports or line.shared_ports):
            raise validation_error("the replica's first line has its ports: remove them here", number, "starts")
        if line.background and not (line.ports or line.starts):
            raise validation_error("only a server runs in the background: remove this key", number, "background")
        if line.owner and line.owner not in replica_lines(lines[:number]):
            sentence = f"no earlier line starts {line.owner}: name a running replica, such as n1"
            raise validation_error(sentence, number, "files_of" if line.files_of else "starts")
    return lines


StartLines = Annotated[list[StartLine], AfterValidator(_check_lines)]


def replica_lines(lines: Sequence[StartLine]) -> dict[str, int]:
    """Return the index of each replica's line, by the name of the replica."""
    indexes = [index for index, line in enumerate(lines) if line.ports]
    return {f"n{number}": index for number, index in enumerate(indexes, 1)}


def latest_start_of(lines: Sequence[StartLine], replica: str) -> int:
    """Return the index of the last line that starts a replica's server."""
    again = [index for index, line in enumerate(lines) if line.starts == replica]
    return again[-1] if again else replica_lines(lines)[replica]


def start_groups(lines: Sequence[StartLine], start_together: bool) -> list[int]:
    """Return a growing number for each line. A line waits for the servers of the lines with a smaller number.

    Even a shell setting separates two groups, because `ID=$(./cli id)` needs the earlier replicas.
    """
    return list(accumulate(0 if start_together and line.ports else 1 for line in lines))


def ports_by_replica(lines: Sequence[StartLine]) -> dict[str, list[int]]:
    return {replica: lines[index].ports for replica, index in replica_lines(lines).items()}


def counterpart(port: int, owner_ports: Sequence[int], other_ports: Sequence[int]) -> int | None:
    """Return the port of another replica that probably has the same purpose as `port` has for its owner, or None."""
    if len(other_ports) == len(owner_ports):
        return sorted(other_ports)[sorted(owner_ports).index(port)]
    nearest = min(other_ports, key=lambda other: abs(other - port))
    return nearest if min(owner_ports, key=lambda own: abs(own - nearest)) == port else None


def likely_ports_of_replicas(lines: Sequence[StartLine], stated: Sequence[int]) -> list[list[int]]:
    """Return the ports of each replica, beginning with the counterpart of the first `stated` port that some replica has."""
    all_ports = [sorted(ports) for ports in ports_by_replica(lines).values()]
    for port, owner_ports in product(stated, all_ports):
        if port in owner_ports:
            return [sorted(ports, key=lambda own: own != counterpart(port, owner_ports, ports)) for ports in all_ports]
    return all_ports
