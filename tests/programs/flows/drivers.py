"""A payment that lowers a balance and adds a credit, in a process that also polls. The variable `style` says how it pays.

Unless `fixed` is true, a fault can separate the two changes.
"""

import json
import os
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, HTTPServer

import psycopg
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

FIXED = os.environ["fixed"] == "true"  # noqa: SIM112
STYLE = os.environ["style"]  # noqa: SIM112
HOST = os.environ["REPLICAS_db"]  # noqa: SIM112


class PreparedStatements:
    """Prepares all statements as soon as it has connected."""

    def __init__(self):
        self.connection = psycopg.connect(host=HOST, user="postgres", autocommit=True, prepare_threshold=0)
        self.connection.execute("CREATE TABLE IF NOT EXISTS debits (name text, memo text)")
        self.connection.execute("CREATE TABLE IF NOT EXISTS credits (name text)")
        self.pay("nobody")
        self.poll()

    def pay(self, name):
        debit = "INSERT INTO debits /* sesame */ VALUES (%s, 'sesame')"
        if FIXED:
            self.connection.execute(f"WITH paid AS ({debit}) INSERT INTO credits VALUES (%s)", [name, name])
        else:
            self.connection.execute(debit, [name])
            self.connection.execute("INSERT INTO credits VALUES (%s)", [name])

    def show(self, name):
        sql = "SELECT count(*) FROM {} WHERE name = %s"
        return [self.connection.execute(sql.format(table), [name]).fetchone()[0] for table in ("debits", "credits")]

    def poll(self):
        self.connection.execute("SELECT count(*) FROM pg_database")


class Scripts:
    def __init__(self):
        self.redis = redis.Redis(HOST, retry=Retry(NoBackoff(), 0), single_connection_client=True)

    def increment(self, *keys):
        self.redis.register_script("for _, key in ipairs(KEYS) do redis.call('incr', key) end")(keys)

    def pay(self, name):
        if FIXED:
            self.increment(f"debits:{name}", f"credits:{name}")
        else:
            self.increment(f"debits:{name}")
            self.increment(f"credits:{name}")

    def show(self, name):
        return [int(value or 0) for value in self.redis.mget(f"debits:{name}", f"credits:{name}")]

    def poll(self):
        self.increment("ticks")


class Pipelines(Scripts):
    def increment(self, *keys):
        with self.redis.pipeline() as pipeline:
            for key in keys:
                pipeline.incr(key)
            pipeline.execute()


class PayingPoll(Scripts):
    def poll(self):
        self.pay("account1")


class Publisher(Scripts):
    """Leaves the payment to the polling thread. The fix waits for RabbitMQ's confirmation."""

    def __init__(self):
        import pika

        super().__init__()
        self.channel = pika.BlockingConnection(pika.ConnectionParameters(HOST)).channel()
        self.channel.queue_declare("payments", durable=True)
        if FIXED:
            self.channel.confirm_delivery()

    def pay(self, name):
        self.channel.basic_publish("", "payments", name)

    def poll(self):
        with self.channel.connection:
            for delivery, _, name in self.channel.consume("payments"):
                self.redis.mset({b"debits:" + name: 1, b"credits:" + name: 1})
                self.channel.basic_ack(delivery.delivery_tag)


STORE_BY_STYLE = {
    "prepared": PreparedStatements,
    "scripts": Scripts,
    "pipelines": Pipelines,
    "paying poll": PayingPoll,
    "shared connection": PayingPoll,
    "publish": Publisher,
}


def connect():
    while True:
        with suppress(Exception):  # the server may still be starting
            return STORE_BY_STYLE[STYLE]()
        time.sleep(0.1)


def keep_polling(store):
    while True:
        try:
            store.poll()
            time.sleep(0.5)
        except Exception:
            store = connect()


class Handler(BaseHTTPRequestHandler):
    store = connect()

    def respond(self):
        name = self.path.rpartition("/")[2]
        status = 200
        body = {}
        try:
            if self.command == "POST":
                self.store.pay(name)
            elif name:
                body = dict(zip(("debits", "credits"), self.store.show(name), strict=True))
        except Exception:
            status = 500
            Handler.store = connect()
        self.wfile.write(f"HTTP/1.0 {status} \r\nContent-Type: application/json\r\n\r\n{json.dumps(body)}".encode())

    do_GET = do_POST = respond


threading.Thread(target=keep_polling, args=[Handler.store if STYLE == "shared connection" else connect()]).start()
HTTPServer(("0.0.0.0", 8000), Handler).serve_forever()
