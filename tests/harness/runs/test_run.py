"""Whole runs against a fake cluster. However a run ends, all faults are healed and the history is kept."""

from __future__ import annotations

import json
import os
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.checking.checkers.checker import Limits
from rashomon.checking.history.events import FINAL_READS, WORK_OVER, read_history
from rashomon.checking.history.operation_errors import ENDED, OVERRUN
from rashomon.cli.options import interruptible
from rashomon.cli.replay import replay_run
from rashomon.common.errors import BadInput, RunFailed
from rashomon.harness.engine.phases import Phases
from rashomon.harness.runs.directories import check_results_writable, make_run_directory
from rashomon.harness.runs.recheck import check_run
from rashomon.harness.runs.replay import compare_runs, read_spec
from rashomon.harness.runs.results import SECONDS
from rashomon.harness.runs.run import NoProgress, run
from rashomon.harness.spec.run import RunSpec
from rashomon.harness.systems.death import Death
from rashomon.harness.workloads.outcome_counts import OutcomeCounts
from tests.support import made_up_checkers, specs
from tests.support.fake_service import FakeClusterWithService
from tests.support.snapshots import message_contains, message_matches, wording
from tests.support.tiers import first_is_fast

ALWAYS_VALID = {"checkers": ["tests.support.made_up_checkers:AlwaysValid"]}
KILLS = {
    "name": "kills",
    "streams": [
        {
            "choices": [{"fault": "kill", "options": {"target": "one"}, "for_seconds": 0.1}],
            "every_seconds": None,
            "at_seconds": [0.05, 0.2],
        }
    ],
}


def spec_of(**changes: Any) -> RunSpec:
    """As the others' tests have it, but shorter: there are many runs here, and they take real time."""
    return specs.spec_of(**{"duration_seconds": 0.15, **changes})


def lasting_kill() -> dict[str, Any]:
    """One kill, at once, that only the end of the work heals."""
    choices = [{"fault": "kill", "options": {"target": "one"}, "for_seconds": 50.0}]
    return {"name": "kill", "streams": [{"choices": choices, "every_seconds": None, "at_seconds": [0.0]}]}


class Watcher(NoProgress):
    """Remembers the phases, and does something when one begins."""

    def __init__(self, phase: str = "", action: Callable[[], object] = lambda: None) -> None:
        self.phases: list[str] = []
        self.outcomes: dict[str, int] = {}
        self._phase = phase
        self._action = action

    def phase(self, name: str) -> None:
        self.phases.append(name)
        if name == self._phase:
            self._action()

    def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
        self.outcomes = dict(outcomes)
        assert seconds_left > 0


def execute(
    directory: Path,
    spec: RunSpec,
    cluster: FakeClusterWithService | None = None,
    progress: NoProgress | None = None,
    interrupt: threading.Event | None = None,
) -> dict[str, Any]:
    cluster = cluster or FakeClusterWithService(3)
    try:
        return run(
            spec,
            directory,
            progress or NoProgress(),
            interrupt or threading.Event(),
            lambda kind, replicas, system: cluster,
        ).as_json()
    finally:
        assert not cluster.up
        assert cluster.is_healthy()
        names = {thread.name for thread in threading.enumerate()}
        assert not any(name.startswith(("client", "run", "status", "nemesis", "kill")) for name in names), names


def saved(directory: Path) -> dict[str, Any]:
    results: dict[str, Any] = json.loads((directory / "results.json").read_text("utf-8"))
    return results


@pytest.mark.long
def test_a_run_from_set_up_to_results(tmp_path: Path) -> None:
    cluster, watcher = FakeClusterWithService(3), Watcher()
    spec = spec_of(checks=ALWAYS_VALID, duration_seconds=0.3)
    results = execute(tmp_path / "run", spec, cluster, watcher)
    assert results == saved(tmp_path / "run")
    assert watcher.phases == [
        "setting up",
        "working",
        "healing",
        "recovering",
        "final reads",
        "stopping",
        "checking",
        "reporting",
    ]
    assert watcher.outcomes["ok"] > 0
    assert (results["verdict"], results["as_expected"], results["error"]) == ("valid", True, None)
    assert results["reason"] == results["checks"][0]["sentence"]
    assert results["operations"]["ok"] > 0
    assert set(results["operations"]["by_function"]) == {"read", "write", "cas"}
    assert set(results["seconds"]) == set(SECONDS)
    assert results["seconds"].pop("formation") is None  # only external systems have to form
    assert all(seconds >= 0 for seconds in results["seconds"].values())
    assert read_spec(tmp_path / "run").model_copy(update={"code": {}}) == spec
    ((run_id, seed),) = cluster.runs
    assert seed == 1
    assert {body["run"] for _, body in cluster.service.received} == {run_id}
    for name in ("run.yaml", "history.jsonl", "statuses.jsonl", "harness.log", "logs/n1.log", "logs/n3.log"):
        assert (tmp_path / "run" / name).stat().st_size > 0, name


@pytest.mark.long
@pytest.mark.parametrize("recognizes_repetitions", [True, False])
def test_a_lost_operation_is_sent_again_only_to_a_system_that_recognizes_it(
    tmp_path: Path, recognizes_repetitions: bool
) -> None:
    cluster = FakeClusterWithService(3)
    cluster.recognizes_repetitions = recognizes_repetitions
    cluster.service.modes = dict.fromkeys(cluster.replicas, "close")
    execute(tmp_path / "run", spec_of(duration_seconds=0.3), cluster)
    sent = Counter((body["client"], body["sequence"]) for _, body in cluster.service.received)
    assert sent
    assert (max(sent.values()) > 1) is recognizes_repetitions


@pytest.mark.long
def test_final_reads_come_after_the_work(tmp_path: Path) -> None:
    results = execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID))
    assert results["notes"] == []
    events = list(read_history(tmp_path / "run" / "history.jsonl"))
    notes = [event["value"] for event in events if event["process"] == "harness" and event["f"] == "note"]
    assert notes == [WORK_OVER, FINAL_READS]
    place = next(place for place, event in enumerate(events) if event.get("value") == FINAL_READS)
    assert len(events) > place + 1
    assert {event["f"] for event in events[place + 1 :]} == {"read"}


@pytest.mark.long
def test_statuses_are_sampled(tmp_path: Path) -> None:
    execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID))
    samples = [json.loads(line) for line in (tmp_path / "run" / "statuses.jsonl").read_text("utf-8").splitlines()]
    assert {sample["replica"] for sample in samples} == {"n1", "n2", "n3"}
    assert set(samples[0]) == {
        "time",
        "replica",
        "state",
        "role",
        "leader",
        "term",
        "commit_index",
        "log_index",
        "member",
    }
    assert (samples[0]["state"], samples[0]["role"]) == ("up", "leader")


@pytest.mark.long
@pytest.mark.parametrize(
    ("death", "verdict", "reason"),
    [
        (Death("n2", "exit code 5"), "violation", snapshot("n2 crashed: exit code 5")),
        (
            Death("n2", "ended by SIGKILL", "it came from outside"),
            "unknown",
            snapshot("n2 exited unexpectedly: ended by SIGKILL"),
        ),
        (Death("n2", "the disk is full", by_fault=True), "valid", ""),
    ],
)
def test_a_crash_counts_regardless_of_the_checkers_of_the_campaign(
    tmp_path: Path, death: Death, verdict: str, reason: str
) -> None:
    cluster = FakeClusterWithService(3)
    cluster.unreported_deaths = [death]
    results = execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID), cluster)
    assert (results["verdict"], results["as_expected"]) == (verdict, verdict == "valid")
    assert reason in wording(results["reason"])


@pytest.mark.long
def test_faults_are_injected_counted_and_healed(tmp_path: Path) -> None:
    cluster = FakeClusterWithService(3)
    results = execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID, nemesis=KILLS, duration_seconds=0.4), cluster)
    assert [deed.split()[0] for deed in cluster.actions] == ["kill", "restart", "kill", "restart"]
    assert results["faults"]["injected"] == 2
    assert results["verdict"] == "valid"


@pytest.mark.long
def test_a_violation_may_be_expected(tmp_path: Path) -> None:
    checks = {"checkers": [*ALWAYS_VALID["checkers"], "tests.support.made_up_checkers:AlwaysViolation"]}
    results = execute(tmp_path / "run", spec_of(checks=checks, expect="violation"))
    assert (results["verdict"], results["as_expected"], results["findings_total"]) == ("violation", True, 2)
    assert results["reason"] == snapshot("process 0 wrote something, of all things")
    results = execute(tmp_path / "again", spec_of(checks=checks))
    assert not results["as_expected"]


@pytest.mark.long
def test_a_crash_of_a_checker_is_unknown_and_the_others_still_run(tmp_path: Path) -> None:
    checks = {"checkers": ["tests.support.made_up_checkers:Crashing", *ALWAYS_VALID["checkers"]]}
    results = execute(tmp_path / "run", spec_of(checks=checks))
    assert [check["verdict"] for check in results["checks"]] == ["unknown", "valid", "valid"]
    assert results["verdict"] == "unknown"
    assert snapshot("the checker crashed") in wording(results["reason"])


@pytest.mark.long
def test_a_run_with_too_few_operations_is_unknown(tmp_path: Path) -> None:
    results = execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID, minimum_operations=1_000_000))
    assert results["verdict"] == "unknown"
    assert snapshot("verdict needs at least 1000000") in wording(results["reason"])
    checks = {"checkers": ["tests.support.made_up_checkers:AlwaysViolation"]}
    results = execute(tmp_path / "again", spec_of(checks=checks, minimum_operations=1_000_000))
    assert results["verdict"] == "violation", "but a violation is one after however few operations"


@pytest.mark.long
def test_a_history_that_breaks_the_rules_is_not_checked(tmp_path: Path) -> None:
    directory = tmp_path / "run"

    def spoil() -> None:
        with (directory / "history.jsonl").open("a") as file:
            file.write('{"index":0,"time":0,"type":"ok","process":7,"f":"read","key":"x","value":null}\n')

    checks = {"checkers": ["tests.support.made_up_checkers:AlwaysViolation"]}
    results = execute(directory, spec_of(checks=checks), progress=Watcher("checking", spoil))
    assert results["verdict"] == "unknown"
    assert len(results["audit"]) == 3
    assert results["checks"] == []


@pytest.mark.long
def test_a_history_that_cannot_be_read_is_not_checked(tmp_path: Path) -> None:
    directory = tmp_path / "run"
    watcher = Watcher("checking", lambda: (directory / "history.jsonl").write_text("nonsense\n{}\n", "utf-8"))
    results = execute(directory, spec_of(checks=ALWAYS_VALID), progress=watcher)
    assert results["verdict"] == "unknown"
    assert snapshot("history.jsonl:1: not JSON") in wording(results["audit"][0])


@pytest.mark.long
def test_a_tainted_network_makes_the_verdict_unknown(tmp_path: Path) -> None:
    class Tainted(FakeClusterWithService):
        def __init__(self) -> None:
            super().__init__(3)
            self.network = type("Network", (type(self.network),), {"tainted": "the proxies were restarted"})(
                self.network.requested
            )

    checks = {"checkers": ["tests.support.made_up_checkers:AlwaysViolation"]}
    results = execute(tmp_path / "run", spec_of(checks=checks), Tainted())
    assert results["verdict"] == "unknown"
    assert snapshot("the proxies were restarted") in wording(results["reason"])


# What fails


@pytest.mark.slow
@pytest.mark.parametrize("step", ["enter", "begin_run"])
def test_a_cluster_that_does_not_come_up_fails_the_run(tmp_path: Path, step: str) -> None:
    cluster = FakeClusterWithService(3)
    cluster.failing.add(step)
    with pytest.raises(RunFailed, match=f"failed to {step}"):
        execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID), cluster)
    results = saved(tmp_path / "run")
    assert results["verdict"] == "unknown"
    assert not results["as_expected"]
    assert f"failed to {step}" in results["error"]
    assert (tmp_path / "run" / "run.yaml").exists()


@pytest.mark.long
def test_logs_that_cannot_be_saved_are_only_noted(tmp_path: Path) -> None:
    cluster = FakeClusterWithService(3)
    cluster.failing.add("save_logs")
    results = execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID), cluster)
    assert results["verdict"] == "valid"
    assert snapshot("logs could not be saved") in wording("\n".join(results["notes"]))


@pytest.mark.slow
def test_a_disk_that_is_full_ends_the_run_with_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    really_write = os.write
    room = threading.Semaphore(100)

    def write(file: int, data: bytes) -> int:
        if data.startswith(b'{"index"') and not room.acquire(blocking=False):
            raise OSError(28, "No space left on device")
        return really_write(file, data)

    monkeypatch.setattr(os, "write", write)
    began = time.monotonic()
    with pytest.raises(RunFailed, check=message_contains(snapshot("No space left on device"))):
        execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID, duration_seconds=60, nemesis=KILLS))
    assert time.monotonic() - began < 30
    results = saved(tmp_path / "run")
    assert snapshot("No space left on device") in wording(results["error"])
    assert {check["verdict"] for check in results["checks"]} == {"valid"}, "the partial history is checked"


@pytest.mark.long
def test_a_bug_in_the_harness_is_reported_and_everything_is_healed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def crash(phases: Phases) -> None:
        raise ZeroDivisionError("oops")

    monkeypatch.setattr(Phases, "_heal", crash)
    cluster = FakeClusterWithService(3)
    spec = spec_of(checks=ALWAYS_VALID, nemesis=lasting_kill(), duration_seconds=1.0)
    with pytest.raises(RunFailed, check=message_contains(snapshot("a bug in the harness"))):
        execute(tmp_path / "run", spec, cluster)
    assert [deed.split()[0] for deed in cluster.actions] == ["kill", "restart"]
    assert "ZeroDivisionError" in (tmp_path / "run" / "harness.log").read_text("utf-8")
    assert saved(tmp_path / "run")["operations"]["ok"] > 0


@pytest.mark.long
def test_a_run_continues_when_progress_cannot_be_shown(tmp_path: Path) -> None:
    class BrokenProgress(NoProgress):
        def phase(self, name: str) -> None:
            raise BrokenPipeError

        def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
            raise BrokenPipeError

    assert execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID), progress=BrokenProgress())["verdict"] == "valid"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "words"),
    first_is_fast(
        [
            ({"workload": {"name": "registr"}}, snapshot("did you mean 'register'")),
            ({"workload": {"name": "register", "options": {"reads": 1}}}, "reads"),
            ({"checks": {"checkers": ["linear"]}}, snapshot("unknown checker 'linear'")),
            ({"nemesis": {"name": "x", "streams": [{"choices": [{"fault": "kil"}]}]}}, snapshot("did you mean 'kill'")),
        ]
    ),
)
def test_bad_input_gives_a_short_error(tmp_path: Path, changes: dict[str, Any], words: str) -> None:
    with pytest.raises(BadInput, check=message_matches(words)):
        execute(tmp_path / "run", spec_of(**{"checks": ALWAYS_VALID, **changes}))
    assert words in wording(saved(tmp_path / "run")["error"])


def run_that_does_not_recover(directory: Path, down: tuple[str, ...] = (), **changes: Any) -> dict[str, Any]:
    """Return the results of a run whose replicas reject every request after healing, while some replicas are down."""
    cluster = FakeClusterWithService(3)

    class BreaksDown(NoProgress):
        def phase(self, name: str) -> None:
            if name == "recovering":
                cluster.service.modes.update(dict.fromkeys(cluster.replicas, "fail"))
            cluster.states.update(dict.fromkeys(down, "down" if name == "recovering" else "up"))

    spec = spec_of(**{"checks": ALWAYS_VALID, "recovery_seconds": 0.5, "minimum_operations": 0, **changes})
    return execute(directory, spec, cluster, BreaksDown())


@pytest.mark.long
def test_a_cluster_that_does_not_recover_is_a_violation_and_read_briefly(tmp_path: Path) -> None:
    results = run_that_does_not_recover(tmp_path / "run")
    assert results["verdict"] == "violation"
    assert wording(results["reason"]).startswith(
        snapshot(
            "The cluster stopped making progress.\n"
            "No operation succeeded within 0.5 s after everything was healed; each of "
        )
    )
    assert snapshot("the acknowledged data cannot be read: 0 of ") in wording(results["reason"])
    assert results["seconds"]["recovery"] is None


@pytest.mark.long
def test_a_stall_that_may_have_other_causes_is_unknown(tmp_path: Path) -> None:
    rarely = {"concurrency": 3, "rate_per_second": 0.01}
    silent = run_that_does_not_recover(tmp_path / "silent", clients=rarely)
    assert silent["verdict"] == "unknown" and snapshot("no client request completed") in wording(silent["reason"])
    pinned = {"concurrency": 2, "mode": "pinned", "rate_per_second": 300}
    alone = run_that_does_not_recover(tmp_path / "alone", clients=pinned)
    assert alone["verdict"] == "unknown" and snapshot("no client sent requests to the other replicas") in wording(
        alone["reason"]
    )
    partly = run_that_does_not_recover(tmp_path / "partly", down=("n2",))
    assert partly["verdict"] == "unknown" and snapshot("n2 was not running") in wording(partly["reason"])


@pytest.mark.long
@pytest.mark.parametrize(
    ("error", "words"),
    [
        (ENDED, snapshot("the client class or its library crashed that process")),
        (OVERRUN, "lower `clients.concurrency`"),
    ],
)
def test_a_stall_of_the_clients_alone_is_unknown(tmp_path, monkeypatch, error, words) -> None:
    monkeypatch.setattr(OutcomeCounts, "most_common_error", lambda _: f"each of 9 operations ended with: {error}")
    results = run_that_does_not_recover(tmp_path / "run")
    assert results["verdict"] == "unknown" and words in wording(results["reason"])


# Interruptions


@pytest.mark.long
def test_a_signal_that_another_thread_takes_ends_the_work_too(tmp_path: Path) -> None:
    def send() -> None:
        signal.pthread_kill(threading.get_ident(), signal.SIGTERM)

    with interruptible() as interrupt:
        spec = spec_of(checks=ALWAYS_VALID, duration_seconds=10)
        results = execute(tmp_path / "run", spec, progress=Watcher("working", send), interrupt=interrupt)
    assert results["interrupted"]


@pytest.mark.slow
def test_an_interruption_ends_the_work_and_everything_is_kept(tmp_path: Path) -> None:
    cluster, interrupt = FakeClusterWithService(3), threading.Event()

    class Impatient(Watcher):
        def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
            if faults and outcomes["ok"] >= 20:
                interrupt.set()

    spec = spec_of(checks=ALWAYS_VALID, duration_seconds=60, nemesis=lasting_kill())
    watcher = Impatient()
    results = execute(tmp_path / "run", spec, cluster, watcher, interrupt)
    assert results["interrupted"]
    assert results["verdict"] == "unknown"
    assert results["checks"][0]["verdict"] == "valid", "it is checked as far as it goes"
    assert results["seconds"]["work"] < 30
    assert "final reads" not in watcher.phases
    assert cluster.actions[-1].startswith("restart")


@pytest.mark.slow
def test_a_run_that_is_interrupted_before_its_final_reads_calls_no_write_lost(tmp_path, monkeypatch):
    calls = [("write", 1, None), ("write", 2, None), *[("read", None, 1)] * 10]
    history = []
    for f, value, result in calls:
        operation = {"process": 0, "f": f, "key": "k", "value": value, "replica": "n1"}
        history += [{**operation, "type": "invoke"}, {**operation, "type": "ok", "result": result}]
    history = [{**event, "index": index, "time": index * 1000} for index, event in enumerate(history)]
    monkeypatch.setattr("rashomon.harness.runs.results.RunRecord.saved_history", lambda record: history)
    interrupt = threading.Event()
    spec = spec_of(checks={"checkers": ["linearizable"]})
    results = execute(tmp_path / "run", spec, None, Watcher("working", interrupt.set), interrupt)
    assert results["anomalies"] == ["stale read"]
    saved = tmp_path / "run/history.jsonl"
    saved.write_text("".join(f"{json.dumps(event)}\n" for event in history))
    assert [finding.anomaly for finding in check_run(saved, Limits())[0].findings] == ["stale read"]


@pytest.mark.slow
@pytest.mark.parametrize("phase", ["setting up", "working", "healing", "recovering", "final reads", "stopping"])
def test_an_interruption_in_any_phase(tmp_path: Path, phase: str) -> None:
    interrupt = threading.Event()
    results = execute(tmp_path / "run", spec_of(checks=ALWAYS_VALID), None, Watcher(phase, interrupt.set), interrupt)
    assert results["interrupted"]
    assert results["verdict"] == "unknown"
    assert results == saved(tmp_path / "run")


@pytest.mark.long
def test_an_interruption_while_checking_ends_the_checks(tmp_path: Path) -> None:
    interrupt = threading.Event()
    made_up_checkers.Endless.begun = False

    def interrupt_the_checker() -> None:
        while not made_up_checkers.Endless.begun:
            time.sleep(0.005)
        interrupt.set()

    helper = threading.Thread(target=interrupt_the_checker)
    helper.start()
    results = execute(
        tmp_path / "run",
        spec_of(checks={"checkers": ["tests.support.made_up_checkers:Endless"]}),
        None,
        None,
        interrupt,
    )
    helper.join()
    assert results["checks"][0]["sentence"] == "cancelled"


@pytest.mark.slow
@pytest.mark.parametrize("presses", first_is_fast([1, 2]))
def test_control_c_in_the_main_thread(tmp_path: Path, presses: int) -> None:
    """The first one is an interruption; the second one gives up the checks, and is raised when all is clean."""
    assert threading.current_thread() is threading.main_thread()
    pressed = threading.Event()
    made_up_checkers.Endless.begun = False

    class Keyboard(Watcher):
        def tick(self, outcomes: Mapping[str, int], faults: Sequence[str], seconds_left: float) -> None:
            if faults and outcomes["ok"] >= 20 and not pressed.is_set():
                pressed.set()
                os.kill(os.getpid(), signal.SIGINT)

    def press_again() -> None:
        while not made_up_checkers.Endless.begun:
            time.sleep(0.005)
        os.kill(os.getpid(), signal.SIGINT)

    cluster = FakeClusterWithService(3)
    checker = "Endless" if presses == 2 else "AlwaysValid"
    checks = {"checkers": [f"tests.support.made_up_checkers:{checker}"], "time_limit_seconds": 60}
    spec = spec_of(checks=checks, duration_seconds=60, nemesis=lasting_kill())
    if presses == 1:
        assert execute(tmp_path / "run", spec, cluster, Keyboard())["checks"][0]["verdict"] == "valid"
    else:
        helper = threading.Thread(target=press_again)
        helper.start()
        with pytest.raises(KeyboardInterrupt):
            execute(tmp_path / "run", spec, cluster, Keyboard())
        helper.join()
        assert saved(tmp_path / "run")["checks"][0]["sentence"] == "cancelled"
    assert saved(tmp_path / "run")["interrupted"]
    assert cluster.actions[-1].startswith("restart")


# Run directories


@pytest.mark.slow
def test_directories_are_named_in_utc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """So they are in order also where clocks go back in autumn."""
    monkeypatch.setenv("TZ", "XYZ-11:30")
    time.tzset()
    try:
        before = datetime.now(UTC).replace(microsecond=0)
        name = make_run_directory(tmp_path, spec_of()).name
        made = datetime.strptime(name[:15], "%Y%m%dT%H%M%S").replace(tzinfo=UTC)
        assert before <= made <= datetime.now(UTC)
    finally:
        monkeypatch.undo()
        time.tzset()


def test_directories_are_named_after_the_case_and_latest_points_to_the_newest(tmp_path: Path) -> None:
    first = make_run_directory(tmp_path, spec_of(case="primary-backup(replication=async), ../register, seed 1"))
    second = make_run_directory(tmp_path, spec_of(case="primary-backup(replication=async), ../register, seed 1"))
    assert first != second
    assert first.parent == second.parent == tmp_path / "tests"
    assert first.name.endswith("-primary-backup-replication-async-..-register-seed-1")
    assert (tmp_path / "latest").resolve() == second.resolve()
    assert not (tmp_path / "latest").readlink().is_absolute()
    assert [path.name for path in tmp_path.iterdir() if path.name.startswith(".")] == []


def test_something_else_called_latest_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "latest").mkdir()
    directory = make_run_directory(tmp_path, spec_of(case="x" * 300))
    assert not (tmp_path / "latest").is_symlink()
    assert len(directory.name) < 120


def test_results_that_cannot_be_made_give_a_short_error(tmp_path: Path) -> None:
    (tmp_path / "results").write_text("", "utf-8")
    with pytest.raises(RunFailed, check=message_contains(snapshot("cannot create a directory in"))):
        make_run_directory(tmp_path / "results", spec_of())
    with pytest.raises(RunFailed, check=message_contains(snapshot("cannot create a directory in"))):
        check_results_writable(tmp_path / "results")
    check_results_writable(tmp_path / "other" / "results")
    assert list((tmp_path / "other" / "results").iterdir()) == []


# Replay


@pytest.mark.long
def test_a_replay_has_the_same_faults_and_the_same_operations(tmp_path: Path) -> None:
    spec = spec_of(checks=ALWAYS_VALID, nemesis=KILLS, duration_seconds=0.4)
    for name in ("one", "two"):
        execute(tmp_path / name, spec)
    execute(tmp_path / "other", spec_of(checks=ALWAYS_VALID, nemesis=KILLS, duration_seconds=0.4, seed=2))
    comparison = compare_runs(tmp_path / "one", tmp_path / "two")
    assert comparison.same, comparison.sentences
    assert comparison.sentences[0] == snapshot("the same schedule of 2 faults, of which both runs injected 2")
    assert wording(comparison.sentences[1]).startswith(snapshot("the same sequence of operations for each of "))
    assert not compare_runs(tmp_path / "one", tmp_path / "other").same


@pytest.mark.long
def test_a_run_with_other_operations_or_targets_differs(tmp_path: Path) -> None:
    for name in ("one", "two"):
        execute(tmp_path / name, spec_of(checks=ALWAYS_VALID, nemesis=KILLS, duration_seconds=0.4))
    path = tmp_path / "two" / "history.jsonl"
    lines = path.read_text("utf-8").splitlines()
    place = next(place for place, line in enumerate(lines) if '"invoke"' in line and '"f":"write"' in line)
    path.write_text("\n".join([*lines[:place], lines[place].replace('"key":"k', '"key":"q'), *lines[place + 1 :]]))
    assert any("differs" in sentence for sentence in compare_runs(tmp_path / "one", tmp_path / "two").sentences)
    place = next(place for place, line in enumerate(lines) if '"targets"' in line)
    event = json.loads(lines[place])
    event["targets"] = ["n9"]
    path.write_text("\n".join([*lines[:place], json.dumps(event), *lines[place + 1 :]]))
    comparison = compare_runs(tmp_path / "one", tmp_path / "two")
    assert not comparison.same
    assert snapshot("in the first run and") in wording("\n".join(comparison.sentences))
    event["description"] = "n9 (instead of n1, which was down)"  # depends on timing, not on the seed
    path.write_text("\n".join([*lines[:place], json.dumps(event), *lines[place + 1 :]]))
    assert compare_runs(tmp_path / "one", tmp_path / "two").same


@pytest.mark.long
def test_an_interrupted_replay_compares_nothing(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    execute(tmp_path / "one", spec_of(cluster="simulated", expect="violation", duration_seconds=0.4))
    interrupt = threading.Event()
    interrupt.set()
    assert replay_run(tmp_path / "one", None, tmp_path / "results", interrupt) == 130
    output = capsys.readouterr().out
    assert snapshot("Interrupted: the replay ended early") in wording(output)
    assert "byte-identical" not in output


@pytest.mark.parametrize(
    ("text", "words"),
    [
        (None, snapshot("there is no such file")),
        ("campaign: [", snapshot("not valid YAML")),
        ("campaign: x\n", "is missing"),
        ("- 1", snapshot("not the specification of a run")),
    ],
)
def test_a_run_that_cannot_be_repeated_gives_a_short_error(tmp_path: Path, text: str | None, words: str) -> None:
    if text is not None:
        (tmp_path / "run.yaml").write_text(text, "utf-8")
    with pytest.raises(BadInput, check=message_matches(words)) as error:
        read_spec(tmp_path)
    assert "\n" not in str(error.value)
