"""A primary with asynchronous copies, all in memory. Usage: memory_store.py ME REPLICA..."""

import os
import queue
import sys
import threading

import requests
from flask import Flask, jsonify, request

me, *replicas = sys.argv[1:]
primary = replicas[0]
data = {}
backlogs = {peer: queue.Queue() for peer in replicas if peer != me}
app = Flask(__name__)


def forward_to_primary():
    url = f"http://{primary}:8000{request.path}"
    response = requests.request(request.method, url, json=request.get_json(silent=True), timeout=1)
    return response.text, response.status_code


@app.get("/kv/<key>")
def read(key):
    if me != primary and os.environ.get("READ_FROM") == "primary":
        return forward_to_primary()
    return jsonify(data.get(key))


@app.put("/kv/<key>")
def write(key):
    if me != primary:
        return forward_to_primary()
    data[key] = request.json
    for backlog in backlogs.values():
        backlog.put(key)
    return "null"


@app.put("/copy/<key>")
def copy(key):
    data[key] = request.json
    return "null"


def replicate(peer):
    while True:
        key = backlogs[peer].get()
        try:
            requests.put(f"http://{peer}:8000/copy/{key}", json=data[key], timeout=1)
        except requests.RequestException:
            backlogs[peer].put(key)


for peer in backlogs:
    threading.Thread(target=replicate, args=(peer,), daemon=True).start()
app.run("0.0.0.0", 8000, threaded=True)
