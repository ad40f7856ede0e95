"""The tools in docs/tools/: the reference is current, docstrings become valid Markdown, and examples are really checked."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

import pytest
from inline_snapshot import snapshot
from pydantic import BaseModel, Field

from docs.tools import parts, python_api, reference
from docs.tools.examples import Step, activated_environment, execute, matches, steps_of
from docs.tools.markdown import first_sentence, from_docstring, options_list
from rashomon.common.fault_catalog import FAULTS
from rashomon.harness.report.markdown import markdown_table


@pytest.mark.lint
def test_the_reference_is_current() -> None:
    outdated = [path.name for path, text in reference.pages().items() if path.read_text("utf-8") != text]
    assert outdated == [], "run `make reference`"


@pytest.mark.lint
def test_the_reference_is_short() -> None:
    words = sum(len(page.read_text("utf-8").split()) for page in reference.REFERENCE.glob("*.md"))
    assert words <= 21_000, "leave details to `--help`, `rashomon list` and docstrings"


def test_options_are_listed_with_type_default_and_description() -> None:
    class Options(BaseModel):
        mode: Literal["sync", "async"] = Field(default="sync", description="when to reply")
        share: float | None = Field(default=None, gt=0, le=0.9, description="`null` means all")
        count: int = Field(default=3, ge=1, le=10**9, description="How many. At least one.")
        keys: list[str] = Field(description="the keys")

    assert options_list(Options).splitlines() == snapshot(
        [
            "- `mode` (`sync`, `async`; default `sync`): When to reply.",
            "- `share` (number; ≤ 0.9): `null` means all.",
            "- `count` (default `3`): How many.",
            "- `keys` (required; list): The keys.",
        ]
    )
    assert options_list(Options, only=["mode", "count"], full=["count"], undescribed=["mode"]) == snapshot(
        "- `count` (default `3`): How many. At least one.\n\nFurther keys: `mode: sync` (or `async`)."
    )
    with pytest.raises(ValueError, match="has no field cuont"):
        options_list(Options, full=["cuont"])


@pytest.mark.parametrize(
    ("text", "first"),
    [
        ("One\nline. Two.", "One line."),
        ("Waits 0.5 s; then stops. Two.", "Waits 0.5 s; then stops."),
        ("Runs `cd .. && ls` (e.g. once). Two.", "Runs `cd .. && ls` (e.g. once)."),
        ("a phrase\n\nTwo.", "A phrase."),
    ],
)
def test_the_first_sentence_ends_outside_code_and_parentheses(text: str, first: str) -> None:
    assert first_sentence(text) == first


@pytest.mark.slow
def test_a_shared_option_is_described_once_and_each_part_has_its_own_default() -> None:
    page = parts.shared_options(FAULTS) + parts.sections(FAULTS, describes_options=True)
    assert page.count("- `links`") == 1
    defaults_by_fault = {section.split("`")[0]: section for section in page.split("## `")}
    assert "`target: all`, `from`, `to`, `links: replicas`" in defaults_by_fault["latency"]
    assert "`target: one`, `from`, `to`, `links: replicas`" in defaults_by_fault["slow"]
    assert "`rolling: true`" in defaults_by_fault["upgrade"]


@pytest.mark.slow
def test_a_part_has_only_the_first_sentence_of_its_docstring_unless_it_is_listed_as_full() -> None:
    assert "fsync" in parts.sections(FAULTS, full=["kill"]).split("## `kill`")[1].split("Options:")[0]
    assert "fsync" not in parts.sections(FAULTS).split("## `kill`")[1].split("Options:")[0]


@pytest.mark.slow
def test_the_options_of_a_part_can_be_listed_with_only_their_defaults() -> None:
    section = parts.sections(FAULTS).split("## `kill`")[1].split("## `")[0]
    assert "Options: `target: one`, `power: false`" in section and "- `power`" not in section


class Base:
    """A base class."""

    def step(self, state: int, *, twice: bool = False) -> int:
        """Users implement this."""
        return state + twice

    def hook(self) -> None:
        """Only the harness calls this."""


@pytest.mark.slow
def test_only_the_listed_members_of_a_class_are_published() -> None:
    assert list(python_api.describe(Base, ["step"])) == snapshot(
        ["A base class.", "- `step(state, *, twice=False) -> int`: Users implement this."]
    )
    assert list(python_api.describe(Base, ["step"], is_detailed=False)) == snapshot(
        ["A base class.", "```text\nstep(state, *, twice=False) -> int\n```"]
    )
    with pytest.raises(ValueError, match="Base has no documented member stepp"):
        list(python_api.describe(Base, ["stepp"]))


def test_an_option_without_a_description_is_an_error() -> None:
    class Options(BaseModel):
        undocumented: int = 1

    with pytest.raises(ValueError, match=r"Options\.undocumented"):
        options_list(Options)


def test_a_bar_does_not_end_a_table_cell() -> None:
    assert markdown_table(["a"], [["`int | None`, n1 | n2"]]).splitlines()[-1].count("|") == 2


def test_a_docstring_becomes_markdown() -> None:
    docstring = """Summary of <name>::

        code

    A title
        Prose below the title,
        in two lines.

    Messages
        vote   term
        voted  granted

    A list:
    - first
    - second
    """
    assert from_docstring(docstring) == snapshot("""\
Summary of &lt;name>:

```text
code
```

**A title**

Prose below the title,
in two lines.

**Messages**

```text
vote   term
voted  granted
```

A list:

- first
- second\
""")


@pytest.mark.parametrize(
    ("expected", "output", "is_match"),
    [
        ("a b", "a\n  b\n", True),
        ("a", "a b", False),
        ("b", "a b", False),
        ("...\nb ... d\n...", "a b c d e", True),
        ("... d ... b ...", "a b c d e", False),
        ("a ... a", "a", False),
    ],
)
def test_expected_output_may_omit_text(expected: str, output: str, is_match: bool) -> None:
    assert matches(expected, output) == is_match


@pytest.mark.slow
def test_the_steps_of_a_page_share_a_shell_and_its_files(tmp_path: Path) -> None:
    page = (
        '```sh\nmkdir a\ncd a\n```\n\n```yaml title="b.yaml"\nit\'s: $HOME\n```\n\n```yaml\nnot: saved\n```\n\n'
        "```sh\ncat b.yaml\n```\n\n```text\nit's: $HOME\n```\n\n```console\n$ ls ..\na\n$ echo x; false\ny\n```\n"
    )
    results = execute(steps_of(page), tmp_path, activated_environment())
    assert [result.problem is None for result in results] == [True, True, True, True, False]


def test_a_failed_command_is_noticed_in_the_middle_of_a_block(tmp_path: Path) -> None:
    (result,) = execute([Step("no-such-command\ntrue")], tmp_path, activated_environment())
    assert result.exit_code == 127 and result.problem is not None
