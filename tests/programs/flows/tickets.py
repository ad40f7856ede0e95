"""A help desk on Redis, which connects at its first request.

`POST /ACTION/ID` calls a function, and `GET /ID` shows the ticket.
A file `unlocked` in the directory of the description removes the lock from `close`.
"""

import json
import os
import random
import threading
import time
from contextlib import nullcontext, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import redis

store = redis.Redis("n2", decode_responses=True, retry=None)
queue = redis.Redis(os.environ.get("QUEUE", "n2"), decode_responses=True, retry=None)
is_unlocked = Path(os.environ["HERE"], "unlocked").exists()
errors = []
broken_connections = []
hurrying = threading.Lock()
overlaps = []


def create(ticket):
    if broken_connections and broken_connections.pop():
        raise redis.ConnectionError
    store.hset(ticket, "reference", random.random())


def close(ticket):
    with nullcontext() if is_unlocked else store.lock(f"lock:{ticket}", sleep=0.02):
        if not store.hget(ticket, "closed"):
            store.hset(ticket, "closed", 1)
            store.hincrby(ticket, "mails")


def vote(ticket):
    queue.lpush("votes", ticket)


def reopen(ticket):
    vote(ticket)
    time.sleep(0.15)
    store.hset(ticket, "votes", 0)


def review(ticket):
    store.set("reviews", store.rpush("reviewed", ticket))


def count_votes():
    while True:
        with suppress(redis.RedisError):
            _, ticket = queue.brpop("votes")
            time.sleep(0.05)
            votes = int(store.hget(ticket, "votes") or 0)
            time.sleep(0.05)
            store.hset(ticket, "votes", votes + 1)
        time.sleep(0.01)


def assign(ticket):
    store.hsetnx(ticket, "owner", random.choice(["ann", "ann", "ann", "bob"]))
    store.hincrby(ticket, "assignments")


def schedule(ticket):
    """Write a value that changes only once, after the first fault."""
    store.hset(ticket, mapping={"scheduled": 1, "shift": "late" if errors else "early"})


def pooled(ticket):
    """After a fault, the second `create` gets a broken connection."""
    try:
        store.hset(ticket, "pooled", 1)
    except redis.RedisError:
        broken_connections[:] = [True, False]
        raise


def hurry(ticket):
    """The first overlap only changes a harmless value for good. The fourth and later ones lose an update."""
    if is_alone := hurrying.acquire(blocking=False):
        time.sleep(0.05)
        hurrying.release()
    else:
        overlaps.append(ticket)
    store.hset(ticket, "shift", "busy" if overlaps else "calm")
    if is_alone or len(overlaps) < 4:
        store.hincrby(ticket, "reminders")


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        *action, ticket = self.path[1:].split("/")
        status = 200
        body = {}
        try:
            if action:
                globals()[action[0]](ticket)
            elif ticket:
                body = store.hgetall(ticket) | {"reviews": store.get("reviews")}
        except redis.RedisError:
            status = 500
            errors.extend(name for name in action if name == "schedule")
        content = json.dumps(body)
        self.wfile.write(f"HTTP/1.0 {status} \r\nContent-Length: {len(content)}\r\n\r\n{content}".encode())

    do_GET = do_POST = respond


for _ in range(int(os.environ.get("WORKERS", "2"))):
    threading.Thread(target=count_votes, daemon=True).start()
ThreadingHTTPServer(("", 8000), Handler).serve_forever()
