"""Tells users how to install the software that a built-in system description needs."""

from __future__ import annotations

_MARIADB = "the Debian package mariadb-server and the Python package PyMySQL"
_REQUIREMENTS_BY_SYSTEM = {
    "consul": "the program `consul`",
    "etcd": "the program `etcd` from the Debian package etcd-server",
    "galera": _MARIADB,
    "mariadb": _MARIADB,
    "mongodb": "the program `mongod` and the Python package pymongo",
    "nats": "the Debian package nats-server and the Python package nats-py",
    "postgresql": (
        "the Debian packages postgresql and etcd-server, the Python package psycopg, and a virtual environment "
        "/opt/rashomon/patroni-VERSION with the Python packages patroni, python-etcd and psycopg"
    ),
    "postgresql-plain": "the Debian package postgresql and the Python package psycopg",
    "pysyncobj": (
        "a virtual environment /opt/rashomon/pysyncobj-VERSION with the Python packages pysyncobj, flask and waitress"
    ),
    "redis": "the Debian packages redis-server and redis-sentinel, and the Python package redis",
    "tarantool": "the Debian package tarantool and the Python package tarantool",
    "vault": "the program `vault`",
    "zookeeper": "the Debian package zookeeper and the Python package kazoo",
}


def install_advice(system: str) -> str:
    """Return the software that a built-in system needs and how to install it, to append to an error message.

    `scripts/install-systems` is not part of the installed package, so the advice also names the packages.
    """
    requirements = _REQUIREMENTS_BY_SYSTEM.get(system, "additional software")
    return (
        f" (the system {system} needs {requirements}; in a clone of the Rashomon repository, "
        f"`sudo scripts/install-systems {system}` installs what it needs)"
    )
