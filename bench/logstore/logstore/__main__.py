"""Serve the store in the working directory until SIGTERM or SIGINT."""

import argparse
import signal
import threading
from pathlib import Path

from .bugs import bug_list
from .server import Server
from .store import Store

POLL_SECONDS = 0.05
STOP_SIGNALS = {signal.SIGTERM, signal.SIGINT}


def main() -> None:
    parser = argparse.ArgumentParser(prog="logstore", description=__doc__)
    parser.add_argument("--bug", type=bug_list, default="", help="comma-separated names of bugs to switch on")
    parser.add_argument("--host", default="0.0.0.0")
    parser.add_argument("--port", type=int, default=8000)
    arguments = parser.parse_args()

    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    store = Store(Path.cwd(), arguments.bug)
    with Server((arguments.host, arguments.port), store) as server:
        listener = threading.Thread(target=server.serve_forever, args=(POLL_SECONDS,), daemon=True)
        listener.start()
        signal.sigwait(STOP_SIGNALS)
        store.begin_stop()
        server.shutdown()
    store.finish_stop()


if __name__ == "__main__":
    main()
