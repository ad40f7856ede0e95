"""Each property on which the serial trials agree is compared, and nothing else is.

`RASHOMON_STATES=1000` generates more applications.
"""

from __future__ import annotations

import base64
import itertools
import json
import os
import random
import uuid
from datetime import UTC, datetime, timedelta, timezone
from email.utils import formatdate

import pytest

from tests.support.flow_histories import Payments

pytestmark = pytest.mark.long

DAY = 86400
IDS = {
    "small": lambda rng, number: number,
    "near two billion": lambda rng, number: 2_026_000_000 + number,
    "prefixed": lambda rng, number: f"INV-{number:04}",
    "uuid": lambda rng, number: str(uuid.UUID(int=rng.getrandbits(128))),
    "base64": lambda rng, number: base64.urlsafe_b64encode(rng.randbytes(18)).decode(),
    "snowflake": lambda rng, number: (10**11 + number) << 22 | rng.getrandbits(22),
}
TIMES = {
    "iso": lambda time: datetime.fromtimestamp(time, UTC).isoformat(),
    "local minutes": lambda time: f"{datetime.fromtimestamp(time, timezone(timedelta(hours=5.5))):%Y-%m-%d %H:%M}",
    "mail": lambda time: formatdate(time, usegmt=True),
    "seconds": int,
    "milliseconds": lambda time: int(time * 1000),
}
AMOUNTS = (7, 2 * 1024**3, 1_800_000_500, 1_900_000_000_000)
NAMES = ("balance", "tokens_used", "secret_count", "password_resets")


class Application:
    """An account with two invoices, and one more for each payment."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.habits = {
            "ids": self.rng.choice(list(IDS)),
            "numbers": self.rng.choice(list(IDS)),
            "times": self.rng.choice(list(TIMES)),
            "amount": self.rng.choice(AMOUNTS),
            "amount type": self.rng.choice((int, str)),
            "name": self.rng.choice(NAMES),
            "number name": self.rng.choice(("number", "access_token")),
            "layout": self.rng.choice(("array", "by id", "json text")),
            "history": self.rng.choice(("none", "with unique", "without unique")),
            "seconds": self.rng.choice((0.02, 0.4, 7)),
        }
        self.time = TIMES[self.habits["times"]]
        self.sequence = itertools.count(1)
        self.invoices = []

    def state(self, run, count, damage=None):
        habits = self.habits
        rows = [self.invoice(run, position) for position in range(2 + count)]
        account = {
            habits["name"]: habits["amount type"](habits["amount"] - count),
            "paid_until": self.time(run.now + 30 * DAY * count),
            "trial_ends": self.time(1_930_000_000 + DAY * count),
            "api_key": f"key-for-plan-{count}",
            "last_invoice_id": rows[-1]["id"],
        }
        if damage:
            DAMAGES[damage](self, run, account, rows)
        self.invoices = rows if habits["history"] == "none" else self.invoices + rows
        shown = self.rng.sample(self.invoices, len(self.invoices))
        layouts = {"array": shown, "by id": {str(row["id"]): row for row in shown}, "json text": json.dumps(shown)}
        return {"account": account, "invoices": layouts[habits["layout"]], "trace": self.rng.randbytes(8).hex()}

    def invoice(self, run, position):
        number = next(self.sequence)
        return {
            "id": IDS[self.habits["ids"]](self.rng, number),
            self.habits["number name"]: IDS[self.habits["numbers"]](self.rng, number),
            "customer": "ann" if self.habits["history"] == "without unique" else run.unique,
            "item": "abcd"[position],
            "price": 10 * position,
            "created": self.time(run.now),
            "memo": f"Order {number + 500} has {position} parts",
        }


def change_amount(app, run, account, rows):
    account[app.habits["name"]] = app.habits["amount type"](app.habits["amount"] - 1)


def swap_prices(app, run, account, rows):
    first, second = rows[:2]
    first["price"], second["price"] = second["price"], first["price"]


def duplicate_number(app, run, account, rows):
    rows[-1][app.habits["number name"]] = rows[-2][app.habits["number name"]]


DAMAGES = {
    "amount": change_amount,
    "swap": swap_prices,
    "duplicate": duplicate_number,
    "relative time": lambda app, run, account, rows: account.update(paid_until=app.time(run.now + 30 * DAY)),
    "fixed time": lambda app, run, account, rows: account.update(trial_ends=app.time(1_930_000_000 + DAY)),
    "secret": lambda app, run, account, rows: account.update(api_key="key-for-plan-1"),
    "reference": lambda app, run, account, rows: account.update(last_invoice_id=rows[0]["id"]),
    "null": lambda app, run, account, rows: rows[0].update(created=None),
    "number in text": lambda app, run, account, rows: rows[0].update(memo=rows[0]["memo"].replace("has 0", "has 1")),
}


@pytest.mark.parametrize("seed", range(int(os.environ.get("RASHOMON_STATES", "8"))))
def test_each_damage_is_a_finding_and_an_undamaged_state_is_valid(seed):
    print("seed", seed, Application(seed).habits)

    def verdict(damage):
        app = Application(seed)
        result = Payments(app.state, seconds=app.habits["seconds"]).search(lambda run: app.state(run, 2, damage))
        print(damage, result.findings[0].sentence if result.findings else result.sentence)
        return result.verdict

    assert verdict(None) == "valid"
    assert [damage for damage in DAMAGES if verdict(damage) != "violation"] == []
