"""Explains a failed build from Compose's output.

Compose only passes on the output of a builder. The classic builder prints its steps to the standard output, and its
error to the standard error. BuildKit numbers the lines of each step, and uses either stream, depending on the version.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from rashomon.faults.cluster import ClusterError
from rashomon.harness.systems.death import ANSI_COLOR, last_output_of

_QUOTED_LINES = 5
_MAX_STEP_CHARACTERS = 100
_MAX_OUTPUT_CHARACTERS = 800

_FAILED = re.compile(r"^(?:ERROR: )?Service '\S+' failed to build|\bfailed to solve\b", re.MULTILINE)
_BUILDING = re.compile(r"^ *(?:Image|Service) (\S+) +Building *$", re.MULTILINE)
_BUILT = re.compile(r"(\S+) +Built *$", re.MULTILINE)
_SERVICE = re.compile(r"^(?:ERROR: )?(?:Service '(\S+)' failed to build|target (\S+): failed to solve)", re.MULTILINE)
_WITHOUT_CAUSE = re.compile(r"failed to build ?: Build failed$|^View build details: |^(?:Image|Service) \S+ +\w+$")
_CAUSE_PREFIX = re.compile(
    r"^(?:(?:ERROR|Error response from daemon|target \S+|(?:Service '\S+' )?failed to build ?|failed to solve[^:]*"
    r"|failed to create LLB definition|rpc error): |code = \w+ desc = )+"
)
_EXIT_CODE = re.compile(r"(?:returned a non-zero code|exit code): (\d+)$")
_SYNTAX_ERROR = re.compile(r"parse error", re.IGNORECASE)
_CLASSIC_STEP = re.compile(r"^Step \d+/\d+ : (.*)$", re.MULTILINE)
_CLASSIC_PROGRESS = re.compile(r"^ ---> .*|Removing intermediate container \w+$", re.MULTILINE)
_CLASSIC_BOUNDARY = re.compile(r"^(?:Sending build context to|Successfully built) .*", re.MULTILINE)
_BUILDKIT_ERROR = re.compile(r"^#(\d+) ERROR: ", re.MULTILINE)


class BuildStep(NamedTuple):
    instruction: str
    output: str


class BuildError(ClusterError):
    """Compose could not build an image. `output` and `error_output` are the two streams of the command."""

    def __init__(self, output: str, error_output: str) -> None:
        output = ANSI_COLOR.sub("", output)
        error_output = ANSI_COLOR.sub("", error_output)
        named = _SERVICE.search(error_output)
        self.service = (named[1] or named[2]) if named else ""
        """The service in the file that Compose was given, or an empty string if the output does not name it."""
        self._cause = _cause_in(error_output)
        self._step = _failed_buildkit_step(f"{output}\n{error_output}") or _last_classic_step(output)
        super().__init__(self._describe())

    def advice(self, build: str | Mapping[str, Any]) -> str:
        """Return what to do about the failure. `build` is the value of that key in the service."""
        settings = {"context": build} if isinstance(build, str) else build
        context = str(settings.get("context", "."))
        dockerfile = str(Path(context, settings.get("dockerfile", "Dockerfile")))
        if "dockerfile_inline" in settings:
            dockerfile = "`dockerfile_inline`"
        elif "://" in context:
            dockerfile = f"the Dockerfile of {context}"
        keyword = self._step.instruction.partition(" ")[0].upper() if self._step else ""
        if keyword == "FROM":
            return f"Check the image's name in {dockerfile}, the connection to its registry, and `docker login`"
        if keyword in ("COPY", "ADD"):
            return f"Check the step in {dockerfile}: its files must be in {context}, and not in .dockerignore"
        if keyword or _SYNTAX_ERROR.search(self._cause):
            return f"Fix {dockerfile}"
        return "Check that `docker compose build` works in your project"

    def _describe(self) -> str:
        if self._step is None:
            return self._cause
        instruction = " ".join(self._step.instruction.split())
        if len(instruction) > _MAX_STEP_CHARACTERS:
            instruction = f"{instruction[:_MAX_STEP_CHARACTERS]}..."
        if instruction.upper().startswith("FROM "):
            return f"the base image in `{instruction}` cannot be pulled ({self._cause})"
        exit_code = _EXIT_CODE.search(self._cause)
        if exit_code is None:
            return f"`{instruction}` failed ({self._cause})"
        output = last_output_of(self._step.output, _QUOTED_LINES)
        if len(output) > _MAX_OUTPUT_CHARACTERS:
            output = f"...{output[-_MAX_OUTPUT_CHARACTERS:]}"
        return f"`{instruction}` exited with code {exit_code[1]} ({f'output: {output}' if output else 'no output'})"


def is_failed_build(error_output: str) -> bool:
    """Return whether a command that builds only missing images, such as `up`, failed during a build."""
    unfinished = set(_BUILDING.findall(error_output)) - set(_BUILT.findall(error_output))
    return bool(unfinished or _FAILED.search(error_output))


def _cause_in(error_output: str) -> str:
    """Return the builder's error, without the prefixes that the programs between the builder and Compose have added."""
    lines = filter(None, map(str.strip, error_output.splitlines()))
    causes = [line for line in lines if not _WITHOUT_CAUSE.search(line)]
    summaries = [line for line in causes if "failed to solve" in line]  # an excerpt of the Dockerfile may follow
    return _CAUSE_PREFIX.sub("", (summaries or causes)[-1]) if causes else "no error message was printed"


def _failed_buildkit_step(output: str) -> BuildStep | None:
    error = _BUILDKIT_ERROR.search(output)
    if error is None:
        return None
    title = re.search(rf"^#{error[1]} \[[^]]*\] (.*)$", output, re.MULTILINE)
    if title is None:
        return None
    lines = re.findall(rf"^#{error[1]} \d+\.\d+ (.*)$", output, re.MULTILINE)
    return BuildStep(re.sub(r"^load metadata for ", "FROM ", title[1]), "\n".join(lines))


def _last_classic_step(output: str) -> BuildStep | None:
    """Return the last step of the last build, unless that build has succeeded or has not begun."""
    last_build = _CLASSIC_BOUNDARY.split(output)[-1]
    steps = list(_CLASSIC_STEP.finditer(last_build))
    if not steps:
        return None
    return BuildStep(steps[-1][1], _CLASSIC_PROGRESS.sub("", last_build[steps[-1].end() :]))
