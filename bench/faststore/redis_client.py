"""A client for Redis without a library, which would cost more CPU time than the harness."""

import json
import socket
from typing import Any


class Client:
    def connect(self, host: str, timeout: float) -> None:
        self._socket = socket.create_connection((host, 6379), timeout)
        self._responses = self._socket.makefile("rb")

    def read(self, key: str) -> Any:
        header = self._send(f"GET {key}")
        return None if header == b"$-1\r\n" else json.loads(self._responses.readline())

    def write(self, key: str, value: int) -> None:
        self._send(f"SET {key} {value}")

    def close(self) -> None:
        self._responses.close()
        self._socket.close()

    def _send(self, command: str) -> bytes:
        self._socket.sendall(f"{command}\r\n".encode())
        if not (line := self._responses.readline()).startswith((b"+", b"$")):
            raise ConnectionError(line.decode())
        return line
