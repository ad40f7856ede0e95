"""A grow-only set in the service `lww-kv`. Each node keeps writing its elements to its own key, and reading its peers' keys.

Bug `shared-key`: each `add` reads, extends and writes a single key, so that the last write discards concurrent additions.
"""

import random
import threading
import time

from messaging import Node, selected_bug, start_thread

node = Node()
shares_key = selected_bug("shared-key")
lock = threading.Lock()
elements = set()


def write(key, value):
    node.call_until_answered("lww-kv", {"type": "write", "key": key, "value": value})


@node.handler
def add(body, src):
    if shares_key:
        write("set", [*node.read("lww-kv", "set", []), body["element"]])
        return
    with lock:
        elements.add(body["element"])


@node.handler
def read(body, src):
    if shares_key:
        return {"value": node.read("lww-kv", "set", [])}
    with lock:
        return {"value": list(elements)}


def exchange_forever():
    while True:
        time.sleep(random.uniform(0.05, 0.1))
        if node.id is None:
            continue
        with lock:
            own = list(elements)
        write(node.id, own)  # also if nothing has changed, because an older write can win
        for peer in node.peers:
            received = node.read("lww-kv", peer, [])
            with lock:
                elements.update(received)


if not shares_key:
    start_thread(exchange_forever)
node.run()
