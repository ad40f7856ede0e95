"""A web application with three features that a fault can leave half done. The variable `fixed` repairs all of them.

It keeps its data in the PostgreSQL and the Redis of the host `$REPLICAS_db`. With the argument `worker`, it runs the jobs.
"""

import json
import os
import sys
import time
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

FIXED, DATABASE = os.environ["fixed"] == "true", os.environ["REPLICAS_db"]  # noqa: SIM112
broker = redis.Redis(os.environ.get("REDIS_HOST", DATABASE), retry=Retry(NoBackoff(), 0))


@contextmanager
def transaction():
    def execute(sql, *values):
        cursor = connection.execute(sql, values)
        return cursor.fetchall() if cursor.description else []

    with psycopg.connect(host=DATABASE, user="postgres") as connection:
        yield execute


def open_account(name):
    with transaction() as sql:
        sql("INSERT INTO accounts VALUES (%s, 100)", name)
    return 201, {}


def account(name):
    with transaction() as sql:
        ((balance,),) = sql("SELECT balance FROM accounts WHERE name = %s", name)
        ((payments,),) = sql("SELECT count(*) FROM payments WHERE account = %s", name)
    return 200, {"balance": balance, "payments": payments}


def pay(name, request_id=None):
    """Without the fix, the debit is committed before the payment is recorded."""
    with transaction() as sql:
        if request_id and sql("SELECT 1 FROM payments WHERE id = %s", request_id):
            return 200, {}
        sql("UPDATE accounts SET balance = balance - 10 WHERE name = %s", name)
        if FIXED:
            sql("INSERT INTO payments VALUES (%s, %s)", request_id, name)
            return 200, {}
    with transaction() as sql:
        sql("INSERT INTO payments VALUES (%s, %s)", request_id, name)
    return 200, {}


def submit(kind, name):
    with transaction() as sql:
        sql("INSERT INTO jobs VALUES (%s, %s, 'QUEUED', now())", name, kind)
    with suppress(redis.RedisError):
        broker.lpush("jobs", name)
    return 202, {}


def job(name):
    with transaction() as sql:
        rows = sql("SELECT status FROM jobs WHERE name = %s", name)
    return (200, {"status": rows[0][0]}) if rows else (404, {})


def run_job(name):
    with transaction() as sql:
        started = sql("UPDATE jobs SET status = 'RUNNING' WHERE name = %s AND status = 'QUEUED' RETURNING 1", name)
    if started:
        time.sleep(0.05)
        with transaction() as sql:
            sql("UPDATE jobs SET status = 'COMPLETED' WHERE name = %s AND status = 'RUNNING'", name)


def overdue_jobs():
    """Without the fix, nobody notices an `export` whose worker has died, or a `mail` whose message was lost."""
    with transaction() as sql:
        late = "created < now() - interval '0.8 s' AND (kind = %s OR %s)"
        sql(f"UPDATE jobs SET status = 'FAILED' WHERE status = 'RUNNING' AND {late}", "mail", FIXED)
        return [name for (name,) in sql(f"SELECT name FROM jobs WHERE status = 'QUEUED' AND {late}", "export", FIXED)]


def work():
    while True:
        try:
            message = broker.blpop(["jobs"], 0.3)
            for name in [message[1].decode()] if message else overdue_jobs():
                run_job(name)
        except (psycopg.Error, redis.RedisError):
            time.sleep(0.1)


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        function, *arguments = self.path.strip("/").split("/")
        try:
            status, body = globals()[function](*arguments) if function in globals() else (404, {})
        except psycopg.Error as error:
            status, body = 500, {"error": type(error).__name__}
        self.wfile.write(f"HTTP/1.0 {status} \r\nContent-Type: application/json\r\n\r\n{json.dumps(body)}".encode())

    do_GET = do_POST = respond


def create_tables():
    while True:
        with suppress(psycopg.Error), transaction() as sql:  # the database may still be starting
            sql("CREATE TABLE IF NOT EXISTS accounts (name text PRIMARY KEY, balance int)")
            sql("CREATE TABLE IF NOT EXISTS payments (id text, account text)")
            sql("CREATE TABLE IF NOT EXISTS jobs (name text PRIMARY KEY, kind text, status text, created timestamptz)")
            return
        time.sleep(0.1)


if sys.argv[1:] == ["worker"]:
    work()
create_tables()
ThreadingHTTPServer(("0.0.0.0", 8000), Handler).serve_forever()
