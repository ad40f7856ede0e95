"""Clock faults, disk faults, power loss, restarts and upgrades in a Compose project.

The image is `FROM scratch`. Its containers have an ordinary user, no capability and a read-only root file system.
"""

from __future__ import annotations

import json
import shutil
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from inline_snapshot import snapshot

from rashomon.harness.clusters.call_connection import why_no_call_server
from tests.harness.systems.end_to_end.test_compose_systems import docker
from tests.support.external_systems import results_of
from tests.support.programs import program
from tests.support.snapshots import wording
from tests.support.trial import Trial
from tests.support.wired import require_networks

pytestmark = [pytest.mark.long, pytest.mark.docker(images=False), pytest.mark.one_setup]

IMAGE = f"rashomon-test-stores-{uuid.uuid4().hex[:8]}"
DOCKERFILE = """
FROM scratch
COPY journal-store lease-store /bin/
COPY --chown=1000 data /data
USER 1000
VOLUME /data
STOPSIGNAL SIGUSR1
ENTRYPOINT ["journal-store"]
CMD ["none"]
ARG VERSION
ENV VERSION=$VERSION
"""
RESTRICTED = {"image": f"{IMAGE}:1", "read_only": True, "cap_drop": ["ALL"]}
OPERATIONS = {
    "read": {"request": "GET /kv/{key}", "result": ""},
    "write": {"request": "PUT /kv/{key}", "body": "{value}"},
}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    require_networks()
    if reason := why_no_call_server():
        pytest.skip(f"needs interception of system calls: {reason}")
    context = tmp_path_factory.mktemp("image")
    for name in ("journal-store", "lease-store"):
        shutil.copy(program(f"go/{name}")[0], context / name)
    (context / "data").mkdir()
    (context / "data" / "README").write_text("A file that comes with the image.")
    (context / "Dockerfile").write_text(DOCKERFILE)
    for version in "12":
        docker("build", "--tag", f"{IMAGE}:{version}", "--build-arg", f"VERSION={version}", str(context))
    yield
    docker("rmi", f"{IMAGE}:1", f"{IMAGE}:2")


@pytest.fixture
def trial(tmp_path: Path, images: None) -> Trial:
    return Trial(tmp_path)


def describe(trial: Trial, services: dict[str, Any], replicas: list[str], **keys: Any) -> None:
    description = {"compose": "compose.yml", "replicas": replicas, "http": {"port": 8000, "operations": OPERATIONS}}
    (trial.folder / "compose.yml").write_text(json.dumps({"services": services}))
    (trial.folder / "store.yaml").write_text(json.dumps(description | keys))


def run(trial: Trial, faults: list[Any], **keys: Any) -> dict[str, Any]:
    campaign = {
        "systems": "store.yaml",
        "workloads": {"register": {"cas": 0}},
        "clients": {"concurrency": 6, "rate_per_second": 100},
        "faults": {"all": faults},
        "duration_seconds": 4,
        "recovery_seconds": 20,
        "minimum_operations": 1,
    }
    return results_of(trial, json.dumps(campaign | keys), codes=(0, 1, 2, 4))


def at(seconds: float, fault: str, for_seconds: float = 0.5, **options: Any) -> dict[str, Any]:
    return {fault: {"at_seconds": [seconds], "for_seconds": for_seconds, **options}}


def anomalies(results: dict[str, Any]) -> set[str]:
    return {finding["anomaly"] for check in results["checks"] for finding in check["findings"]}


def log_of(trial: Trial, name: str) -> str:
    return (trial.run_directory() / "logs" / f"{name}.log").read_text()


def assert_valid(results: dict[str, Any], faults: int) -> None:
    assert results["verdict"] == "valid", results["reason"]
    assert results["faults"]["verified"] == results["faults"]["injected"] == faults


@pytest.mark.parametrize("clock", ["wall", "monotonic"])
def test_a_lease_on_the_wall_clock_causes_stale_reads(trial: Trial, clock: str) -> None:
    names = ["n1", "n2", "n3"]
    store = RESTRICTED | {"entrypoint": "lease-store", "command": clock}
    operations = OPERATIONS | {"role": {"request": "GET /role", "result": ""}}
    http = {"port": 8000, "not_done": [409], "operations": operations}
    describe(
        trial, {name: store | {"environment": {"ME": name}} for name in names}, names, http=http, leader_role="leader"
    )
    results = run(trial, [at(0.5, "clock", 3, target="leader", offset_seconds=-60)])
    assert trial.has_happened('"effective":true', '"ahead_seconds":-60.0')
    if clock == "wall":
        assert "stale read" in anomalies(results), results["reason"]
    else:
        assert_valid(results, 1)


def scenario(*faults: tuple[str, dict[str, Any]]) -> dict[str, Any]:
    """Return a scenario that writes before and during the first fault, and reads after the last one."""
    steps = [("invoke", 1), ("complete", 1), ("inject", 1), ("invoke", 2), ("complete", 2), ("heal", 1)]
    steps += [(event, number) for number in range(2, len(faults) + 1) for event in ("inject", "heal")]
    steps += [("invoke", 3), ("complete", 3)]
    times = {step: number / 10 for number, step in enumerate(steps, 1)}
    operations = [{"f": "write", "value": 1}, {"f": "write", "value": 2}, {"f": "read"}]
    return {
        "name": "two writes",
        "faults": [
            {"fault": name, "options": options, "at_seconds": times["inject", n], "until_seconds": times["heal", n]}
            for n, (name, options) in enumerate(faults, 1)
        ],
        "operations": [
            {"at_seconds": times["invoke", n], "process": n, "replica": "n1", "key": "x", **operation}
            for n, operation in enumerate(operations, 1)
        ],
        "order": [{"event": event, "number": n, "at_seconds": times[event, n]} for event, n in steps],
    }


@pytest.mark.parametrize(
    ("faults", "bug", "evidence"),
    [
        ([("kill", {"power": True})], "no-sync", "bytes that were not synced"),
        ([("disk-full", {}), ("kill", {})], "ignores-errors", '"rejected_writes":1'),
        ([("sync-fails", {}), ("kill", {})], "ignores-errors", '"failed_syncs":1'),
    ],
    ids=["power", "disk-full", "sync-fails"],
)
@pytest.mark.parametrize("has_bug", [True, False], ids=["bug", "control"])
def test_a_careless_store_loses_a_write(
    trial: Trial, faults: list[Any], bug: str, evidence: str, has_bug: bool
) -> None:
    describe(trial, {"store": RESTRICTED | ({"command": [bug]} if has_bug else {})}, ["store"])
    campaign = {"systems": "store.yaml", "clients": {"timeout_seconds": 30}, "scenario": scenario(*faults)}
    results = results_of(trial, json.dumps(campaign))
    assert trial.has_happened('"effective":true', evidence)
    if has_bug:
        assert anomalies(results) & {"lost write", "stale read"}, results["reason"]
    else:
        assert_valid(results, len(faults))


def test_a_power_loss_undoes_a_rename_in_a_volume(trial: Trial) -> None:
    """The store starts again only if its old journal has returned with the right owner."""
    describe(trial, {"store": RESTRICTED | {"command": ["no-directory-sync"]}}, ["store"])
    campaign = {"systems": "store.yaml", "scenario": scenario(("kill", {"power": True}))}
    results = results_of(trial, json.dumps(campaign))
    assert trial.has_happened('"effective":true', "n1 lost the rename of data/journal.new to data/journal")
    assert anomalies(results) in ({"lost write"}, {"stale read"}), results["reason"]


@pytest.mark.parametrize("bug", ["no-sync", "none"])
def test_a_power_loss_reaches_the_changes_from_before_a_restart(trial: Trial, bug: str) -> None:
    describe(trial, {"store": RESTRICTED | {"command": [bug]}}, ["store"])
    steps = scenario(("disk-slow", {}), ("restart", {}), ("kill", {"power": True}))
    results = results_of(trial, json.dumps({"systems": "store.yaml", "scenario": steps}))
    assert bool(anomalies(results) & {"lost write", "stale read"}) == (bug != "none"), results["reason"]


def test_the_files_of_a_containers_first_start_count_as_synced(trial: Trial) -> None:
    describe(trial, {"store": RESTRICTED | {"command": ["no-sync"]}}, ["store"])
    results_of(trial, json.dumps({"systems": "store.yaml", "scenario": scenario(("kill", {"power": True}))}))
    assert trial.has_happened('"effective":true', "in data/journal")
    assert not trial.has_happened("creation of data/journal")


def test_assertions_need_no_shell_and_services_can_have_any_name(trial: Trial) -> None:
    count = ["journal-store", "keys"]
    assertions = {
        "holds": {"service": "shared", "run": count, "output": "0"},
        "fails": {"run": count, "output": "0"},
        "missing": {"service": "launcher", "run": ["nothing"], "output": ""},
        "script": {"service": "shared", "run": "true", "output": ""},
    }
    describe(trial, dict.fromkeys(["store", "shared", "launcher"], RESTRICTED), ["store"], assertions=assertions)
    results = run(trial, [at(0.1, "disk-slow", target="launcher")], duration_seconds=1, recovery_seconds=3)
    assert anomalies(results) == {"failed assertion"}, results["reason"]
    assert trial.has_happened('"assertion":"holds"', '"verdict":"valid"')
    assert trial.has_happened('"assertion":"fails"', '"verdict":"violation"')
    assert trial.has_happened('"assertion":"missing"', '"verdict":"unknown"', "executable file not found")
    assert trial.has_happened('"assertion":"script"', '"verdict":"unknown"', "write `run` as a list")


def test_a_power_loss_tears_an_append_in_a_volume(trial: Trial) -> None:
    describe(trial, {"store": RESTRICTED | {"command": ["no-sync"]}}, ["store"])
    workloads = {"register": {"cas": 0, "value_kinds": {"8-kib": 0.5}}}
    run(trial, [at(2, "kill", power=True, partial_writes="torn")], workloads=workloads, recovery_seconds=3)
    assert trial.has_happened('"effective":true', "n1 has data/journal cut off in an append")


@pytest.mark.parametrize(("target", "verdict"), [("n1", "unknown"), ("idle", "valid")])
def test_a_power_loss_without_a_volume_is_unknown_if_the_service_has_data(
    trial: Trial, target: str, verdict: str
) -> None:
    service = RESTRICTED | {"command": ["no-sync"], "volumes": ["shared:/data", "./missing:/certs:ro"]}
    describe(trial, {}, ["store"])
    project = {"services": {"store": service, "idle": service}, "volumes": {"shared": {}}}
    (trial.folder / "compose.yml").write_text(json.dumps(project))
    results = run(trial, [at(2, "kill", target=target, power=True)])
    assert results["verdict"] == verdict, results["reason"]
    assert ("n1:/data/journal" in results["reason"]) == (verdict == "unknown")
    assert not (trial.folder / "missing").exists()


def test_a_slow_disk_and_a_log_line_that_triggers_a_power_loss(trial: Trial) -> None:
    describe(trial, {"store": RESTRICTED}, ["store"])
    triggered = {"kill": {"power": True, "trigger": {"log": "stored /kv/"}, "first_seconds": 2, "for_seconds": 0.2}}
    results = run(trial, [at(0.2, "disk-slow", 1.5), triggered], duration_seconds=8)
    assert results["verdict"] == "valid", results["reason"]
    assert trial.has_happened('"fault":"disk-slow"', '"effective":true', "delayed_syncs")
    assert trial.has_happened('"fault":"kill"', "n1 wrote", "stored /kv/")
    assert trial.has_happened('"outcome":"reached"', "n1/data/journal")


def test_corrupt_damages_a_volume_and_spares_the_files_of_the_user(trial: Trial) -> None:
    mine = trial.folder / "mine"
    mine.write_text("the user's file")
    mine.chmod(0o666)
    other = RESTRICTED | {"volumes": ["./mine:/data/README"]}
    describe(trial, {"store": RESTRICTED, "other": other}, ["store"])
    faults = [at(1, "corrupt", target="other", file="README"), at(1.5, "corrupt", target="n1", file="data/journal")]
    results = run(trial, faults, recovery_seconds=3)
    assert results["verdict"] == "unknown", results["reason"]
    assert trial.has_happened("no file of other was damaged", "matches 'README'")
    assert trial.has_happened('"effective":true', "n1/data/journal has 8 flipped bits")
    assert "wrong checksum" in log_of(trial, "n1")
    assert mine.read_text() == "the user's file"


def test_a_restart_uses_the_stop_signal_and_an_upgrade_keeps_the_data(trial: Trial) -> None:
    store = RESTRICTED | {"command": "${bug}"}
    stubborn = RESTRICTED | {"stop_signal": "SIGTERM", "stop_grace_period": "1s"}
    describe(trial, {"store": store, "stubborn": stubborn}, ["store"], options={"bug": "none"})
    upgrade = at(3, "upgrade", rolling=False, to={"image": f"{IMAGE}:2", "bug": "ignores-errors"})
    faults = [at(0.5, "restart", target="store"), at(0.5, "restart", target="stubborn"), upgrade]
    results = run(trial, [*faults, at(0.1, "clock", 5, offset_seconds=60)], duration_seconds=6)
    assert not anomalies(results), results["reason"]
    assert trial.has_happened('"effective":true', "exited after SIGUSR1")
    assert trial.has_happened('"effective":false', "stubborn did not exit within 1 s")
    assert trial.has_happened('"effective":true', "run with the new options")
    log = log_of(trial, "n1")
    assert log.count("shut down cleanly") == 2
    assert "version 1 has started with the bug none" in log
    assert "version 2 has started with the bug ignores-errors" in log


@pytest.mark.parametrize(
    ("settings", "sentence"),
    [
        ({"pid": "service:other"}, snapshot("cannot affect n1, because it has `pid: service:other`: remove that key")),
        ({"entrypoint": "nothing"}, snapshot("cannot start n1: nothing cannot be executed: No such file or directory")),
    ],
    ids=["pid", "entrypoint"],
)
def test_a_service_that_cannot_be_intercepted_is_reported(
    trial: Trial, settings: dict[str, str], sentence: str
) -> None:
    describe(trial, {"store": RESTRICTED | settings, "other": RESTRICTED}, ["store"])
    results = run(trial, [at(1, "kill", power=True)])
    assert sentence in wording(results["reason"])


@pytest.mark.parametrize(("fault", "options"), [("kill", {}), ("kill", {"power": True}), ("pause", {})])
def test_a_service_is_hit_at_a_crash_point(trial: Trial, fault: str, options: dict[str, Any]) -> None:
    describe(trial, {"store": RESTRICTED}, ["store"])
    faults = [{fault: {"trigger": {"call": "sync"}, "for_seconds": 0.1, **options}}]
    results = run(trial, faults, replicas=1, duration_seconds=8)
    assert results["verdict"] == "valid", results["reason"]
    assert trial.has_happened('"effective":true', "n1 was held between `write /data/", "and `sync /data/")
