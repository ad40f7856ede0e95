"""A replicated key-value store over HTTP: a Flask service that keeps its data in the Raft library PySyncObj."""

from __future__ import annotations

import os
import random
import sys
from typing import Any

from flask import Flask, Response, jsonify, request
from pysyncobj import SyncObj, SyncObjConf, SyncObjConsumer, replicated
from waitress import serve

ME = os.environ["ME"]
LOCAL_READS, SNAPSHOT_ENTRIES, STATE_KB = sys.argv[1] == "true", int(sys.argv[2]), int(sys.argv[3])
PEERS = [f"{name}:4321" for name in os.environ["REPLICAS"].split() if name != ME]


class ReplicatedStore(SyncObjConsumer):  # type: ignore[misc]  # PySyncObj has no annotations
    def __init__(self) -> None:
        super().__init__()
        self.data: dict[str, Any] = {}  # snapshots include only attributes set after `super().__init__()`
        self.other_data = random.Random(1).randbytes(STATE_KB * 1000)  # padding that makes snapshots slow

    @replicated  # type: ignore[untyped-decorator]
    def read(self, key: str) -> Any:
        return self.data.get(key)

    @replicated  # type: ignore[untyped-decorator]
    def write(self, key: str, value: Any) -> None:
        self.data[key] = value

    @replicated  # type: ignore[untyped-decorator]
    def cas(self, key: str, old: Any, new: Any) -> bool:
        if self.data.get(key) != old:
            return False
        self.data[key] = new
        return True

    @replicated  # type: ignore[untyped-decorator]
    def delete(self, key: str) -> None:
        self.data.pop(key, None)


store = ReplicatedStore()
files = {"journalFile": "journal", "fullDumpFile": "dump"}
settings = SyncObjConf(connectionRetryTime=0.5, logCompactionMinEntries=SNAPSHOT_ENTRIES, **files)
replica = SyncObj(f"{ME}:4321", PEERS, settings, consumers=[store])
app = Flask(__name__)
app.url_map.merge_slashes = False  # a key may begin with a slash


@app.get("/kv/<path:key>")
def read(key: str) -> Response:
    return jsonify(store.data.get(key) if LOCAL_READS else store.read(key, sync=True, timeout=1))


@app.put("/kv/<path:key>")
def write(key: str) -> Response:
    return jsonify(store.write(key, request.json, sync=True, timeout=1))


@app.delete("/kv/<path:key>")
def delete(key: str) -> Response:
    return jsonify(store.delete(key, sync=True, timeout=1))


@app.post("/kv/<path:key>")
def cas(key: str) -> Response:
    return jsonify(store.cas(key, *request.json, sync=True, timeout=1))


@app.get("/role")
def role() -> Response:
    status = replica.getStatus()
    return jsonify("leader" if status["leader"] == status["self"] else "follower")


serve(app, host="0.0.0.0", port=8000, threads=16)
