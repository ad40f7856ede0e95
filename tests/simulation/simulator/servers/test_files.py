"""What a server sees of files and of its machine is repeatable, and its disk can fail and lose power."""

from __future__ import annotations

import os
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from rashomon.faults.cluster import DiskState
from rashomon.harness.clusters.disks.reach import power_reach
from rashomon.harness.clusters.disks.survey import ValueSearch
from rashomon.simulation.virtual_time.audit import Audit
from tests.simulation.simulator.servers.support import Machines


def contents(machines: Machines) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in machines.site.machines["n1"].directory.iterdir()}


def set_disk(machines: Machines, state: DiskState) -> None:
    machines.disks["n1"].calls = replace(machines.disks["n1"].calls, state=state)


@pytest.mark.slow
def test_metadata_does_not_depend_on_the_real_file_system(machines: Machines) -> None:
    machines.python(
        "n1",
        """
        def create(name):
            os.close(os.open(name, os.O_CREAT | os.O_WRONLY))
            return os.stat(name)
        first = create("a")
        os.unlink("a")
        time.sleep(5)
        second = create("a")
        show(second.st_ino - first.st_ino, round(second.st_mtime - first.st_mtime), second.st_uid, oct(second.st_mode))
        names = [f"{number:0200}" for number in range(400)]
        os.mkdir("/tmp/many")
        for name in reversed(names):
            create(f"/tmp/many/{name}")
        os.chdir("/tmp/many")
        show(os.getcwd(), os.listdir(".") == names, os.listdir("/proc/self/task") == [str(os.getpid())])
        """,
    )
    assert machines.run() == ["5.0 s: 1 5 0 0o100755", "5.0 s: /tmp/many True True"]
    machines.python("n2", "show(os.listdir('/tmp'))")
    assert machines.run() == ["0.0 s: []"]


@pytest.mark.slow
def test_looking_up_the_user_does_not_depend_on_who_started_the_run(machines: Machines) -> None:
    machines.python("n1", "import pwd; show(pwd.getpwuid(0).pw_dir, os.environ['HOME'], list(open('/etc/shadow')))")
    assert machines.run() == ["0.0 s: /rashomon-node /rashomon-node []"]


@pytest.mark.slow
@pytest.mark.parametrize("cpus", [1, 3])
def test_a_server_sees_the_chosen_number_of_cpus(tmp_path: Path, cpus: int) -> None:
    with ExitStack() as cleanup:
        machines = Machines(tmp_path, cleanup, cpus=cpus)
        machines.execute("n1", "sh", "-c", "nproc; getconf _NPROCESSORS_ONLN; grep -c processor /proc/cpuinfo")
        assert machines.run() == [str(cpus)] * 3


@pytest.mark.slow
def test_calls_accept_the_virtual_id_of_the_process(machines: Machines) -> None:
    machines.python(
        "n1",
        """
        import ctypes, fcntl
        libc, pid, buffer = ctypes.CDLL(None), os.getpid(), ctypes.create_string_buffer(64)
        header, sets = (ctypes.c_int * 2)(0x20080522, pid), (ctypes.c_int * 7)(*[1] * 7)
        show(libc.capget(header, sets), header[1] == pid, list(sets), libc.capset(header, sets))
        sched_getattr, ioprio_get = 315, 252
        show(libc.syscall(sched_getattr, pid, buffer, 48, 0), libc.syscall(ioprio_get, 1, pid) >= 0)
        show(fcntl.fcntl(os.pipe()[0], fcntl.F_SETOWN, pid))
        """,
    )
    assert machines.run() == ["0.0 s: 0 True [0, 0, 0, 0, 0, 0, 1] 0", "0.0 s: 0 True", "0.0 s: 0"]


@pytest.mark.slow
def test_the_resolution_of_the_clock_can_be_measured_at_any_phase(machines: Machines) -> None:
    machines.python(
        "n1",
        """
        for phase in range(10):
            for _ in range(2):  # a thread yields at every 256th reading, either within a pair or before it
                time.sleep(0.001)
                while time.time_ns() // 100 % 10 != phase: pass
                assert any(time.time_ns() // 1000 != time.time_ns() // 1000 for _ in range(1000))
        show("measured")
        """,
    )
    assert machines.run() == ["0.0 s: measured"]


@pytest.mark.slow
def test_scripts_in_private_directories_see_only_virtual_paths(machines: Machines) -> None:
    commands = """
        cp /bin/sh /tmp/shell; cp /proc/sys/kernel/random/uuid id; wc -c < id
        printf '#!/tmp/shell -e\\necho $0 $- "$@"; cd /; test -e $0' > script; chmod +x script
        $PWD/script a 'b c'; ./script || true; cd /; /rashomon-node/script
    """
    program = machines.execute("n1", "/bin/sh", "-ec", commands)
    assert machines.run() == ["37", "/rashomon-run/n1/script e a b c", "./script e", "/rashomon-node/script e"]
    assert program.exit_code == 0


@pytest.mark.slow
def test_a_power_loss_keeps_exactly_what_was_synced(machines: Machines) -> None:
    (machines.site.machines["n1"].directory / "replaced").write_text("old")
    program = machines.python(
        "n1",
        """
        import mmap
        def create(name, flags=0): return os.open(name, os.O_CREAT | os.O_RDWR | flags)
        log = create("log", os.O_APPEND); os.write(log, b"synced "); os.fsync(log); os.write(log, b"lost")
        page = create("page"); os.write(page, b"aaaa"); os.fdatasync(page); os.pwrite(page, b"b", 1)
        os.write(create("synchronous", os.O_DSYNC), b"kept")
        os.write(create("temporary"), b"lost"); os.rename("temporary", "renamed")
        os.write(create("replaced", os.O_TRUNC), b"new")
        mapped = create("mapped"); os.write(mapped, b"aa"); mmap.mmap(mapped, 2)[0] = ord("b")
        time.sleep(100)
        """,
    )
    assert machines.run() == []
    machines.site.machines["n1"].kill(program)
    loss = machines.disks["n1"].roll_back(only_failed=False)
    expected = {"log": b"synced ", "page": b"aaaa", "synchronous": b"kept", "renamed": b"", "replaced": b"old"}
    assert contents(machines) == {**expected, "mapped": b"ba"}
    assert (loss.lost_bytes, list(loss.kept)) == (12, ["mapped"])


@pytest.mark.slow
def test_a_sync_that_a_kill_interrupts_guarantees_nothing(machines: Machines) -> None:
    set_disk(machines, DiskState(slow_ms=2000))
    source = "log = os.open('log', os.O_CREAT | os.O_WRONLY)\nwhile True: os.write(log, b'x'); os.fsync(log); show()"
    program = machines.python("n1", source)
    assert machines.run(5) == ["2.0 s:", "4.0 s:"]
    machines.site.machines["n1"].kill(program)
    machines.disks["n1"].roll_back(only_failed=False)
    assert contents(machines) == {"log": b"xx"}


def test_disk_errors_affect_only_the_directory_and_a_failed_sync_loses_its_data(machines: Machines) -> None:
    program = machines.python(
        "n1",
        """
        files = [os.open(name, os.O_CREAT | os.O_WRONLY) for name in ("log", "/tmp/log")]
        for data in (b"a", b"b", b"c"):
            show([(attempt(os.write, file, data), attempt(os.fsync, file)) for file in files])
            time.sleep(1)
        time.sleep(100)
        """,
    )
    lines = []
    for state in (DiskState(full=True), DiskState(sync_fails=True), DiskState()):
        set_disk(machines, state)
        lines += [line.partition(": ")[2] for line in machines.run(1)]
    assert lines == ["[('ENOSPC', None), (1, None)]", "[(1, 'EIO'), (1, None)]", "[(1, None), (1, None)]"]
    machines.site.machines["n1"].kill(program)
    machines.disks["n1"].roll_back(only_failed=True)
    assert contents(machines) == {"log": b"\0c"}


@pytest.mark.slow
@pytest.mark.parametrize("function", ["flock", "lockf"])
def test_a_program_waits_for_a_file_lock(machines: Machines, function: str) -> None:
    source = (
        f"import fcntl; fcntl.{function}(os.open('lock', os.O_CREAT | os.O_RDWR), fcntl.LOCK_EX); show(); time.sleep(1)"
    )
    for _ in range(2):
        machines.python("n1", source)
    assert machines.run() == ["0.0 s:", "1.0 s:"]


def test_signalfd_and_system_v_memory_work_across_a_fork(machines: Machines) -> None:
    machines.python(
        "n1",
        """
        import ctypes, select, signal
        libc = ctypes.CDLL(None); libc.shmat.restype = ctypes.c_void_p
        word = ctypes.c_int.from_address(libc.shmat(libc.shmget(7, 4096, 0o1600), None, 0))
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1, signal.SIGCHLD])
        mask = (1 << signal.SIGUSR1 - 1 | 1 << signal.SIGCHLD - 1).to_bytes(128, "little")
        signals = libc.signalfd(-1, mask, 0)
        if os.fork() == 0:
            time.sleep(1); word.value = 5; os.kill(os.getppid(), signal.SIGUSR1); time.sleep(1); os._exit(0)
        for _ in range(2):
            select.select([signals], [], [])
            show(signal.Signals(os.read(signals, 128)[0]).name, word.value)
        """,
    )
    assert machines.run() == ["1.0 s: SIGUSR1 5", "2.0 s: SIGCHLD 5"]


def _audit_of(directory: Path, source: str) -> str:
    audit = Audit()
    with ExitStack() as cleanup:
        machines = Machines(directory, cleanup, audit)
        program = machines.python("n1", f"{source}; time.sleep(100)")
        assert machines.run() == [] and program.process is not None
        program.process.add_memory_to(audit)
    return str(audit)


@pytest.mark.slow
def test_the_audit_is_the_same_in_any_directory_and_notices_outside_input(tmp_path: Path) -> None:
    (tmp_path / "system").mkdir()
    outside = tmp_path / "system" / "outside"
    source = (
        f"facts = [open(path).read() for path in ('/proc/self/maps', '/proc/self/stat', '{outside}')], os.stat('.')"
    )
    outside.write_text("a")
    os.utime(outside, (0, 0))
    first = _audit_of(tmp_path / "first", source)
    assert _audit_of(tmp_path / "much longer name", source) == first
    outside.write_text("b")
    os.utime(outside, (0, 0))
    assert _audit_of(tmp_path / "third", source) != first


@pytest.mark.slow
@pytest.mark.parametrize(
    ("write", "outcome", "file"),
    [
        ("os.write(create('data'), record)", "reached", "n1/data"),
        ("os.write(create('/tmp/data'), record)", "untracked", "n1:/tmp/data"),
        ("mapping('data').write(record[::-1])", "untracked", "n1/data"),
        ("mapping('/dev/shm/data').write(record[::-1])", "untracked", "n1:/dev/shm/data"),
    ],
)
def test_a_power_loss_reaches_only_tracked_data(machines: Machines, write: str, outcome: str, file: str) -> None:
    machines.world.begun = True
    program = machines.python(
        "n1",
        f"""
        import functools, mmap
        create = functools.cache(lambda name: os.open(name, os.O_CREAT | os.O_RDWR))
        @functools.cache
        def mapping(name): os.ftruncate(create(name), 4096); os.fsync(create(name)); return mmap.mmap(create(name), 4096)
        for value in range(1000001, 1000010):
            record = b"k1 %d\\n" % value
            os.write(create("log"), b"INFO stored " + record)
            {write}
        time.sleep(100)
        """,
    )
    assert machines.run() == []
    machines.disks["n1"].note_mappings(machines.site.machines["n1"].processes())
    machines.site.machines["n1"].kill(program)
    _, survey = machines.disks["n1"].crash(ValueSearch(list(map(str, range(1000001, 1000010))), 0), loses_power=True)
    reach = power_reach({"n1": survey}, has_tracers=True)
    assert (reach.outcome, reach.files) == (outcome, (file,))
