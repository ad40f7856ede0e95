#!/usr/bin/env python3
"""A broadcast node with threads. It sends each value from a client to all peers, and repeats it until the peer acknowledges it.

Bug `no-retries`: each value is sent only once.
"""

import random
import threading
import time
from collections import defaultdict

from messaging import Node, selected_bug, start_thread

node = Node()
changed = threading.Condition()
seen = set()
unacknowledged_by_peer = defaultdict(set)


@node.handler
def topology(body, src):
    pass


@node.handler
def broadcast(body, src):
    with changed:
        seen.add(body["message"])
        for peer in node.peers:
            unacknowledged_by_peer[peer].add(body["message"])
            node.send(peer, {"type": "gossip", "messages": [body["message"]]})
        changed.notify()


@node.handler
def gossip(body, src):
    with changed:
        seen.update(body["messages"])
    node.send(src, {"type": "ack", "messages": body["messages"]})


@node.handler
def ack(body, src):
    with changed:
        unacknowledged_by_peer[src].difference_update(body["messages"])


@node.handler
def read(body, src):
    with changed:
        return {"messages": list(seen)}


def retry_forever():
    while True:
        with changed:
            changed.wait_for(lambda: any(unacknowledged_by_peer.values()))
        time.sleep(random.uniform(0.3, 0.5))
        with changed:
            for peer, values in unacknowledged_by_peer.items():
                if values:
                    node.send(peer, {"type": "gossip", "messages": list(values)})


if not selected_bug("no-retries"):
    start_thread(retry_forever)
node.run()
