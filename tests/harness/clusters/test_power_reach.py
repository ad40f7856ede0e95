"""Whether a power loss reached the data of small programs, which run under the call server."""

from __future__ import annotations

import sys
import time
from pathlib import Path

import pytest

from rashomon.checking.history.faults import RecordedInjection, find_injections
from rashomon.harness.clusters.call_connection import temporary_call_server
from rashomon.harness.clusters.disks.local import LocalDisks
from tests.support.wired import require_disk_errors

pytestmark = pytest.mark.long

VALUES = {index: str(3_000_001 + 3 * index) for index in range(30)}
STORE = """
import base64, hashlib, mmap, os, sqlite3, struct, sys, zlib
os.chdir(sys.argv[1]); elsewhere = sys.argv[2]
def append(name, data, sync=False):
    with open(name, "ab") as file:
        file.write(data); file.flush()
        if sync: os.fsync(file.fileno())
def replace(name, data, sync=False):
    append(name + ".new", data, sync); os.rename(name + ".new", name)
def mapped(name, data, maps={{}}):
    if name not in maps:
        file = os.open(name, os.O_RDWR | os.O_CREAT); os.ftruncate(file, 2**16); maps[name] = mmap.mmap(file, 2**16)
    maps[name].write(data)
def sql(mode, value, connections=[]):
    if not connections:
        connections.append(sqlite3.connect("db", isolation_level=None))
        connections[0].executescript(f"pragma journal_mode={{mode}}; create table pairs (key primary key, value)")
    connections[0].execute("replace into pairs values (?, ?)", (key, value))
def distractions():
    append("server.log", f"stored the value {{value}} at {{key}}\\n".encode())
    replace("pid", b"17"); replace("meta", b'{{"writes": %d, "last": %d}}' % (number, value), sync=True)
for number, value in enumerate({values}):
    key = f"k{{number % 7}}"; record = f"{{key}} {{value}}\\n".encode(); secret = hashlib.sha256(record).digest()
    {write}
os._exit(0)
"""


def lose_power(directory: Path, write: str) -> RecordedInjection:
    require_disk_errors()
    home, elsewhere = directory / "n1", directory / "elsewhere"
    home.mkdir()
    elsewhere.mkdir()
    disks = LocalDisks()
    with temporary_call_server(disks=True, undo=True) as disks.server:
        disks.before_start("n1", home, is_traced=True)
        disks.workload_began_at = time.time()
        program = STORE.format(values=list(map(int, VALUES.values())), write=write)
        disks.server.run("n1", [sys.executable, "-IBSc", program, str(home), str(elsewhere)]).check_returncode()
        disks.begin_crash(["n1"], VALUES)
        disks.lose_unsynced("n1")
    event = {"type": "ok", "process": "nemesis", "f": "inject", "fault": "kill", "number": 1, "time": 1}
    return find_injections([event | disks.describe_crash(["n1"], VALUES, loses_power=True)])[0]


@pytest.mark.parametrize(
    ("write", "file"),
    [
        ("append('journal', record, sync=True); distractions()", "journal"),
        ("append('journal', record)", "journal"),
        ("append('000003.log', struct.pack('<HQ', number, value), sync=True)", "000003.log"),
        ("append('journal', secret, sync=True)", "journal"),
        ("append('journal', b'2030-01-01 10:00:00 ' + secret.hex().encode() + b'\\n', sync=True)", "journal"),
        ("replace(key, zlib.compress(record), sync=True)", "k0"),
        ("mapped('data', record)", "data"),
        ("mapped('data-shm', secret)", "data-shm"),
        ("sql('wal', value)", "db-wal"),
        ("sql('wal', secret)", "db-wal"),
        ("sql('delete', str(value))", "db"),
        ("append('journal', record, sync=True); [append(elsewhere + '/a', b'[200]\\n') for _ in 'rw']", "journal"),
        ("append('journal', record, sync=True); append(elsewhere + '/log', b'INFO stored ' + record)", "journal"),
        (
            "append('journal', record, sync=True); append(elsewhere + '/a', record); os.unlink(elsewhere + '/a')",
            "journal",
        ),
    ],
)
def test_a_power_loss_reaches_ordinary_files(tmp_path: Path, write: str, file: str) -> None:
    reach = lose_power(tmp_path, write).power_reach
    assert reach is not None
    assert (reach.outcome, f"n1/{file}" in reach.files, "n1/server.log" in reach.files) == ("reached", True, False)


@pytest.mark.parametrize(
    "write",
    [
        "mapped(elsewhere + '/data', record)",
        "append(elsewhere + '/data', record)",
        "append(elsewhere + '/data', secret)",
        "append('index', secret, sync=True); append(elsewhere + '/data', b'PUT /k ' + secret.hex().encode() + b'\\n')",
        "replace(f'{elsewhere}/data-{value}', secret)",
        "append('journal', record, sync=True) if number % 5 else mapped(elsewhere + '/data', secret)",
        "append('journal', record, sync=True) if number % 5 else append(elsewhere + '/data', b'put the ' + record)",
    ],
)
def test_a_power_loss_does_not_reach_data_in_an_untracked_file(tmp_path: Path, write: str) -> None:
    reach = lose_power(tmp_path, f"distractions(); {write}").power_reach
    assert reach is not None
    assert reach.outcome == "untracked"
    assert all("/data" in file for file in reach.files)


@pytest.mark.parametrize(("descriptor", "outcome"), [(2, "reached"), (9, "untracked")])
def test_redirected_output_is_no_data_even_if_no_value_can_be_recognized(
    tmp_path: Path, descriptor: int, outcome: str
) -> None:
    redirect = f"os.dup2(os.open(elsewhere + '/log', os.O_WRONLY | os.O_CREAT | os.O_APPEND), {descriptor})"
    write = f"append('journal', secret, sync=True); {redirect}; os.write({descriptor}, b'ERROR: could not commit\\n')"
    reach = lose_power(tmp_path, write).power_reach
    assert reach is not None and reach.outcome == outcome


def test_logs_and_metadata_are_no_data(tmp_path: Path) -> None:
    reach = lose_power(tmp_path, "distractions()").power_reach
    assert reach is not None
    assert (reach.outcome, reach.files) == ("no data", ())


def test_the_history_records_which_values_were_discarded(tmp_path: Path) -> None:
    files = lose_power(tmp_path, "distractions(); append('journal', record, sync=number < 20)").crash_files
    assert files is not None
    file_by_name = {file.name: file for file in files.by_replica["n1"].files}
    assert file_by_name["journal"][1:] == (False, set(range(30)), set(range(20, 30)))
    assert file_by_name["server.log"].is_log
