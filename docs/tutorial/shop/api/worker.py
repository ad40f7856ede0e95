"""The shop's worker, which grants a credit for each redeemed coupon.

A notification only wakes the worker. Its jobs are the rows of `redemptions`, so it catches up after any failure.
"""

import os
import select
import signal
import sys
import time
from contextlib import closing

import psycopg2


def grant_credits(connection):
    connection.autocommit = True
    cursor = connection.cursor()
    cursor.execute("LISTEN redemptions")
    while True:
        connection.notifies.clear()
        cursor.execute("INSERT INTO credits SELECT id, coupon FROM redemptions ON CONFLICT DO NOTHING")
        while not connection.notifies:
            select.select([connection], [], [])
            connection.poll()


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    while True:
        try:
            # Keepalives reveal a connection that was lost without a reset.
            limits = {"connect_timeout": 2, "keepalives_idle": 2, "keepalives_interval": 1, "tcp_user_timeout": 4000}
            with closing(psycopg2.connect(os.environ["DATABASE_URL"], **limits)) as connection:
                grant_credits(connection)
        except psycopg2.Error as error:
            print("reconnecting:", *str(error).split(), file=sys.stderr)
            time.sleep(0.2)
