"""A pause stops all threads of a local replica, even if the thread that receives its signal does not run."""

import sys

import pytest

from rashomon.checking.history.faults import find_injections
from tests.support.file_store_runs import completed, run_until

pytestmark = pytest.mark.long

# The main thread waits in vfork for a child that is blocked on a FIFO. The kernel does not wake it for SIGSTOP.
WITH_BLOCKED_MAIN_THREAD = """
import ctypes, http.server, os, signal, threading

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b'"leader"')

    do_PUT = do_GET  # a run begins only after a write has succeeded

signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])  # it would make the other thread notice SIGSTOP
threading.Thread(target=http.server.HTTPServer(("0.0.0.0", 8000), Handler).serve_forever).start()
os.mkfifo("fifo")
libc = ctypes.CDLL(None)
actions = ctypes.create_string_buffer(1024)
libc.posix_spawn_file_actions_init(actions)
libc.posix_spawn_file_actions_addopen(actions, 9, b"fifo", os.O_RDONLY, 0)
libc.posix_spawn(None, b"/bin/true", actions, None, (ctypes.c_char_p * 2)(b"true"), None)
"""


def test_no_thread_of_a_paused_replica_responds(tmp_path):
    program = tmp_path / "program.py"
    program.write_text(WITH_BLOCKED_MAIN_THREAD)
    faults = {"pause": {"at_seconds": [0.2], "for_seconds": 0.1}}
    script = f"exec {sys.executable} -IS {program}"
    _, history = run_until(tmp_path, lambda events: completed(events, "heal"), script, faults=faults)
    (pause,) = find_injections(history)
    assert (pause.proof, pause.healing) == ("verified", "verified")
