"""The assertions of a system description: their schema, and the verdict that each kind of command gets."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import CheckOptions
from rashomon.checking.checkers.result import CheckResult
from rashomon.checking.checkers.run.assertions import Assertions
from rashomon.common.errors import BadInput
from rashomon.faults import timing
from rashomon.faults.cluster import ClusterError
from rashomon.faults.scripts import ScriptResult
from rashomon.harness.campaign.load import load_campaign
from rashomon.harness.engine.assertions import check_assertions, run_command
from rashomon.harness.systems.assertion import Assertion, place_of
from rashomon.harness.systems.by_name import make_system
from tests.support.tiers import first_is_fast

HTTP = {"port": 80, "operations": {"read": {"request": "GET /{key}", "result": ""}}}
HTTP["operations"]["write"] = {"request": "PUT /{key}", "body": "{value}"}


class Shell:
    """Runs scripts in a directory, with both streams in one log, as a host does."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def run_on(self, replica, script, seconds, *, is_interruptible, command, variables=None):
        streams = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        ended = subprocess.run(
            ["sh", "-euc", script, "sh", *command], cwd=self.directory, text=True, check=False, **streams
        )
        return ScriptResult(ended.returncode, "", text=ended.stdout)


@pytest.fixture(params=["dash", "bash", "busybox"])
def shell(request, tmp_path, monkeypatch):
    """Makes each of the usual shells the program `sh`."""
    if not (program := shutil.which(request.param)):
        pytest.skip(f"needs {request.param}")
    (tmp_path / "sh").symlink_to(program)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")


class Events(list):
    def append(self, event):
        super().append({**event, "time": 0})


def checked(
    scripts, run: str | list[str], output: str | None = "0", seconds: float = 0, doubt: str = ""
) -> CheckResult:
    history = Events()
    assertion = Assertion(run=run) if output is None else Assertion(run=run, output=output)
    for _ in check_assertions({"paid": assertion}, scripts, history, seconds, doubt):
        pass
    return Assertions().check(history, CheckOptions(assertions=["paid"]))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("run", "output", "verdict"),
    [
        ("echo 0", "0", "valid"),
        ("printf '  0'", "0\n", "valid"),
        ("echo 'Warning: a password on the command line' >&2; echo 0", "0", "valid"),
        ("echo 'a%s'; echo \"it's\"", "a%s\nit's", "valid"),
        ("grep -c x /dev/null", "0", "valid"),
        ("grep x /dev/null", "", "valid"),
        ("cat", "", "valid"),
        ("echo 10", "0", "violation"),
        ("true", "0", "violation"),
        ("echo 0 >&2", "0", "violation"),
        ("echo error", "", "violation"),
        ("no-such-program", "", "unknown"),
        ("no-such-program | wc -l", "0", "unknown"),
        ("cat missing | wc -l", "3", "unknown"),
        ("echo 'cannot connect'; exit 1", "0", "unknown"),
        ("echo 0; exit 2", "0", "unknown"),
        ("echo 'unbalanced", "0", "unknown"),
        ("echo $UNSET_VARIABLE", "", "unknown"),
        ("kill -9 $$", "", "unknown"),
        ("echo 'Could not connect to Redis at db:6379' >&2 | wc -l", "0", "unknown"),
        ("echo 'curl: (7) Failed to connect to db port 80' >&2 | wc -l", "0", "unknown"),
        (["echo", "$HOME; 'a'", "%s"], "$HOME; 'a' %s", "valid"),
        (["echo", "1"], "0", "violation"),
        (["no-such-program"], "", "unknown"),
        # Without `output`, the exit code decides.
        ("echo anything", None, "valid"),
        ("test $(echo 0) = 0", None, "valid"),
        ("test $(echo 3) = 0", None, "violation"),
        ("echo 'the check failed' >&2; exit 1", None, "violation"),
        ("echo a | grep -q b", None, "violation"),
        ([sys.executable, "-Sc", "assert 3 == 0"], None, "violation"),
        ([sys.executable, "-Sc", "import missing"], None, "unknown"),
        ("exit 2", None, "unknown"),
        ('test "$(cat missing)" = 0', None, "unknown"),
        ('test -z "$(no-such-program)"', None, "unknown"),
        # The exit code 1 of a final `grep` means that it found nothing.
        ("test $(echo 3) = 0", "", "unknown"),
        ("echo ok; exit 1", "ok", "unknown"),
        ("echo a | grep -q b", "", "unknown"),
        ("echo a | grep -iq b", "", "unknown"),
        ("echo a | grep --quiet b", "", "unknown"),
        ("echo a | grep b >/dev/null", "", "unknown"),
        ("! echo a | grep a >&2", "", "unknown"),
        ("test 3 = 0; grep x /dev/null", "", "unknown"),
        ("test 3 = 0 && grep x /dev/null", "", "unknown"),
        ("test 'a | grep b' = 0  # | grep c", "", "unknown"),
        ("cat missing | grep x", "", "unknown"),
        ("cd .\necho a |\n  LC_ALL=C grep -E \\\n  'b|c; -q' 2>&1;  # nothing's left\n", "", "valid"),
        ("for row in a b; do echo $row; done | grep c", "", "valid"),
        ("echo a | grep a", "", "violation"),
        ("echo a | grep -c b", "3", "violation"),
        ("expr 3 - 3", "0", "valid"),
        (["grep", "x", "/dev/null"], "", "valid"),
        (["grep", "-q", "x", "/dev/null"], "", "unknown"),
        (["sh", "-c", "echo a | grep b"], "", "valid"),
        (["test", "3", "=", "0"], "", "unknown"),
        ("sh -c 'cat --no-such-option | wc -l'", "0", "unknown"),
        # Errors of the shell itself.
        ("echo $UNSET_VARIABLE | wc -l", "0", "unknown"),
        ("echo $UNSET_VARIABLE | cat", None, "unknown"),
        ("echo ${UNSET_VARIABLE:?set it} | wc -l", "0", "unknown"),
        ("echo $((1 / 0)) | wc -l", "0", "unknown"),
        ("echo a >/ | wc -l", "0", "unknown"),
        ("if [ a -gt 0 ]; then echo 1; else echo 0; fi", "0", "unknown"),
        ("echo $UNSET_VARIABLE", None, "unknown"),
        ("cd missing", None, "unknown"),
        ("echo '3 passed, 0 failed' >&2; echo 0", "0", "valid"),
        ("echo 'login failed' >&2; echo 0", "0", "unknown"),
    ],
)
def test_only_a_command_that_ran_can_prove_anything(tmp_path, shell, run, output, verdict):
    assert checked(Shell(tmp_path), run, output).verdict == verdict


@pytest.mark.long
@pytest.mark.parametrize(
    "script",
    [
        "QUERY | wc -l",
        "QUERY 2>/dev/null|wc -l",
        "true | QUERY 2>&1 | head -1 | wc -l",
        "cd . && A='|' QUERY \\\n -d test |  # it's a | b\n wc -l",
        "QUERY | grep -c x || true",
        "! QUERY | grep -q x; echo 0",
        'rows="$(QUERY | wc -l)"; echo $rows',
        "echo `QUERY | wc -l`",
        "(QUERY; true) | wc -l",
        "{ QUERY; } | wc -l",
        "for table in a done; do QUERY; done | wc -l",
        "if true; then QUERY | wc -l; fi",
        "count() { QUERY | wc -l; }; count",
        "case a in b|c) ;; (a|d) QUERY | wc -l;; esac | cat",
        "QUERY <<-'END' | wc -l\n\tit's a | b\n\tEND\n",
    ],
)
def test_a_failure_inside_a_pipeline_proves_nothing(tmp_path, shell, script):
    for query, verdict in (("env true", "valid"), ("env false", "unknown")):
        text = script.replace("QUERY", query)
        for run in (text, ["sh", "-ec", text]):
            assert checked(Shell(tmp_path), run).verdict == verdict
            output, problem = run_command(Assertion(run=run), Shell(tmp_path), 10, {})
            assert (output, bool(problem)) == (("0", False) if verdict == "valid" else ("", True))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("run", "output"),
    [
        ("grep x /dev/null | wc -l", "0"),
        ("echo a | LC_ALL=C grep x | sort | wc -l", "0"),
        ("echo /dev/null | xargs grep x | wc -l", "0"),
        ("echo a | diff - /dev/null | grep -c a$", "1"),
        ("echo a | while read row; do [ $row = b ] && echo $row; done | wc -l", "0"),
        ("ls *.tmp 2>/dev/null | wc -l", "0"),
        ("yes | cat | head -1", "y"),
        ("yes | grep -q y", None),
        ("{ false || true; } | wc -l", "0"),
        ("until cat ready 2>/dev/null | grep a; do echo a >| ready; done", "a"),
        ('echo $(((1) | 2)) ${UNSET:-a|b} "c|d" e\\|f g#h | cat', "3 a|b c|d e|f g#h"),
        ("cat <<END | cat\na | b\nEND", "a | b"),
        (["bash", "-c", "rows=(a b); [[ a =~ a|b ]] && ((1|2)) && cat <(echo a) - <<<b |& wc -l"], "2"),
    ],
)
def test_a_correct_pipeline_holds(tmp_path, shell, run, output):
    assert checked(Shell(tmp_path), run, output).verdict == "valid"


def test_a_failure_inside_a_pipeline_is_explained(tmp_path):
    assert checked(Shell(tmp_path), "grep -s x missing | wc -l").sentence == snapshot(
        'the assertion "paid" could not be checked in n1: its command has a pipeline in which `grep` exited with code 2; fix that command, or write `{ COMMAND || true; } | ...` if it may fail'
    )


def test_the_exit_code_1_is_explained(tmp_path):
    assert checked(Shell(tmp_path), "test 3 = 0", "").sentence == snapshot(
        'the assertion "paid" could not be checked in n1: its command exited with code 1; if that means that the assertion failed, remove `output`, so that the exit code decides'
    )
    (finding,) = checked(Shell(tmp_path), "echo 3 are unpaid; exit 1", None).findings
    assert (finding.assertion, finding.sentence) == (
        "paid",
        snapshot("""\
The assertion "paid" failed.
After 0 s of attempts, its command in n1 exited with code 1 (3 are unpaid).\
"""),
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("outputs", "verdict"),
    first_is_fast(
        [
            ("9 8 7 6 5 4 3 2 1", "unknown"),
            ("9 9 9 8 8 8 8 8 8 7 7 7", "unknown"),
            ("9 8 7 6 5 4 4 4 4", "violation"),
            ("a,b b,a a,b b,a", "violation"),
            ("3 2 1 0", "valid"),
        ]
    ),
)
def test_an_output_that_is_still_changing_accuses_nobody(tmp_path, monkeypatch, outputs, verdict):
    attempts = tmp_path / "attempts"
    attempts.touch()
    monkeypatch.setattr(timing, "monotonic", lambda: len(attempts.read_text()))  # each attempt takes a second
    script = f"echo >> attempts; set -- {outputs}; shift $(($(wc -l < attempts) - 1)); echo $1 | tr , '\\n'"
    result = checked(Shell(tmp_path), script, seconds=len(outputs.split()) - 1)
    assert (result.verdict, "`recovery_seconds`" in result.sentence) == (verdict, verdict == "unknown")


@pytest.mark.slow
def test_a_violation_shows_the_output_on_one_line(tmp_path):
    (finding,) = checked(Shell(tmp_path), "echo 17; echo 18").findings
    assert finding.sentence == snapshot("""\
The assertion "paid" failed.
After 0 s of attempts, its command in n1 printed "17\\n18" instead of "0".\
""")
    (finding,) = checked(Shell(tmp_path), "seq 100000").findings
    assert len(finding.sentence) < 500


def test_an_error_is_quoted(tmp_path):
    result = checked(Shell(tmp_path), "echo 'ERROR: no table unpaid' >&2; exit 1")
    assert result.sentence == snapshot(
        'the assertion "paid" could not be checked in n1: its command exited with code 1 (ERROR: no table unpaid); fix it in the system description'
    )


@pytest.mark.slow
def test_an_assertion_is_repeated_until_it_holds(tmp_path):
    script = "echo >> attempts; test $(wc -l < attempts) -gt 1; wc -l < attempts"
    assert checked(Shell(tmp_path), script, "3", seconds=600).verdict == "valid"


def test_a_missing_program_is_tried_once(tmp_path):
    assert checked(Shell(tmp_path), "echo >> attempts; no-such-program", seconds=600).verdict == "unknown"
    assert (tmp_path / "attempts").read_text() == "\n"


def test_a_fault_that_remains_excuses_a_failure(tmp_path):
    assert checked(Shell(tmp_path), "echo 1", doubt="n2 was not running").verdict == "unknown"


@pytest.mark.parametrize(
    "result",
    [
        ScriptResult(None, ""),
        ScriptResult(None, "", is_interrupted=True),
        ScriptResult(1, ""),
        ClusterError("the container no longer exists"),
    ],
)
def test_a_script_that_did_not_finish_proves_nothing(result):
    class Broken:
        def run_on(self, *arguments, **options):
            if isinstance(result, Exception):
                raise result
            return result

    assert checked(Broken(), "true", "").verdict == "unknown"


def load(directory: Path, assertion: dict, start: dict | None = None, **campaign):
    description = {**(start or {"run": "exec server"}), "http": HTTP, "assertions": {"paid": assertion}}
    (directory / "shop.yaml").write_text(json.dumps(description))
    (directory / "plan.yaml").write_text(json.dumps({"systems": "shop.yaml", "faults": "none", **campaign}))
    (case,) = load_campaign(directory / "plan.yaml")
    return case


@pytest.mark.slow
def test_a_case_names_its_assertions(tmp_path):
    assert load(tmp_path, {"run": "true", "output": 0}).checks.assertions == ["paid"]
    assert load(tmp_path, {"run": "true", "output": 0}, checks={"assertions": []}).checks.assertions == []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "keys", "message"),
    [
        ({"output": True}, {}, snapshot("`output` must be text")),
        ({"ouput": "0"}, {}, snapshot("unknown key 'ouput'")),
        ({"run": " "}, {}, snapshot("`run` is empty")),
        ({"run": []}, {}, snapshot("`run` is empty")),
        ({"run": ["sleep", 1]}, {}, snapshot("put numbers and other values in quotes")),
        ({"service": "n4"}, {"replicas": 3}, snapshot("the assertion \"paid\" cannot run: unknown replica 'n4'")),
        ({}, {"checks": {"assertions": ["payd"]}}, snapshot("unknown assertion 'payd'")),
        ({}, {"start": {"addresses": ["localhost:80"]}}, snapshot("`assertions` is for replicas that Rashomon starts")),
    ],
)
def test_mistakes_are_rejected_before_anything_starts(tmp_path, changes, keys, message):
    with pytest.raises(BadInput) as error:
        load(tmp_path, {"run": "true", "output": "0", **changes}, **keys)
    assert message in str(error.value)


def load_with_services(directory: Path, service: str):
    services = {"api": {"scale": 2}, "db": {"image": "a"}, "primary": {"image": "a"}, "debug": {"profiles": ["debug"]}}
    (directory / "compose.yaml").write_text(json.dumps({"services": services}))
    return load(
        directory, {"service": service, "run": "true", "output": ""}, {"compose": "compose.yaml", "replicas": ["api"]}
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "place"), [("n2", "n2"), ("api", "n1"), ("db", "db"), ("primary", "service-primary")]
)
def test_an_assertion_runs_in_the_container_of_its_service(tmp_path, service, place):
    case = load_with_services(tmp_path, service)
    system = make_system(case.system.name)
    assert place_of(system.assertions["paid"], case.replica_names, system.services(case.replicas)) == place


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "message"), [("dbb", snapshot("unknown service 'dbb'")), ("debug", snapshot("debug is not started"))]
)
def test_a_service_that_will_not_run_is_rejected(tmp_path, service, message):
    with pytest.raises(BadInput) as error:
        load_with_services(tmp_path, service)
    assert message in str(error.value)


@pytest.mark.slow
def test_without_retry_the_first_failure_decides_but_an_error_is_repeated(tmp_path):
    history = Events()
    assertion = Assertion(
        run="echo >> tries; test $(wc -l < tries) != 1 || exit 2; wc -l < tries", output="3", retry=False
    )
    list(check_assertions({"paid": assertion}, Shell(tmp_path), history, 60, ""))
    assert [event["verdict"] for event in history] == ["violation"]
    assert 'Its command in n1 printed "2"' in history[0]["value"]
