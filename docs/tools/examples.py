"""Runs the commands on a page of the manual in one shell, in order, as a reader who pastes them would.

    python -m docs.tools.examples docs/tutorial/install.md    print each command with its real output

The language of a fenced block says what it is:

    sh                      commands, which must succeed
    text, after an sh block the expected output of these commands
    console                 commands after a `$ ` prompt, each followed by its expected output
    yaml title="a.yaml"     a file that the reader saves; any language can have a title
    shell                   commands that are not run, for example because they need Docker

In expected output, `...` stands for any text, and differences in whitespace are ignored. A command with expected output
may exit with any code, because the manual also shows violations and errors.
"""

from __future__ import annotations

import os
import re
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

CODE_BLOCK = re.compile(
    r'^```(?P<language>\w*)(?: title="(?P<title>[^"]+)")?\n(?P<text>.*?)^```$', re.DOTALL | re.MULTILINE
)
_END_MARKER = "@@ exit code"
_MAX_SECONDS = 900


@dataclass(frozen=True)
class Step:
    """Shell commands from a page, with the output that the page shows for them, if any."""

    commands: str
    expected: str | None = None


@dataclass(frozen=True)
class Executed:
    """The result of a step."""

    step: Step
    output: str
    exit_code: int

    @property
    def problem(self) -> str | None:
        """Describe how the result differs from the page. None if it does not."""
        if self.step.expected is None:
            return f"{self.step.commands}\nexited with {self.exit_code}:\n{self.output}" if self.exit_code else None
        if matches(self.step.expected, self.output):
            return None
        return f"{self.step.commands}\nThe page shows:\n{self.step.expected}\nThe output is:\n{self.output}"


def matches(expected: str, output: str) -> bool:
    """Whether the output is the expected text, apart from whitespace and the omissions that `...` marks."""
    first, *others = ("".join(piece.split()) for piece in expected.split("..."))
    rest = "".join(output.split())
    if not others or not rest.startswith(first):
        return rest == first
    rest = rest.removeprefix(first)
    for piece in others[:-1]:
        if piece not in rest:
            return False
        rest = rest[rest.index(piece) + len(piece) :]
    return rest.endswith(others[-1])


def steps_of(page: str) -> list[Step]:
    """Return the steps on a page. Saving a file is a step too."""
    steps: list[Step] = []
    previous_language = ""
    for block in CODE_BLOCK.finditer(page):
        language, text = block["language"], block["text"]
        if block["title"]:
            path = shlex.quote(block["title"])
            steps.append(Step(f'mkdir -p "$(dirname {path})"\nprintf %s {shlex.quote(text)} > {path}'))
        elif language == "sh":
            steps.append(Step(text))
        elif language == "text" and previous_language == "sh":
            steps[-1] = replace(steps[-1], expected=text)
        elif language == "console":
            steps += _console_steps(text)
        previous_language = "" if block["title"] else language
    return steps


def _console_steps(text: str) -> Iterator[Step]:
    for command, output in re.findall(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", text, re.MULTILINE):
        yield Step(command, output or None)


def execute(steps: Iterable[Step], directory: Path, environment: Mapping[str, str]) -> list[Executed]:
    """Run the steps in one shell, so that `cd` and `source` last. A step's exit code is that of its last failed command."""
    steps = list(steps)
    script = "trap 'failed=$?' ERR\n" + "".join(
        f'failed=0\n{step.commands}\nprintf "\\n{_END_MARKER} %s\\n" $failed\n' for step in steps
    )
    completed = subprocess.run(
        ["bash", "-c", script],
        cwd=directory,
        env={**environment, "COLUMNS": "100"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=_MAX_SECONDS,
        check=False,
    )
    results = re.findall(rf"(.*?)\n{_END_MARKER} (\d+)\n", completed.stdout, re.DOTALL)
    if len(results) != len(steps):
        raise ValueError(f"the shell exited after {len(results)} of {len(steps)} steps:\n{completed.stdout}")
    return [Executed(step, output, int(code)) for step, (output, code) in zip(steps, results, strict=True)]


def activated_environment() -> dict[str, str]:
    """Return the environment variables of a shell in which the current virtual environment is activated."""
    return {**os.environ, "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"}


def main(pages: list[str]) -> int:
    steps = [step for page in pages for step in steps_of(Path(page).read_text("utf-8"))]
    with tempfile.TemporaryDirectory() as directory:
        results = execute(steps, Path(directory), activated_environment())
    for result in results:
        if result.output or result.problem:
            print(f"{'DIFFERS' if result.problem else 'ok'}: {result.step.commands.strip()}\n{result.output}")
    return int(any(result.problem for result in results))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
