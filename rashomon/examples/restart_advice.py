"""Guesses what an operator does to restart a replica, from the start lines. `restart_trial.py` tries each guess."""

from __future__ import annotations

import re
import shlex
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from rashomon.harness.clusters.disks.files import name_in_project
from rashomon.harness.systems.description import Description
from rashomon.harness.systems.start_lines.commands import commands_of
from rashomon.harness.systems.start_lines.lines import FailedRestart, StartLine, latest_start_of, replica_lines

_OPTION = re.compile(r"(?<=\s)--?[A-Za-z][\w.-]*")
_FOUNDING_WORD = re.compile("init|bootstrap|new|create|format|first")
_NUMBER = re.compile(r"(?<!\d)\d+(?!\d)")
_GALERA_OPTION = re.compile(r"\s+--wsrep[-_]new[-_]cluster\b")
_GALERA_SERVER = re.compile(r"(?P<program>.*(?:mariadbd|mysqld))\s+(?P<arguments>-[^;&|<>#\n]*)", re.DOTALL)
_GALERA_RECOVERY = (
    "--wsrep-recover --disable-log-error 2>&1 | sed -n 's/.*Recovered position: */--wsrep-start-position=/p'"
)
"""The script `galera_recovery` does the same, but silently skips the recovery if it gets an option such as `--datadir`."""
_STEM_LENGTH = 4


@dataclass(frozen=True)
class RestartFix:
    step: str = ""
    """The command for `after_each_start`."""
    command_by_replica: Mapping[str, str] = field(default_factory=dict)
    """The commands for `restart`."""

    @property
    def lines(self) -> list[str]:
        """What to add to a file of start lines."""
        restarts = [f"restart {replica}: {command}" for replica, command in self.command_by_replica.items()]
        return [*restarts, *([f"after each start: {self.step}"] if self.step else [])]

    def applied_to(self, description: Description) -> Description:
        lines = list(description.start)
        for replica, index in replica_lines(lines).items():
            restart = self.command_by_replica.get(replica, lines[index].restart)
            lines[index] = lines[index].model_copy(update={"restart": restart})
        return description.model_copy(
            update={"start": lines, "after_each_start": self.step or description.after_each_start}
        )


def possible_fixes(
    description: Description, failure: FailedRestart, directories: Mapping[str, Path]
) -> Iterator[RestartFix]:
    """Yield the most likely fix first. `directories` has the files that each replica has written."""
    lines = description.start
    line_by_replica = {
        replica: lines[latest_start_of(lines, replica)].run.rstrip(" &") for replica in replica_lines(lines)
    }
    if not (failure.exits or description.after_each_start):
        yield from (RestartFix(step=step) for step in _repeated_steps(lines, failure.error))
    if any(line.restart for line in lines):
        return
    for commands in (_for_galera(line_by_replica, directories), _without_preparation(line_by_replica)):
        if commands:
            yield RestartFix(command_by_replica=commands)
    yield from (RestartFix(command_by_replica={"n1": line}) for line in _without_founding_option(line_by_replica))


def _repeated_steps(lines: Sequence[StartLine], error: str) -> list[str]:
    """Return the steps after the first replica, each for the replica that has started.

    A step comes first if it has a word of the error, as `unseal` for `sealed`, and then if it is repeated for several replicas.
    """
    replicas = [line for line in lines if line.ports]
    later = lines[lines.index(replicas[0]) :]
    actions = [
        line for line in later if line.is_step and not (line.pause_seconds or line.is_shell_setting or line.files_of)
    ]
    steps = Counter(_for_any_replica(line.run, replicas) for line in actions)
    stems = {word[:_STEM_LENGTH] for word in re.findall(rf"[a-z]{{{_STEM_LENGTH},}}", error.lower())}
    # The name of the program, for example, tells no step from another.
    stems = {stem for stem in stems if not all(stem in step.lower() for step in steps)}

    def rank(step: str) -> tuple[bool, bool, int, int]:
        is_addressed = "$PORT" in step or len(replicas) == 1
        return is_addressed, steps[step] > 1, sum(stem in step.lower() for stem in stems), steps[step]

    return sorted((step for step in steps if "\n" not in step), key=rank, reverse=True)


def _for_any_replica(step: str, replicas: Sequence[StartLine]) -> str:
    """Replace the ports of the first replica that a step names with variables."""
    owners = (line.ports for number in _NUMBER.findall(step) for line in replicas if int(number) in line.ports)
    ports = next(owners, [])

    def variable(match: re.Match[str]) -> str:
        if int(match[0]) not in ports:
            return match[0]
        rank = ports.index(int(match[0]))
        name = f"PORT{rank + 1 if rank else ''}"
        text = f"${{{name}}}" if re.match(r"\w", step[match.end() :]) else f"${name}"
        return f"'{text}'" if step.count("'", 0, match.start()) % 2 else text

    return _NUMBER.sub(variable, step)


def _without_preparation(line_by_replica: Mapping[str, str]) -> dict[str, str]:
    """Return only the server's command of each line such as `./kv init data && ./kv serve data`."""
    result = {}
    for replica, line in line_by_replica.items():
        *earlier, last = (command.text.strip() for command in commands_of(line))
        settings = [command for command in earlier if command and StartLine(run=command).is_shell_setting]
        if len(settings) < len(earlier):
            result[replica] = " && ".join([*settings, last])
    return result


def _without_founding_option(line_by_replica: Mapping[str, str]) -> Iterator[str]:
    """Yield the first line without an option that no other line has, such as `--bootstrap`."""
    first, *others = line_by_replica.values()
    shared = {option for line in others for option in _OPTION.findall(line)}
    own = [option for option in _OPTION.findall(first) if option not in shared]
    likely = [option for option in own if _FOUNDING_WORD.search(option)]
    for option in dict.fromkeys([*likely, *(own if others else ())]):
        yield re.sub(rf"\s+{re.escape(option)}(=\S*)?(?!\S)", "", first)


def _for_galera(line_by_replica: Mapping[str, str], directories: Mapping[str, Path]) -> dict[str, str]:
    """Return the procedure of Galera's manual: recover the position, and bootstrap only the replica that has left last."""
    if not any(map(_GALERA_OPTION.search, line_by_replica.values())):
        return {}
    result = {}
    for replica, line in line_by_replica.items():
        server = _GALERA_SERVER.fullmatch(_GALERA_OPTION.sub("", line))
        state = _galera_state(line, directories[replica])
        if not (server and state):
            return {}
        bootstrap = f"$(grep -qs 'safe_to_bootstrap: 1' {state} && echo --wsrep-new-cluster)"
        start = f'{server["program"]} "$@"'
        result[replica] = f"set -- {server['arguments'].strip()}; {start} $({start} {_GALERA_RECOVERY}) {bootstrap}"
    return result


def _galera_state(line: str, directory: Path) -> str:
    """Return the path of a replica's `grastate.dat` as a word of the shell, or an empty string."""
    if option := re.search(r"--datadir[= ](\S+)", line):
        return f"{option[1]}/grastate.dat"
    paths = (Path("/", path.relative_to(directory)) for path in directory.rglob("grastate.dat"))
    return next((shlex.quote(name_in_project(path, Path.cwd().resolve())) for path in paths), "")
