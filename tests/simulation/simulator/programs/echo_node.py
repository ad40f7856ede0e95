"""An echo node with a choice of behaviors and mistakes, named by its argument. The tests copy it, and add a shebang."""

import json
import os
import sys
import time

MODE = sys.argv[1] if len(sys.argv) > 1 else ""
me, nodes, waiting = "", [], {}


def send(dest, body, src=None):
    line = json.dumps({"src": src or me, "dest": dest, "body": body})
    is_flushed = MODE != "unflushed" and (MODE != "only-init-flushed" or body["type"] == "init_ok")
    print(line, end="" if MODE == "no-newline" else "\n", flush=is_flushed)


def reply(request, **body):
    send(request["src"], {"type": request["body"]["type"] + "_ok", "in_reply_to": request["body"]["msg_id"], **body})


def next_node():
    return nodes[(nodes.index(me) + 1) % len(nodes)]


def send_wrong_output(request, mode):
    """Print the wrong output of this mode. Return False if the mode has none."""
    body = request["body"]
    if mode == "print":
        print("got \x1b[31man echo", flush=True)
    elif mode == "python-dict":
        print({"src": me}, flush=True)
    elif mode == "body-only":
        print(json.dumps({"type": "echo_ok"}), flush=True)
    elif mode == "no-src":
        print(json.dumps({"src": None, "dest": me, "body": {"type": "hello"}}), flush=True)
    elif mode == "empty-dest":
        send("", {"type": "hello"})
    elif mode == "no-in-reply-to":
        send(request["src"], {"type": "echo_ok", "echo": body["echo"]})
    elif mode == "text-in-reply-to":
        send(request["src"], {"type": "echo_ok", "in_reply_to": str(body["msg_id"])})
    elif mode == "constant-in-reply-to":
        reply(request, in_reply_to=1, echo=body["echo"])
    elif mode == "wrong-shape":
        reply(request)
    elif mode == "unknown-destination":
        send("n7", {"type": "hello"})
    elif mode == "not-swapped":
        print("  ")  # a blank line is not a mistake
        send(me, {"type": "echo_ok", "in_reply_to": body["msg_id"]}, request["src"])
    elif mode == "wrong-echo":
        reply(request, echo="wrong")
    else:
        return False
    return True


def exit_or_loop(mode):
    """Crash, exit or loop forever, if the mode says so."""
    if mode == "crash":
        raise KeyError("no such thing")
    if mode == "exit":
        sys.exit(0)
    elif mode == "flood":
        while True:
            send(next_node(), {"type": "noise"})
    elif mode == "deaf":
        while True:
            send(me, {"type": "noise", "padding": "x" * 1_000_000})
            time.sleep(0.001)  # in virtual time, no message arrives until the node waits
    elif mode == "endless-line":
        while True:
            os.write(1, b"x" * 1_000_000)


def on_echo(request):
    exit_or_loop(MODE)
    if MODE == "ignore" or send_wrong_output(request, MODE):
        return
    body = request["body"]
    if MODE == "forward" and "hops" not in body:
        send(next_node(), {**body, "hops": 1}, src=request["src"])
    elif MODE in ("via-service", "via-self", "via-peer"):
        waiting[len(waiting)] = request
        target = {"via-service": "lin-tso", "via-self": me, "via-peer": next_node()}[MODE]
        send(target, {"type": "ts", "msg_id": len(waiting) - 1})
    else:
        if MODE == "chatty":
            os.write(2, b"a line of the log\n" * 1000)
        elif MODE == "gossip":
            send(next_node(), {"type": "gossip"})
        reply(request, echo=body["echo"])


for line in sys.stdin:
    message = json.loads(line)
    kind = message["body"]["type"]
    if kind == "init":
        me, nodes = message["body"]["node_id"], message["body"]["node_ids"]
        with open("starts", "a+") as starts:  # noqa: PTH123
            starts.write("x")
            print(f"I am {me} of {nodes}, start {starts.tell()}", file=sys.stderr, flush=True)
        if MODE == "before-init":
            print(json.dumps({"src": None, "dest": me, "body": {"type": "hello"}}), flush=True)
        if MODE == "hang":
            time.sleep(1000)
        if MODE != "no-init":
            reply(message)
    elif kind == "echo":
        on_echo(message)
    elif kind == "ts":
        reply(message)
    elif kind == "ts_ok":
        original = waiting[message["body"]["in_reply_to"]]
        reply(original, echo=original["body"]["echo"])
