"""The process that keeps the checkpoints of a store inside a container, and its client in the harness.

Requests and responses are lines of JSON on standard input and output. The first request creates the store. The process exits
when its input closes, and thus also if the harness is killed.
"""

from __future__ import annotations

import json
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any

from rashomon.flows.checkpoints.files import FileStore
from rashomon.flows.checkpoints.redis_keys import RedisStore
from rashomon.flows.checkpoints.store import RETRY_SECONDS, USE_FLOWS, CheckpointStore, RestoreError

_RESPONSE_SECONDS = 300.0
"""The first checkpoint copies whole volumes."""
_STORES: dict[str, Callable[..., CheckpointStore]] = {"files": FileStore, "keys": RedisStore}


class HelperError(RestoreError):
    def __init__(self, title: str, reason: str) -> None:
        super().__init__(f"{title} cannot be restored ({reason}): fix that, or {USE_FLOWS}")
        self.reason = reason


class HelperStore(CheckpointStore):
    """A store in the process that `command` starts. `creation` has the kind of store, followed by its arguments."""

    def __init__(self, title: str, command: Sequence[str], creation: Sequence[object]) -> None:
        super().__init__()
        self._title = title
        self._process = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            bufsize=0,
            start_new_session=True,  # only the harness should receive Ctrl-C
        )
        self._send(creation)

    def save(self, number: int) -> list[str]:
        return list(self._call("save", number))

    def restore(self, number: int) -> None:
        self._call("restore", number)

    def reset(self) -> None:
        self._call("reset")

    def close(self) -> None:
        with self._process:
            self._process.kill()

    def _send(self, request: Sequence[object]) -> None:
        assert self._process.stdin is not None
        with suppress(OSError):  # the process has exited, and its output says why
            self._process.stdin.write(json.dumps(request).encode() + b"\n")

    def _call(self, *request: object) -> Any:
        assert self._process.stdout is not None
        self._send(request)
        poller = select.poll()
        poller.register(self._process.stdout, select.POLLIN)
        output = b""
        while not output.endswith(b"}\n"):
            if not poller.poll(_RESPONSE_SECONDS * 1000):
                self._process.kill()
                raise HelperError(self._title, f"the helper did not respond within {_RESPONSE_SECONDS:g} s")
            if not (chunk := self._process.stdout.read(65536)):
                last_line = output.decode(errors="replace").strip().rpartition("\n")[2]
                raise HelperError(self._title, f"the helper has exited: {last_line or 'no output'}")
            output += chunk
        response = json.loads(output.splitlines()[-1])
        if "error" in response:
            raise HelperError(self._title, response["error"])
        self.unrestored = response["unrestored"]
        self.left_out = response["left_out"]
        return response["result"]


def _respond(store: CheckpointStore, method: str, *arguments: int) -> dict[str, object]:
    deadline = time.monotonic() + RETRY_SECONDS
    while True:
        try:
            result = getattr(store, method)(*arguments)
        except RestoreError as error:
            return {"error": str(error)}
        except OSError as error:  # the server is restarting, or a worker has changed a directory
            if time.monotonic() > deadline:
                return {"error": (error.strerror or str(error)).lower()}
            time.sleep(0.02)
        else:
            return {"result": result, "unrestored": store.unrestored, "left_out": store.left_out}


def main() -> None:
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    kind, *arguments = json.loads(sys.stdin.readline())
    store = _STORES[kind](*arguments)
    for line in sys.stdin:
        sys.stdout.write(json.dumps(_respond(store, *json.loads(line))) + "\n")
        sys.stdout.flush()
