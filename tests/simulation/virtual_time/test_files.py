"""Descriptors, files, sockets and random bytes."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from rashomon.simulation.virtual_time.affinity import on_one_cpu
from tests.simulation.virtual_time.support import Start, python, shell


@pytest.mark.slow
def test_random_bytes_ids_and_the_order_of_threads_follow_from_the_seed(start: Start) -> None:
    source = """
        import _thread
        order = []
        for number in range(8): _thread.start_new_thread(order.append, (number,))
        time.sleep(1)
        print(os.urandom(8), open("/dev/urandom", "rb").read(8), open("/dev/random", "rb").read(8), sep="\\n")
        print(open("/proc/sys/kernel/random/uuid").read().strip(), (hash("text"), id(order)), order, sep="\\n")
        print(os.getpid(), os.getppid(), _thread.get_native_id(), os.readlink("/proc/self"), sep="\\n")
    """
    first, again, other = (start(python(source), seed).run() for seed in (1, 1, 2))
    assert first == again
    assert len(first) == 10
    assert not set(first) & set(other)


@pytest.mark.slow
@pytest.mark.parametrize("replace", ["os.close(old); assert os.dup(new) == old", "os.dup2(new, old)"])
def test_a_reused_descriptor_names_the_new_file(start: Start, replace: str) -> None:
    source = f"""
        import select
        (old, old_writer), (new, new_writer) = os.pipe(), os.pipe()
        def wait(): show(bool(select.select([old], [], [], 1)[0]))
        os.write(old_writer, b"old"); wait()
        {replace}
        wait()
        os.write(new_writer, b"new"); wait()
        os.close(new_writer); show(os.read(old, 9), os.read(old, 9))
        try: os.write(old_writer, b"lost")
        except BrokenPipeError: show("broken")
    """
    expected = ["0.0 s: True", "1.0 s: False", "1.0 s: True", "1.0 s: b'new' b''", "1.0 s: broken"]
    assert start(python(source)).run() == expected


@pytest.mark.slow
def test_files_survive_a_kill(start: Start, tmp_path: Path) -> None:
    source = """
        with open(os.path.abspath("new"), "w") as file:
            file.write(os.getcwd()); file.flush(); os.fsync(file)
        os.rename(os.path.realpath("new"), os.path.abspath("state"))
        input()
    """
    node = start(python(source), directory=tmp_path)
    assert node.run() == []
    node.process.kill()
    assert start(["cat", "state"], directory=tmp_path).run() == ["/rashomon-node"]


@pytest.mark.slow
def test_the_directory_can_be_reached_one_name_at_a_time(start: Start, tmp_path: Path) -> None:
    assert start(shell("cd / && cd -P rashomon-node && mkdir -p $PWD/a/b"), directory=tmp_path).run() == []
    assert (tmp_path / "a" / "b").is_dir()


@pytest.mark.slow
def test_more_input_than_a_pipe_holds_passes_through_a_pipeline(start: Start) -> None:
    node = start(shell("sleep 1; cat | cat"))
    node.process.send(b"x" * 1_000_000)
    node.run(0.5)
    assert node.process.buffered_bytes > 0
    assert node.run() == ["x" * 1_000_000]
    node.process.close_input()
    node.run()
    assert node.process.exit_code == 0


@pytest.mark.slow
def test_processes_of_a_node_can_use_a_unix_socket_in_its_directory(start: Start) -> None:
    source = """
        import socket
        assert socket.if_nameindex()  # a netlink request, as libraries for UUIDs make
        server, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
        server.bind(os.path.abspath("s")); server.listen()
        if os.fork():
            show(len(server.accept()[0].recv(500_000, socket.MSG_WAITALL)))
        else:
            time.sleep(1); client.connect(os.path.abspath("s")); client.sendall(bytes(500_000))
    """
    assert start(python(source)).run() == ["1.0 s: 500000"]


def test_processes_of_a_node_can_use_a_named_pipe_in_its_directory(start: Start) -> None:
    assert start(shell("mkfifo p; exec 3<>p; (sleep 1; echo hello >&3) & head -n 1 <&3")).run() == ["hello"]


@pytest.mark.long
def test_time_passes_during_a_flood(start: Start) -> None:
    assert 1000 < len(start(shell("while :; do echo flood; done")).run(0.025)) < 10_000


@pytest.mark.slow
def test_the_harness_keeps_no_descriptors_and_regains_its_cpus(start: Start) -> None:
    descriptors, cpus = set(Path("/proc/self/fd").iterdir()), os.sched_getaffinity(0)
    with on_one_cpu():
        node = start(shell("/bin/true; cat | cat"))
        node.run()
        node.process.kill()
    assert len(set(Path("/proc/self/fd").iterdir())) <= len(descriptors)
    assert os.sched_getaffinity(0) == cpus


def test_an_audit_gets_the_first_cpu() -> None:
    first = min(os.sched_getaffinity(0))
    with on_one_cpu(always_first=True):
        assert os.sched_getaffinity(0) == {first}


def test_edge_cases_have_the_results_of_the_manual_pages(start: Start) -> None:
    source = """
        import ctypes, errno
        def attempt(function, *arguments, **options):
            try: print(function(*arguments, **options))
            except OSError as error: print(errno.errorcode[error.errno])
        (reader, _), (_, writer) = os.pipe(), os.pipe()
        attempt(os.readv, reader, [bytearray()])
        attempt(os.splice, reader, writer, 1, flags=os.SPLICE_F_NONBLOCK)
        ctypes.CDLL(None, use_errno=True).recv(reader, b"x", 1, 0); print(errno.errorcode[ctypes.get_errno()])
        attempt(os.getrandom, 1, 64)
        attempt(os.sched_getaffinity, os.getpid() + 1000)
        attempt(os.setpgid, 0, -1)
        attempt(os.setpgid, 0, 0)
        os.symlink("/sys/fs/cgroup", "link"); attempt(os.readlink, "link")
    """
    expected = ["0", "EAGAIN", "ENOTSOCK", "EINVAL", "ESRCH", "EINVAL", "EPERM", "/sys/fs/cgroup"]
    assert start(python(source)).run() == expected
