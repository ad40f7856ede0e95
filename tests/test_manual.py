"""The manual is true: its links, commands and options exist, and its examples print what it shows."""

from __future__ import annotations

import re
import shlex
import tomllib
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from click import Command
from click.testing import CliRunner
from inline_snapshot import snapshot

from docs.tools.examples import Step, activated_environment, execute, steps_of
from rashomon.cli.main import COMMANDS, main
from rashomon.common.fault_catalog import FAULTS
from tests.support import ROOT
from tests.support.manual import DOCS, example
from tests.support.snapshots import wording

MANUAL = sorted(page for page in DOCS.rglob("*.md") if not page.is_relative_to(DOCS / "tools"))
TEST_PAGES = [ROOT / "tests/README.md", ROOT / "tests/compatibility/README.md"]
MAINTAINER_PAGES = [ROOT / "ARCHITECTURE.md", ROOT / "CONTRIBUTING.md", ROOT / "RELEASING.md", *TEST_PAGES]
PAGES = [*sorted(ROOT.glob("*.md")), *TEST_PAGES, *MANUAL]
PACKAGE = ROOT / "rashomon"
SOURCES = sorted(PACKAGE.rglob("*.py"))
RECIPE_HEADING = "For maintainers: adding"


def each_page(pages: list[Path] = PAGES) -> pytest.MarkDecorator:
    return pytest.mark.parametrize("page", pages, ids=lambda page: str(page.relative_to(ROOT)))


def anchors(page: Path) -> set[str]:
    """The anchors of the headings, as GitHub makes them."""
    headings = re.findall(r"^#+ (.*)$", page.read_text("utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.slow
@each_page()
def test_links_lead_somewhere(page: Path) -> None:
    for link in re.findall(r"\]\(([^)\s]+)\)", page.read_text("utf-8")):
        if link.startswith("http"):
            continue
        path, _, anchor = link.partition("#")
        target = page.parent / path if path else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def test_the_table_of_contents_has_every_page() -> None:
    listed = {
        index.parent / link
        for index in DOCS.rglob("README.md")
        for link in re.findall(r"\]\(([^)#]+)", index.read_text("utf-8"))
    }
    assert set(MANUAL) - listed == {DOCS / "README.md"}


@pytest.mark.lint
def test_the_manual_is_short() -> None:
    words = sum(len(page.read_text("utf-8").split()) for page in MANUAL)
    assert words <= 60_000, "leave out rare cases, or move them into a message or a docstring"


@pytest.mark.lint
def test_the_readme_is_short() -> None:
    lines = (ROOT / "README.md").read_text("utf-8").splitlines()
    assert len(lines) <= 110, "move details into the manual"
    assert [line for line in lines if len(line) > 130] == []


@pytest.mark.lint
def test_a_page_shows_each_image() -> None:
    text = "".join(page.read_text("utf-8") for page in PAGES)
    assert [image.name for image in (DOCS / "images").iterdir() if f"images/{image.name})" not in text] == []


@pytest.mark.long
def test_pages_exist_that_programs_name() -> None:
    for source in SOURCES:
        for name, anchor in re.findall(r"\b(docs/[\w/-]+\.md)(?:#([\w-]+))?", source.read_text("utf-8")):
            assert (ROOT / name).exists(), f"{source}: {name}"
            assert not anchor or anchor in anchors(ROOT / name), f"{source}: {name}#{anchor}"


# ---- commands and options


def options_of(command: str) -> set[str]:
    module, _, attribute = COMMANDS[command][0].partition(":")
    found: Command = getattr(import_module(f"rashomon.cli.{module}"), attribute)
    parameters = [parameter for each in (found, *getattr(found, "commands", {}).values()) for parameter in each.params]
    options = {
        "--help",
        *(option for parameter in parameters for option in (*parameter.opts, *parameter.secondary_opts)),
    }
    if command == "fault":
        options |= {f"--{key}".replace("_", "-") for name in FAULTS.paths for key in FAULTS[name].Options.model_fields}
    return options


def named_options(text: str) -> Iterator[tuple[str, str]]:
    """Each option with its command: those of a line `rashomon COMMAND ...`, and of the tables below it."""
    command = ""
    for line in text.splitlines():
        if line.startswith("## "):
            command = ""
        for command, arguments in re.findall(r"(?<![\w/.-])rashomon ([a-z][\w-]*)(.*?)(?=`|  |$)", line):
            yield from ((command, option) for option in re.findall(r"(?<!\S)--[\w-]+", arguments))
        if command and line.startswith("| `--"):
            yield from ((command, option) for option in re.findall(r"`(--[\w-]+)", line.split(" | ")[0]))


def test_options_are_found_in_lines_and_tables() -> None:
    text = (
        "`rashomon run a.yaml --only x` or `--y`:\n$ rashomon check a.csv --explain  # no --z\n| `--json`, `--x` | y |"
    )
    assert list(named_options(text)) == [
        ("run", "--only"),
        ("check", "--explain"),
        ("check", "--json"),
        ("check", "--x"),
    ]


@pytest.mark.slow
@each_page([page for page in PAGES if page.name != "commands.md"])  # that page is generated from the commands
def test_commands_and_their_options_exist(page: Path) -> None:
    text = page.read_text("utf-8")
    for command in re.findall(r"^(?:\$ )?(?:python -m )?rashomon ([\w-]+)", text, re.MULTILINE):
        assert command in COMMANDS
    for command, option in named_options(text):
        assert command in COMMANDS and option in options_of(command), f"rashomon {command} {option}"


@pytest.mark.slow
def test_nothing_suggests_a_package_of_this_name() -> None:
    """On an index it would be somebody else's."""
    suggestion = re.compile(r"pip install (-\S+ )*['\"]?rashomon(?! @ )")
    assert [file for file in [*PAGES, *SOURCES] if suggestion.search(file.read_text("utf-8"))] == []


# ---- the documents for maintainers


def text_at_top(file: Path) -> str:
    """The docstring of a module, or the comments at the top of a YAML file."""
    text = file.read_text("utf-8")
    return "".join(re.findall(r'\A"""(.*?)"""' if file.suffix == ".py" else r"\A(?:#.*?\n|\n)+", text, re.DOTALL))


def missing_paths(text: str, *bases: Path) -> list[str]:
    """The paths that exist neither in the repository, nor in `rashomon/`, nor in one of `bases`."""
    paths = re.findall(r"`(\w+/[\w/.-]*)`", text) + re.findall(r"(?<= )tests/[\w/.]*\w", text)
    return [path for path in paths if not any((base / path).exists() for base in (ROOT, PACKAGE, *bases))]


@pytest.mark.lint
@pytest.mark.parametrize(("name", "limit"), [("ARCHITECTURE.md", 2000), ("CONTRIBUTING.md", 1500)])
def test_the_first_documents_of_a_maintainer_are_short(name: str, limit: int) -> None:
    words = len((ROOT / name).read_text("utf-8").split())
    assert words <= limit, "move details next to the code that they concern"


@pytest.mark.lint
@each_page(MAINTAINER_PAGES)
def test_the_files_exist_that_a_page_for_maintainers_names(page: Path) -> None:
    assert missing_paths(page.read_text("utf-8")) == []


@pytest.mark.lint
def test_the_files_exist_that_the_docstring_of_a_package_names() -> None:
    missing = {
        str(package.relative_to(PACKAGE)): paths
        for package in PACKAGE.rglob("__init__.py")
        if (paths := missing_paths(text_at_top(package), package.parent, PACKAGE / "harness", PACKAGE / "checking"))
    }
    assert missing == {}


@pytest.mark.lint
def test_each_recipe_is_listed_and_names_files_that_exist() -> None:
    files = [*SOURCES, *PACKAGE.rglob("*.yaml")]
    recipes = {file: recipe for file in files if (recipe := text_at_top(file).partition(RECIPE_HEADING)[2])}
    listed = re.findall(r"^\|.*\]\((.*)\) \|$", (ROOT / "CONTRIBUTING.md").read_text("utf-8"), re.MULTILINE)
    assert set(recipes) == {ROOT / name for name in listed}
    assert {file: paths for file, recipe in recipes.items() if (paths := missing_paths(recipe))} == {}


@pytest.mark.lint
def test_the_manual_publishes_no_recipe() -> None:
    assert [page for page in MANUAL if RECIPE_HEADING in page.read_text("utf-8")] == []


def layers_of(container: str) -> list[str]:
    """The packages and modules in a package, from the top layer down, as the import linter requires them."""
    contracts = tomllib.loads((ROOT / "pyproject.toml").read_text("utf-8"))["tool"]["importlinter"]["contracts"]
    (layers,) = [contract["layers"] for contract in contracts if contract.get("containers") == [container]]
    return re.findall(r"\w+", " ".join(layers))


@pytest.mark.lint
def test_the_diagram_of_the_architecture_has_the_packages_in_the_order_of_the_layers() -> None:
    text = (ROOT / "ARCHITECTURE.md").read_text("utf-8")
    assert re.findall(r"^  (\w+)/ ", text, re.MULTILINE) == layers_of("rashomon")
    layers = layers_of("rashomon.harness")
    assert re.findall(r"^    (\w+)(?:/|\.py) ", text, re.MULTILINE) == layers[: layers.index("spec") + 1]


# ---- examples


def has_examples(page: Path) -> bool:
    return bool(re.search(r"^```(sh|console)$", page.read_text("utf-8"), re.MULTILINE))


# End-to-end tests run these pages or use their example files, because the pages need Docker, a database or a store.
NOT_RUN_HERE = (
    "tutorial/*",
    "test-a-database.md",
    "describe-a-service.md",
    "how-to/search.md",
    "test-crash-recovery.md",
    "write-a-client.md",
)
EXAMPLE_PAGES = [page for page in MANUAL if has_examples(page) and not any(map(page.match, NOT_RUN_HERE))]


@pytest.mark.long
@each_page(EXAMPLE_PAGES)
def test_commands_print_what_the_page_shows(
    page: Path, tmp_path: Path, tmp_path_factory: pytest.TempPathFactory
) -> None:
    # With a shared state directory, a command would print that it cleans up after another test's killed run.
    environment = {**activated_environment(), "TMPDIR": str(tmp_path_factory.mktemp("state"))}
    results = execute(steps_of(page.read_text("utf-8")), tmp_path, environment)
    problems = [result.problem for result in results if result.problem]
    assert results and not problems, "\n\n".join(problems)


@pytest.mark.long
def test_the_example_protocol_is_correct_after_the_described_fix(tmp_path: Path) -> None:
    page = "how-to/write-an-extension.md"
    lines = example(page, "copies.py").splitlines(keepends=True)
    first = next(index for index, line in enumerate(lines) if "self.machine.queries" in line)
    if_query, reply, elif_not_n1, reject = lines[first : first + 4]
    lines[first : first + 4] = elif_not_n1.replace("elif", "if", 1), reject, if_query.replace("if", "elif", 1), reply
    directory = tmp_path / "mine"  # the module is found next to the campaign, not in the current directory
    directory.mkdir()
    (directory / "copies.py").write_text("".join(lines), "utf-8")
    (directory / "copies.yaml").write_text(example(page, "copies.yaml"), "utf-8")
    (result,) = execute([Step("rashomon explore mine/copies.yaml --runs 20")], tmp_path, activated_environment())
    assert result.problem is None
    assert snapshot("no finding in 20 runs") in wording(" ".join(result.output.split()))


@pytest.mark.long
@pytest.mark.parametrize(
    "arguments", re.findall(r"`rashomon (run .* --only .*)`", (DOCS / "concepts/known-bugs.md").read_text("utf-8"))
)
def test_the_command_of_a_known_bug_selects_a_case_that_expects_a_violation(arguments: str) -> None:
    result = CliRunner().invoke(main, [*shlex.split(arguments), "--dry-run"])
    assert result.exit_code == 0, result.output
    assert "\nexpect: violation\n" in result.output
