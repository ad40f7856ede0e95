"""Projects whose replicas start on ports of localhost."""

from __future__ import annotations

import hashlib
import sys
from pathlib import Path
from typing import Any

import yaml

STORE = Path(__file__).with_name("localhost_store.py")


def write_store(project: Path) -> None:
    """Create the program `./store`."""
    program = project / "store"
    program.write_text(f"#!{sys.executable} -IS\n{STORE.read_text()}")
    program.chmod(0o755)


def files_of(directory: Path, *left_out: str) -> dict[str, object]:
    """Return the state of every entry below a directory, except for the top-level entries `left_out`."""
    states: dict[str, object] = {}
    for path in directory.rglob("*"):
        name = path.relative_to(directory)
        if name.parts[0] not in left_out:
            content = hashlib.sha256(path.read_bytes()).hexdigest() if path.is_file() else None
            states[str(name)] = (content, path.lstat().st_mode, path.lstat().st_mtime_ns)
    return states


def describe_operated_store(project: Path, *lines: str, **keys: Any) -> Path:
    """Write a description whose replicas are `operated_store.py`. A line that begins with a port has its arguments."""
    store = f"{sys.executable} -IS {STORE.with_name('operated_store.py')}"
    (project / "store").write_text(f'#!/bin/sh\nexec {store} "$@"\n')
    (project / "store").chmod(0o755)
    (project / "unseal").write_text(
        '#!/bin/bash\nexec 3<>/dev/tcp/127.0.0.1/$1\nprintf "GET /unseal HTTP/1.0\\r\\n\\r\\n" >&3\ncat <&3\n'
    )
    (project / "unseal").chmod(0o755)
    start = [{"run": f"./store {line}", "ports": [int(line[:4])]} if line[:4].isdigit() else line for line in lines]
    ports = [int(line[:4]) for line in lines if line[:4].isdigit()]
    operations = {
        "read": {"request": "GET /{key}", "result": ""},
        "write": {"request": "PUT /{key}", "body": "{value}"},
    }
    path = project / "store.yaml"
    path.write_text(yaml.safe_dump({"start": start, "http": {"port": ports, "operations": operations}, **keys}))
    return path
