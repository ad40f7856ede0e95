"""A market with one lamp in stock, for the tests of recordings. `MODES` lists its bugs and variants.

oversell   a checkout does not lock the stock
split      a checkout commits the stock before the order
careless   restocking and reserving overwrite a concurrent change
memory     logins are kept in memory instead of Redis
expiring   a login lasts for 25 requests
limited    each user may check out only once in the life of the process
"""

import os
import secrets
from collections import Counter
from pathlib import Path

import psycopg
import pymysql
import redis
from flask import Flask, abort, flash, g, get_flashed_messages, jsonify, redirect, request

MODES = os.environ["MODES"].split()
IS_MYSQL = os.environ["DATABASE"] == "mariadb"
SCHEMA = """
CREATE TABLE IF NOT EXISTS products (id int PRIMARY KEY, stock int, holder text);
CREATE TABLE IF NOT EXISTS carts (id serial PRIMARY KEY, owner text, product_id int);
CREATE TABLE IF NOT EXISTS orders (id serial PRIMARY KEY, owner text, product_id int);
INSERT INTO products SELECT 1, 1, '' WHERE NOT EXISTS (SELECT * FROM products)
"""
app = Flask(__name__)
app.secret_key = secrets.token_hex(16)
logins = {} if "memory" in MODES else redis.Redis("cache", decode_responses=True)
uses = Counter()


def connect():
    if IS_MYSQL:
        return pymysql.connect(host="mariadb", user="root", password=os.environ["DB_PASSWORD"], database="test")
    return psycopg.connect(host="postgresql", user="postgres", password=os.environ["DB_PASSWORD"], sslmode="disable")


def sql(statement, *values):
    if "database" not in g:
        g.database = connect()
    cursor = g.database.cursor()
    cursor.execute(statement, values)
    return cursor.fetchone() if cursor.description else None


def user():
    login = request.cookies.get("login", "")
    name, _, token = (logins.get(login) or "").partition(" ")
    uses[login] += 1
    if token != request.headers.get("X-CSRF-Token") or ("expiring" in MODES and uses[login] > 25):
        abort(401)
    return name


@app.teardown_request
def disconnect(error):
    if "database" in g:
        g.database.close()


@app.post("/login")
def log_in():
    login = secrets.token_hex(16)
    token = secrets.token_hex(16)
    logins[login] = f"{request.json['name']} {token}"
    print("login:", request.json, login, flush=True)
    response = jsonify(csrf_token=token)
    response.set_cookie("login", login)
    return response


@app.post("/carts")
def create_cart():
    (cart,) = sql("INSERT INTO carts (owner, product_id) VALUES (%s, %s) RETURNING id", user(), request.json["product"])
    g.database.commit()
    return {"id": cart}, 201


@app.post("/carts/<int:cart>/checkout")
def check_out(cart):
    name = user()
    uses[name] += 1
    if "limited" in MODES and uses[name] > 1:
        abort(429)
    (product,) = sql("DELETE FROM carts WHERE id = %s AND owner = %s RETURNING product_id", cart, name) or abort(404)
    lock = "" if "oversell" in MODES else "FOR UPDATE"
    if sql(f"SELECT stock FROM products WHERE id = %s {lock}", product)[0] < 1:
        return {"error": "sold out"}, 409
    sql("UPDATE products SET stock = stock - 1 WHERE id = %s", product)
    if "split" in MODES:
        g.database.commit()
    Path("/receipts", name).touch(exist_ok=False)  # fails unless the files are restored
    sql("INSERT INTO orders (owner, product_id) VALUES (%s, %s)", name, product)
    g.database.commit()
    return {"ordered": True}, 201


@app.post("/restock")
def restock():
    (stock,) = sql("SELECT stock FROM products")
    condition = "" if "careless" in MODES else f"WHERE stock = {stock}"
    is_saved = sql(f"UPDATE products SET stock = %s {condition} RETURNING id", stock + 1)
    g.database.commit()
    flash("Saved. This cannot be undone." if is_saved else "Someone else was faster.")
    return redirect("/")


@app.post("/reserve")
def reserve():
    lock = "" if "careless" in MODES else "FOR UPDATE"
    (holder,) = sql(f"SELECT holder FROM products {lock}")
    if not holder:
        sql("UPDATE products SET holder = %s", request.headers["X-User"])
        g.database.commit()
    flash("Sold out." if holder else "It is yours.")
    return redirect("/")


@app.get("/")
def home():
    return f"<p>{get_flashed_messages()}</p><a>Report an error</a>"


with connect() as database:
    for statement in SCHEMA.split(";"):
        database.cursor().execute(statement)
    database.commit()
app.run("0.0.0.0", 8000)
