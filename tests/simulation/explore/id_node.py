"""A node for `unique-ids` that counts in a file, and tells its peers about each ID. Its argument selects a bug.

forgets       keeps the counter in memory
crashes       fails at its third request; alone, it fails at its first request with another error
stalls        rejects all requests after it has missed a message from a peer
duplicates    counts backward when it receives a message for the second time
clock         counts from zero again if the wall clock goes back
outside       always returns the number of times that it was started in any run
untraceable   exits at once in virtual time
"""

import json
import os
import sys
import time

bug = sys.argv[1] if len(sys.argv) > 1 else ""
counter_file = os.open("counter", os.O_CREAT | os.O_WRONLY | os.O_APPEND)
count = 0 if bug == "forgets" else os.fstat(counter_file).st_size
name, peers, last_by_peer, is_stalled, last_time = "", [], {}, False, 0.0
if bug == "outside":
    with open(sys.argv[0] + ".starts", "a") as file:  # noqa: PTH123 (pathlib is slow to import)
        starts = file.write("x") + file.tell()
if bug == "untraceable":
    with open("/proc/self/status") as file:  # noqa: PTH123
        assert "TracerPid:\t0" in file.read()


def send(dest, **body):
    print(json.dumps({"src": name, "dest": dest, "body": body}), flush=True)


for line in sys.stdin:
    message = json.loads(line)
    source, body = message["src"], message["body"]
    if body["type"] == "init":
        name, peers = body["node_id"], [peer for peer in body["node_ids"] if peer != body["node_id"]]
        send(source, type="init_ok", in_reply_to=body["msg_id"])
    elif body["type"] == "issued":
        step = body["count"] - last_by_peer.get(source, 0)
        last_by_peer[source] = body["count"]
        is_stalled = is_stalled or (bug == "stalls" and step > 1)
        count -= bug == "duplicates" and step == 0
    elif is_stalled:
        send(source, type="error", code=11, in_reply_to=body["msg_id"])
    else:
        if bug == "clock" and time.time() < last_time:
            count = 0
        count, last_time = count + os.write(counter_file, b"x"), time.time()
        if bug == "crashes" and peers[0] and count == 3:
            raise OverflowError(f"{name} has no more IDs")
        for peer in peers:
            send(peer, type="issued", count=count)
        send(source, type="generate_ok", id=starts if bug == "outside" else [name, count], in_reply_to=body["msg_id"])
