"""Which file a system call changes. The calls are those of the test's own process, and are never executed."""

from __future__ import annotations

import ctypes
import mmap
import os
import struct
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from rashomon.harness.call_server import disks, files
from rashomon.harness.call_server.files import FileCall, FileLocation, as_ordinary_call
from rashomon.harness.call_server.notifications import SuspendedCall
from rashomon.harness.linux.seccomp import ArgumentTest
from rashomon.harness.linux.x86_64 import Syscall

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

CWD = 2**64 - 100
DATA = object()
"""Stands for a descriptor of the directory `data`."""
FILE = object()
"""Stands for a descriptor of the file `data/old`."""


class Process:
    """Describes calls of this process, which works in the directory of a replica."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        self.home = home
        self.location = FileLocation(str(home), ["evidence"])
        self._stack = stack
        self._buffers: list[ctypes.Array[ctypes.c_char]] = []

    def open(self, path: str | Path, flags: int = os.O_RDONLY) -> int:
        descriptor = os.open(path, flags)
        self._stack.callback(os.close, descriptor)
        return descriptor

    def map(self, descriptor: int, flags: int = mmap.MAP_SHARED) -> int:
        mapping = self._stack.enter_context(mmap.mmap(descriptor, mmap.PAGESIZE, flags))
        return ctypes.addressof(ctypes.c_char.from_buffer(mapping))

    def register(self, argument: object) -> int:
        if argument is DATA or argument is FILE:
            return self.open("data" if argument is DATA else "data/old")
        if isinstance(argument, int):
            return argument
        data = argument if isinstance(argument, bytes) else os.fsencode(str(argument).format(home=self.home))
        self._buffers.append(ctypes.create_string_buffer(data, len(data) + 256))
        return ctypes.addressof(self._buffers[-1])

    def call(self, name: str, *arguments: object) -> SuspendedCall:
        registers = [*map(self.register, arguments), *[0] * (6 - len(arguments))]
        return SuspendedCall(None, 0, os.getpid(), Syscall[name], registers)

    def change(self, name: str, *arguments: object) -> str | None:
        change = self.location.change_of(self.call(name, *arguments))
        return change and str(change)


@pytest.fixture
def process(tmp_path, monkeypatch):
    home = tmp_path.resolve() / "n1"
    for directory in ("data", "evidence", "../n10"):
        (home / directory).mkdir(parents=True)
    for name in ("data/old", "evidence/log", "../n10/other"):
        (home / name).write_bytes(bytes(mmap.PAGESIZE))
    monkeypatch.chdir(home)
    Path("absolute").symlink_to(home / "data")
    Path("data/link").symlink_to("old")
    Path("data/dangling").symlink_to("new")
    with ExitStack() as stack:
        yield Process(home, stack)


CHANGES = [
    (("OPEN", "data/new", os.O_CREAT), "create data/new"),
    (("OPEN", "data/new", os.O_CREAT | os.O_EXCL), "create data/new"),
    (("OPEN", "data/old", os.O_TRUNC), "truncate data/old"),
    (("OPEN", "data/link", os.O_TRUNC), "truncate data/old"),
    (("OPEN", "data/dangling", os.O_CREAT), "create data/new"),
    (("CREAT", "data/new"), "create data/new"),
    (("CREAT", "data/old"), "truncate data/old"),
    (("OPENAT", DATA, "new", os.O_CREAT), "create data/new"),
    (("OPENAT", CWD, "data/new", os.O_CREAT), "create data/new"),
    (("OPENAT", DATA, "{home}/new", os.O_CREAT), "create new"),
    (("OPENAT2", DATA, "new", struct.pack("QQ", os.O_CREAT, 0)), "create data/new"),
    (("MKDIR", "new/"), "create new"),
    (("MKDIRAT", DATA, "new"), "create data/new"),
    (("MKNOD", "new"), "create new"),
    (("MKNODAT", DATA, "new"), "create data/new"),
    (("LINK", "data/old", "new"), "create new"),
    (("LINKAT", CWD, "data/old", DATA, "new"), "create data/new"),
    (("SYMLINK", "data/old", "new"), "create new"),
    (("SYMLINKAT", "old", DATA, "new"), "create data/new"),
    (("RENAME", "data/old", "new"), "rename data/old to new"),
    (("RENAMEAT", DATA, "old", CWD, "new"), "rename data/old to new"),
    (("RENAMEAT2", CWD, "data/old", DATA, "new"), "rename data/old to data/new"),
    (("RENAME", "data/old", "../new"), "rename data/old to elsewhere"),
    (("RENAME", "../n10/other", "new"), "rename elsewhere to new"),
    (("RENAME", "absolute/link", "{home}/absolute/../new"), "rename data/link to new"),
    (("TRUNCATE", "data/link"), "truncate data/old"),
    (("UNLINK", "data/dangling"), "delete data/dangling"),
    (("UNLINK", "/proc/self/cwd/absolute/old"), "delete data/old"),
    (("UNLINKAT", DATA, "old"), "delete data/old"),
    (("RMDIR", "data"), "delete data"),
    *(((name, "data/link"), "write data/old") for name in ("SETXATTR", "REMOVEXATTR")),
    *(((name, "data/link"), "write data/link") for name in ("LSETXATTR", "LREMOVEXATTR")),
    *(((name, DATA, "link"), "write data/old") for name in ("SETXATTRAT", "REMOVEXATTRAT")),
    *(((name, FILE, 2), "write data/old") for name in ("WRITE", "WRITEV", "PWRITE64", "PWRITEV", "PWRITEV2")),
    *(((name, FILE), "write data/old") for name in ("SENDFILE", "FSETXATTR", "FREMOVEXATTR")),
    *(((name, DATA, 0, FILE), "write data/old") for name in ("SPLICE", "COPY_FILE_RANGE")),
    *(((name, FILE), "sync data/old") for name in ("FSYNC", "FDATASYNC", "SYNCFS", "SYNC_FILE_RANGE")),
    (("FSYNC", DATA), "sync data"),
    (("FTRUNCATE", FILE), "truncate data/old"),
    (("FALLOCATE", FILE, 1, 2), "write data/old"),
    (("FALLOCATE", FILE, 3), "truncate data/old"),
]


@pytest.mark.parametrize(("call", "expected"), CHANGES)
def test_a_change_reaches_the_server_and_is_named(process, call, expected):
    assert process.change(*call) == expected
    assert Syscall[call[0]] in files.TESTS_BY_CALL | disks.TESTS_BY_CALL


def test_the_filter_passes_every_fallocate_but_only_an_open_that_can_change_a_file():
    assert files.TESTS_BY_CALL[Syscall.FALLOCATE] == ()
    for number, position in ((Syscall.OPEN, 1), (Syscall.OPENAT, 2)):
        assert files.TESTS_BY_CALL[number] == [ArgumentTest(position, 0, os.O_CREAT | os.O_TRUNC, is_equal=False)]


@pytest.mark.parametrize(
    "call",
    [
        ("OPEN", "data/old", os.O_CREAT),
        ("OPEN", "data/new", os.O_TRUNC),
        ("OPEN", "data/old", os.O_CREAT | os.O_TRUNC | os.O_EXCL),
        ("OPEN", "data/dangling", os.O_CREAT | os.O_EXCL),
        ("OPEN", "data/dangling", os.O_CREAT | os.O_NOFOLLOW),
        ("MKDIR", "data"),
        ("MKDIR", "missing/new"),
        ("MKDIR", "../n10/new"),
        ("MKDIR", "evidence/new"),
        ("MKDIR", 1),
        ("RMDIR", "evidence"),
        ("UNLINK", "data/new"),
        ("RENAME", "data/new", "data/old"),
        ("RENAME", "../n10/other", "../new"),
        ("WRITE", 2**31 - 1),
        ("READ", FILE),
    ],
)
def test_a_call_that_fails_or_changes_another_file_is_no_change(process, call):
    assert process.change(*call) is None


@pytest.mark.parametrize(("flags", "may_create"), [(os.O_TRUNC, False), (os.O_TRUNC | os.O_CREAT, True)])
def test_an_open_says_whether_it_would_also_create_the_file(process, flags, may_create):
    change = process.location.change_of(process.call("OPEN", "data/old", flags))
    assert change == FileCall("truncate", ["data/old"], may_create)
    assert process.location.change_of(process.call("UNLINK", "data/old")) == FileCall("delete", ["data/old"], False)


def test_as_many_symbolic_links_are_followed_as_by_the_kernel(process):
    Path("0").symlink_to("data")
    for number in range(40):
        Path(str(number + 1)).symlink_to(str(number))
    assert process.change("UNLINK", "39/old") == "delete data/old"
    assert process.change("UNLINK", "40/old") is None


def test_proc_self_is_the_calling_process(process):
    with subprocess.Popen(["cat"], cwd="data", stdin=subprocess.PIPE) as child:
        resolved = files._resolve(child.pid, Path(), Path("/proc/self/cwd/old"), follows_link=False)
        assert resolved.samefile("data/old")


def test_a_directory_named_self_is_ordinary(process):
    Path("self").mkdir()
    assert process.change("MKDIR", "self/new") == "create self/new"


def test_only_files_and_directories_of_the_replica_have_names(process):
    os.mkfifo("fifo")
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w"):
        assert process.change("WRITE", writer) is None
    for path in ("fifo", "evidence/log", "../n10/other"):
        assert process.change("WRITE", process.open(path, os.O_RDWR)) is None
    assert process.change("FSYNC", process.open(".")) == "sync ."


@pytest.mark.parametrize(
    ("directory", "mounts", "expected"),
    [
        ("", {"/": True}, "write {home}/data/old"),
        ("", {"/": False, "{home}": True}, "write {home}/data/old"),
        ("", {"{home}/data": False, "/": True}, None),
        ("", {"{home}/dat": True}, None),
        ("{home}", {"/": True}, "write data/old"),
        ("{home}/data", {"/": True}, "write old"),
        ("{home}/evidence", {"/": True}, "write {home}/data/old"),
    ],
)
def test_the_innermost_mount_decides(process, directory, mounts, expected):
    mounts = {point.format(home=process.home): is_watched for point, is_watched in mounts.items()}
    process.location = FileLocation(directory.format(home=process.home), mounts=mounts)
    assert process.change("WRITE", FILE) == (expected and expected.format(home=process.home))


@pytest.mark.parametrize("mounts", [{}, {"/": True}])
@pytest.mark.parametrize("first", ["data/old", "../n10/other"])
def test_a_file_whose_first_name_is_gone_has_its_current_name(process, mounts, first):
    process.location.mounts = mounts
    descriptor = process.open(first)
    os.link(first, "data/second")
    Path(first).unlink()
    assert process.change("WRITE", descriptor) == "write data/second"
    assert process.change("FSYNC", descriptor) == "sync data/second"
    Path("data/second").rename("third")
    assert process.change("WRITE", descriptor) == "write third"


@pytest.mark.parametrize(("volume", "second"), [("data", "data/second"), ("/", "../n10/second")])
def test_another_name_is_sought_in_the_volumes_and_next_to_the_first(process, volume, second):
    process.location = FileLocation(mounts={str(process.home / volume): True})
    descriptor = process.open("../n10/other")
    os.link("../n10/other", second)
    Path("../n10/other").unlink()
    assert process.change("WRITE", descriptor) == f"write {Path(second).resolve()}"


@pytest.mark.slow
def test_a_file_without_a_name_belongs_to_the_directory_that_it_was_in(process):
    paths = ("data/old", "evidence/log", "../n10/other")
    descriptors = [process.open(path, os.O_RDWR) for path in paths]
    addresses = [process.map(descriptor) for descriptor in descriptors]
    for path in paths:
        Path(path).unlink()
    assert [process.change("WRITE", file) for file in descriptors] == ["write data/old (deleted)", None, None]
    assert [process.change("MSYNC", address, 1) for address in addresses] == ["sync data/old (deleted)", None, None]
    assert process.location._other_path_by_file == {}


def test_a_failed_search_is_bounded_and_not_repeated(process):
    process.location.max_searched_files = 1
    Path("data/deep").mkdir()
    descriptors = []
    for name in ("a", "b"):
        Path(name).touch()
        descriptors.append(process.open(name))
        os.link(name, f"data/deep/{name}")
        Path(name).unlink()
    assert [process.change("WRITE", file) for file in descriptors] == ["write a (deleted)", "write b (deleted)"]
    process.location.max_searched_files = 100
    assert [process.change("WRITE", file) for file in descriptors] == ["write data/deep/a", "write b (deleted)"]


def test_shared_memory_is_no_file(process):
    process.location.mounts = {"/": True}
    with os.fdopen(ctypes.CDLL(None).syscall(Syscall.MEMFD_CREATE, b"buffer", 0), "w") as memory:
        assert process.change("WRITE", memory.fileno()) is None


def test_the_directory_of_another_user_counts_only_if_it_is_the_replicas(process):
    other = process.home.with_name("n10")
    process.location.alias = str(other)
    descriptor = process.open(other / "other")
    assert process.change("WRITE", descriptor) is None
    Path("other").touch()
    assert process.change("WRITE", descriptor) is None
    (other / "other").unlink()
    assert process.change("WRITE", descriptor) is None
    process.home.with_name("alias").symlink_to(other)
    process.location.directory = str(process.home.with_name("alias"))
    assert process.change("WRITE", descriptor) == "write other (deleted)"


@pytest.mark.slow
def test_an_msync_names_the_shared_mapping_in_its_range(process):
    descriptor = process.open("data/old", os.O_RDWR)
    address = process.map(descriptor)
    size = mmap.PAGESIZE
    ranges = [(address, 1), (address + size - 1, 1), (address - 1, 2), (address - 1, 1), (address + size, 1)]
    assert [process.change("MSYNC", *range_) for range_ in ranges] == [*["sync data/old"] * 3, None, None]
    assert process.change("MSYNC", process.map(descriptor, mmap.MAP_PRIVATE), 1) is None


def submission(process, opcode, count=1):
    request = struct.pack("12xIH2xI", 7, opcode, process.register(FILE))
    return process.call("IO_SUBMIT", 0, count, struct.pack("Q", process.register(request)))


@pytest.mark.parametrize(("opcode", "name"), [(1, "PWRITEV2"), (2, "FSYNC"), (3, "FDATASYNC"), (8, "PWRITEV2")])
def test_an_io_submit_counts_as_its_first_request(process, opcode, name):
    call = submission(process, opcode)
    ordinary = as_ordinary_call(call)
    assert (ordinary.number, ordinary.arguments[1:]) == (Syscall[name], [0, 0, 0, 0, 7])
    assert process.location.change_of(call) == FileCall("sync" if "SYNC" in name else "write", ["data/old"])


def test_an_io_submit_that_reads_or_is_invalid_is_no_change(process):
    invalid = process.call("IO_SUBMIT", 0, 1, 1)
    for call in (submission(process, 0), submission(process, 1, count=0), invalid):
        assert as_ordinary_call(call) == call
        assert process.location.change_of(call) is None


@pytest.mark.parametrize("call", [("IO_SUBMIT", 0, 1, 1), ("UNLINK", "data/old"), ("WRITE", FILE), ("MSYNC", 0, 1)])
def test_a_thread_that_has_ended_changes_nothing(process, call):
    assert process.location.change_of(process.call(*call)._replace(tid=2**22 + 1)) is None
