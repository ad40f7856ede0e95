"""A small web application with one race in each of its features. The variable `fixed` repairs all of them.

It keeps its data in the PostgreSQL or MariaDB and the Redis of the host `$REPLICAS_db`, or else in a local SQLite file.
"""

import json
import os
import sqlite3
import threading
import time
import uuid
from contextlib import closing, contextmanager, suppress
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, HTTPServer, ThreadingHTTPServer
from queue import Empty, SimpleQueue

FIXED, DATABASE = os.environ["fixed"] == "true", os.environ.get("REPLICAS_db")  # noqa: SIM112
idle, local_lock = SimpleQueue(), threading.Lock()
if os.environ.get("driver") == "pymysql":  # noqa: SIM112
    import pymysql as driver

    LOGIN = {"user": "root", "password": os.environ.get("MYSQL_PWD", ""), "database": "test"}
elif DATABASE:
    import psycopg as driver
    import redis

    LOGIN, cache = {"user": "postgres", "prepare_threshold": 2}, redis.Redis(os.environ.get("REDIS_HOST", DATABASE))


@contextmanager
def transaction():
    if not DATABASE:
        with closing(sqlite3.connect("data.db", timeout=10)) as connection, connection:
            connection.execute("BEGIN IMMEDIATE" if FIXED else "SELECT 1")
            yield lambda sql, *values: connection.execute(sql.replace("%s", "?"), values).fetchall()
        return
    try:
        connection = idle.get_nowait()
    except Empty:
        connection = driver.connect(host=DATABASE, **LOGIN)

    def execute(sql, *values):
        (cursor := connection.cursor()).execute(sql, values)
        return cursor.fetchall() if cursor.description else []

    try:
        yield execute
        connection.commit()
    finally:
        connection.rollback()
        idle.put(connection)


def create(name):
    with transaction() as sql:
        sql("INSERT INTO coupons VALUES (%s, 1, '')", name)
    return 201, {"id": name}


def show(name):
    with transaction() as sql:
        ((uses, state),) = sql("SELECT uses, state FROM coupons WHERE name = %s", name)
        credits = [{"id": credit} for (credit,) in sql("SELECT id FROM credits WHERE coupon = %s", name)]
    return 200, {
        "uses": uses,
        "state": state,
        "credits": credits,
        "at": str(datetime.now(UTC)),
        "etag": os.urandom(6).hex(),
    }


def redeem(name, lock=FIXED):
    with transaction() as sql:
        ((uses,),) = sql("SELECT uses FROM coupons WHERE name = %s" + " FOR UPDATE" * bool(lock and DATABASE), name)
        if not uses:
            return 409, {}
        time.sleep(0 if DATABASE else 0.01)
        sql("UPDATE coupons SET uses = %s WHERE name = %s", uses - 1, name)
        sql("INSERT INTO credits VALUES (%s, %s)", str(uuid.uuid4()), name)
    return 200, {}


def redeem_with_lease(name):
    """Correct as long as no request outlasts its lease."""
    while not cache.set(f"lock:{name}", 1, nx=True, px=700):
        time.sleep(0.01)
    try:
        return redeem(name, lock=False)
    finally:
        cache.delete(f"lock:{name}")


def redeem_with_short_lock(name):
    """The bug releases the lock in Redis before the commit."""
    while not cache.set(f"lock:{name}", 1, nx=True, ex=30):
        time.sleep(0.01)
    with transaction() as sql:
        ((uses,),) = sql("SELECT uses FROM coupons WHERE name = %s", name)
        if uses:
            sql("UPDATE coupons SET uses = %s WHERE name = %s", uses - 1, name)
            sql("INSERT INTO credits VALUES (%s, %s)", str(uuid.uuid4()), name)
        if not FIXED:
            cache.delete(f"lock:{name}")
    if FIXED:
        cache.delete(f"lock:{name}")
    return (200 if uses else 409), {}


def redeem_with_local_lock(name):
    """The bug relies on a lock that other replicas do not see."""
    with local_lock:
        return redeem(name)


def top_up(name):
    """The bug loses an update."""
    with transaction() as sql:
        ((uses,),) = sql("SELECT uses FROM coupons WHERE name = %s" + " FOR UPDATE" * FIXED, name)
        sql("UPDATE coupons SET uses = %s WHERE name = %s", uses + 10, name)
    return 200, {}


def grant_once(name):
    """The bug checks and then inserts. A row that does not exist cannot be locked, so the fix locks its name."""
    with transaction() as sql:
        if FIXED:
            sql("SELECT pg_advisory_xact_lock(hashtext(%s))", name)
        if sql("SELECT id FROM credits WHERE coupon = %s", name):
            return 409, {}
        sql("INSERT INTO credits VALUES (%s, %s)", str(uuid.uuid4()), name)
    return 201, {}


def retire(name, other):
    """One of the two coupons must remain. Snapshot isolation allows write skew, and the fix retries serializably."""
    while True:
        with suppress(driver.errors.SerializationFailure), transaction() as sql:
            sql(f"SET TRANSACTION ISOLATION LEVEL {'SERIALIZABLE' if FIXED else 'REPEATABLE READ'}")
            if len(sql("SELECT 1 FROM coupons WHERE name IN (%s, %s) AND state = ''", name, other)) < 2:
                return 409, {}
            sql("UPDATE coupons SET state = 'retired' WHERE name = %s", name)
            return 200, {}


def show_cached(name):
    """The bug lets a whole `expire` pass between the query and the refill of the cache."""
    if (state := cache.get(f"state:{name}")) is not None:
        return 200, {"state": state.decode()}
    with transaction() as sql:
        ((state,),) = sql("SELECT state FROM coupons WHERE name = %s" + " FOR SHARE" * FIXED, name)
        cache.set(f"state:{name}", state, ex=300)
    return 200, {"state": state}


def expire(name):
    with transaction() as sql:
        sql("UPDATE coupons SET state = 'expired' WHERE name = %s", name)
    cache.delete(f"state:{name}")
    return 200, {}


def claim(name):
    with transaction() as sql:
        if sql("SELECT 1 FROM coupons WHERE name = %s AND state <> ''" + " FOR UPDATE" * FIXED, name):
            return 409, {}
        changed = sql("UPDATE coupons SET state = 'taken' WHERE name = %s AND state = '' RETURNING 1", name)
    return (409 if FIXED and not changed else 200), {}


def order(name):
    with transaction() as sql:
        sql("UPDATE coupons SET state = 'ordered' WHERE name = %s", name)
        if not FIXED:
            cache.lpush("jobs", name)
    if FIXED:
        cache.lpush("jobs", name)
    return 202, {}


def work():
    """Ships orders, and polls a table in between."""
    while True:
        job = cache.blpop(["jobs"], 0.2)
        time.sleep(0.05)
        with transaction() as sql:
            sql("SELECT count(*) FROM credits WHERE coupon = ''")
            if job and sql("SELECT 1 FROM coupons WHERE name = %s AND state = 'ordered'", job[1].decode()):
                sql("UPDATE coupons SET state = 'shipped' WHERE name = %s", job[1].decode())


def top_up_later(name):
    """The job follows the response, and no idle worker reveals it."""
    threading.Timer(0.05, top_up, [name]).start()
    return 202, {}


def show_and_repair(name):
    """A second credit is visible only once."""
    response = show(name)
    with transaction() as sql:
        for credit in response[1]["credits"][1:]:
            sql("DELETE FROM credits WHERE id = %s", credit["id"])
    return response


def transfer(source, target):
    """Two opposite transfers deadlock, and PostgreSQL then aborts one of them."""
    with transaction() as sql:
        sql("UPDATE coupons SET uses = uses - 1 WHERE name = %s", source)
        sql("UPDATE coupons SET uses = uses + 1 WHERE name = %s", target)
    return 200, {}


def recount(name):
    with transaction() as sql:
        for _ in range(500):
            sql("UPDATE coupons SET uses = uses + 1 WHERE name = %s", name)
    return 200, {}


class Handler(BaseHTTPRequestHandler):
    def respond(self):
        function, *arguments = self.path.strip("/").split("/")
        try:
            status, body = globals()[function](*arguments) if function in globals() else (404, {})
        except Exception as error:
            status, body = 500, {"error": type(error).__name__}
        self.wfile.write(f"HTTP/1.0 {status} \r\nContent-Type: application/json\r\n\r\n{json.dumps(body)}".encode())

    do_GET = do_POST = respond


while True:
    try:
        with transaction() as sql:
            sql("CREATE TABLE IF NOT EXISTS coupons (name varchar(80) PRIMARY KEY, uses int, state text)")
            sql("CREATE TABLE IF NOT EXISTS credits (id text, coupon text)")
        break
    except driver.Error:  # the database is still starting
        time.sleep(0.1)
if os.environ.get("worker") == "true":  # noqa: SIM112
    threading.Thread(target=work, daemon=True).start()
server = HTTPServer if os.environ.get("threads") == "1" else ThreadingHTTPServer  # noqa: SIM112
server(("0.0.0.0", 8000), Handler).serve_forever()
