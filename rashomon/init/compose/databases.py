"""Fits a built-in client to the database cluster in a compose file, and finds what the cluster lacks for a test."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from rashomon.common.text import list_names
from rashomon.harness.systems.compose.file import preview_compose_file
from rashomon.harness.systems.compose.format import ComposeService, Project
from rashomon.harness.systems.compose.roles import Role, database_of, visible_settings
from rashomon.init.compose.choice import Group, Guess, is_standby, replica_set, size_of
from rashomon.init.compose.logins import Login, login_of, sentinel_login
from rashomon.init.compose.ports import sentinel_port

_REPLICATION = re.compile(
    r"(?i)replicaof|slaveof|replication|replica.set|replset|standby|primary|master|cluster|patroni|spilo|repmgr|"
    r"autoctl|basebackup|\.(sh|sql)\b|initdb"
)
_TLS = re.compile(
    r"(?im)^[^#\n]*(listen.client.urls(=|:? +)\W?https:|--tlsMode[= ]require|mode: requireTLS|--tls(verify)?\s|"
    r"require.secure.transport(?!=(off|0))|REDIS_TLS_ENABLED=yes|(--|^)port 0\b)"
)
_OLD_MONGODB = re.compile(r"\bmongo(db)?:([23]|4\.[0-3]|4-xenial)\b")
_MYSQL_SQL = 'sql() { $(command -v mariadb || echo mysql) -h $1 -P $2 -u root -Ne "$3" ${4:-}; }'
_MYSQL_FOLLOW = """\
position=$(sql 127.0.0.1 $source_port 'SHOW BINARY LOG STATUS' 2>/dev/null || sql 127.0.0.1 $source_port 'SHOW MASTER STATUS')
[ "$position" ] || { echo "n1 has no binary log: start it with --log-bin"; exit 1; }
set -- $position
to="SOURCE_HOST='n1', SOURCE_PORT=$source_port, SOURCE_USER='root', SOURCE_PASSWORD='$MYSQL_PWD', SOURCE_CONNECT_RETRY=1"
to="$to, SOURCE_LOG_FILE='$1', SOURCE_LOG_POS=$2"
follow() {  # MariaDB, and MySQL before 8.0.23, know only the second form
  sql $1 $2 "STOP REPLICA; CHANGE REPLICATION SOURCE TO $to, GET_SOURCE_PUBLIC_KEY=1; START REPLICA" 2>/dev/null ||
    sql $1 $2 "STOP SLAVE; CHANGE MASTER TO $(echo "$to" | sed s/SOURCE_/MASTER_/g); START SLAVE"
  sleep 1
}"""
_MYSQL_WAIT = """\
# A replica that starts to replicate later may never get the table.
connected=$(sql 127.0.0.1 $source_port "SELECT count(*) FROM information_schema.processlist WHERE command LIKE 'Binlog Dump%'")
[ $connected -ge $((COUNT - 1)) ] || { echo "only $connected replicas replicate from n1"; exit 1; }"""


@dataclass
class ClientFit:
    """How a built-in client differs from its original, and what the user has to know about that."""

    client_class: str = ""
    """The class to use, if not the one that the built-in system uses."""
    leader_role: str = ""
    options: dict[str, Any] = field(default_factory=dict)
    constants: dict[str, Any] = field(default_factory=dict)
    """New values for constants in the client's file."""
    logins: dict[str, Login] = field(default_factory=dict)
    """The logins by the name of their constant."""
    login_by_replica: dict[str, Login] = field(default_factory=dict)
    """The logins of the replicas that have their own password."""
    assemble: str | None = None
    remarks: list[str] = field(default_factory=list)
    missing: list[str] = field(default_factory=list)
    """A sentence for each thing that the user has to add before a run makes sense."""


@dataclass
class DatabaseServices:
    """The replicas of a database in a compose file."""

    project: Project
    guess: Guess
    replicas: Group
    port_by_replica: Mapping[str, int]

    @property
    def settings(self) -> str:
        """The commands, variables and configuration files of all replicas, without comments."""
        text = "\n".join(f"{service.settings}\n{service.configuration}" for service in self.replicas)
        return re.sub(r"(?m)^\s*#.*", "", text)

    def with_role(self, role: Role) -> Group:
        return [service for service in self.guess.services if self.guess.roles[service.name] is role]

    @property
    def has_setup_job(self) -> bool:
        """Whether a job may form the cluster."""
        return any(
            database_of(job) or any(map(job.uses, self.replicas)) or "build" in job.keys
            for job in self.with_role(Role.JOB)
        )

    @property
    def may_replicate(self) -> bool:
        """Whether anything in the file may set up replication. The contents of scripts and images are unknown."""
        return self.has_setup_job or any(map(_may_follow, self.replicas[1:] or self.replicas))


def _may_follow(service: ComposeService) -> bool:
    """Return whether a server may start to replicate by itself."""
    mounts = " ".join(mount["target"] for mount in service.keys.get("volumes", ()))
    instructions = f"{service.base_image} {service.settings} {mounts} {service.dockerfile}"
    return bool(
        ("build" in service.keys and not service.dockerfile)
        or _REPLICATION.search(re.sub(r"\S*\.(conf|cnf)\b", "", instructions))
        or re.search(r"(?m)^\s*(replicaof|slaveof|primary_conninfo)\b", service.configuration)
    )


def _absent_files(services: DatabaseServices) -> list[str]:
    """Return the configuration files that the replicas expect in a mount, but that neither exist nor are generated."""
    scripts = " ".join(service.settings for service in services.guess.services if service not in services.replicas)
    absent = []
    for service in services.replicas:
        targets = tuple(mount["target"] for mount in service.keys.get("volumes", ()))
        for path in service.command:
            is_mounted = path.endswith((".conf", ".cnf")) and path.startswith(targets)
            is_generated = service.command.count(path) > 1 or path.rpartition("/")[2] in scripts
            if is_mounted and not is_generated and not service.configuration.strip():
                absent.append(f"{path} of {service.name}")
    return absent


def _has_only_local_root(services: DatabaseServices) -> bool:
    """Return whether MySQL is installed in the image of a distribution, and nothing visible creates an account."""
    first = services.replicas[0]
    is_distribution = re.match(r"(ubuntu|debian|alpine|centos|rockylinux|almalinux|fedora)(:|$)", first.base_image)
    accounts = r"(?i)\bgrant\b|create user|init.file|\.(sh|sql)\b"
    has_accounts = re.search(accounts, f"{services.settings}\n{first.dockerfile}")
    return bool(is_distribution) and not has_accounts and not services.has_setup_job


def _connects_through_host(services: DatabaseServices) -> bool:
    """Return whether the cluster is formed from ports that the replicas publish on the user's machine."""
    members = [*services.replicas, *services.with_role(Role.SENTINEL), *services.with_role(Role.JOB)]
    text = "\n".join(
        f"{service.settings} {service.keys.get('healthcheck')}\n{service.configuration}" for service in members
    )
    text = re.sub(r"(?im)^\s*#.*|advertise.client.urls[= ]\S+", "", text)
    published = re.findall(r"\d+", str([service.keys.get("ports") for service in services.replicas]))
    return any(port in published for port in re.findall(r"host\.docker\.internal[: ](\d+)", text))


def fit_client(client: str, services: DatabaseServices) -> ClientFit:
    """Return the changes with which the built-in `client` works with the services."""
    logins = [login_of(service, services.project, client) for service in services.replicas]
    login = next((login for login in logins if login.source), logins[0])
    fit = ClientFit(logins={"LOGIN": login}, assemble=login.assemble(services.port_by_replica))
    if client in _FITTERS:
        _FITTERS[client](fit, services)
    if client in ("galera", "mariadb") and not login.source and _has_only_local_root(services):
        fit.missing.append(
            "The servers seem to come from a package, whose root can log in only locally: "
            "create an account in `assemble`, and put it into the client's `LOGIN`."
        )
    if absent := _absent_files(services):
        fit.missing.append(f"Cannot read {list_names(absent, 2)}: create the configuration, and run `init` again.")
    if _connects_through_host(services):
        fit.missing.append(
            "The servers reach each other through host.docker.internal, but a test publishes no ports: "
            "use the services' names and their own ports in the Compose file."
        )
    if _TLS.search(services.settings):
        fit.missing.append("The servers require TLS: add it to the client's connections, with the certificates.")
    return fit


def _require_replication(fit: ClientFit, services: DatabaseServices) -> None:
    if size_of(services.replicas) > 1 and not services.may_replicate:
        fit.missing.append("Nothing in the file sets up replication: add the commands to the description's `assemble`.")


def is_consul_on_loopback(service: ComposeService) -> bool:
    """Return whether a Consul agent keeps its default client address, which other containers cannot reach."""
    settings = visible_settings(service)
    if settings is None or "agent" not in service.command:
        return False
    return not re.search(r"(?i)\s--?client\b|client_(addr|interface)|\baddresses\b", settings)


def _fit_etcd(fit: ClientFit, services: DatabaseServices) -> None:
    image = services.replicas[0].base_image
    version = re.search(r":v?([23])\.(\d+)", image)
    if version and version[1] == "2":
        fit.missing.append("The client needs the API of etcd 3: use a newer image.")
    elif version and int(version[2]) < 3:
        fit.constants["API"] = "/v3alpha/"
    elif (version and version[2] == "3") or re.fullmatch(r"quay\.io/coreos/etcd(:latest)?", image):
        fit.constants["API"] = "/v3beta/"


def _fit_galera(fit: ClientFit, services: DatabaseServices) -> None:
    if not re.search(r"(?i)wsrep.(sync.wait\W+[1-9]|causal.reads(?!\W+(0|off)))", services.settings):
        fit.remarks.append("Galera allows stale reads. To exclude them, start the servers with --wsrep-sync-wait=1.")


def _fit_mariadb(fit: ClientFit, services: DatabaseServices) -> None:
    scripts = " ".join(f"{job.keys} {job.file_text}" for job in services.with_role(Role.JOB))
    is_group = re.search(r"(?i)group.replication|dba\.create_?cluster", f"{services.settings} {scripts}")
    if is_standby(services.replicas[0]) and not is_group:
        fit.missing.append(
            f"The client would write to {services.replicas[0].name}, which seems to be a replica: "
            "name the source first in `replicas`."
        )
    if size_of(services.replicas) == 1:
        return
    fit_source_with_replicas(fit)
    login = fit.logins["LOGIN"]
    instances = [service for service in services.replicas for _ in range(service.instances)]
    for replica, service in zip(services.port_by_replica, instances, strict=False):
        own_login = login_of(service, services.project, "mariadb")
        if own_login.password not in ("", login.password):
            fit.login_by_replica[replica] = own_login
    # The script that starts replication logs in to all servers with the password of n1.
    has_other_user = any(other.user != login.user for other in fit.login_by_replica.values())
    if has_other_user or (fit.login_by_replica and not services.may_replicate):
        fit.missing.append("The servers have different passwords, but the test needs one login: give them the same.")
    if is_group:
        fit.options["source"] = "group"
        fit.remarks = [
            "All operations go to the primary of the group. With `local_reads: true`, all members serve reads."
        ]
    else:
        fit.remarks.insert(0, f"The source is taken to be n1, which is {services.replicas[0].name}.")
    # Only root can set up replication, and see the connections of replicas. The members of a group have none.
    if is_group or login.user != "root" or "mysqlsh" in scripts:
        _require_replication(fit, services)
        return
    steps = [_MYSQL_WAIT, f"sql 127.0.0.1 $source_port {shlex.join([login.create_table, login.database])}"]
    if not services.may_replicate:
        fit.remarks.append("Nothing in the file sets up replication, so the description's `assemble` does.")
        followers = [
            f"follow {replica} {port}" for replica, port in services.port_by_replica.items() if replica != "n1"
        ]
        steps = [_MYSQL_FOLLOW, *followers, *steps]
    fit.assemble = "\n".join(
        [
            f"export MYSQL_PWD={login.password_in_shell if login.source else ''}",
            f"source_port={services.port_by_replica['n1']}",
            _MYSQL_SQL,
            *steps,
        ]
    )


def fit_source_with_replicas(fit: ClientFit) -> None:
    """Choose the client of MariaDB that writes only to the source."""
    fit.client_class = "MariaDBWithReplicas"
    fit.leader_role = "source"
    fit.options |= {"source": "n1", "local_reads": False}
    fit.remarks.append(
        "Reads and writes go to the option `source`. With `local_reads: true`, the replicas serve reads."
    )


def _fit_mongodb(fit: ClientFit, services: DatabaseServices) -> None:
    if _OLD_MONGODB.search(image := services.replicas[0].base_image):
        fit.missing.append(f"Current versions of PyMongo need MongoDB 4.4 or later: use a newer image than {image}.")
    name = replica_set(services.replicas[0])
    everything = " ".join(str(service.keys) for service in services.guess.services)
    if re.search("--shardsvr|SHARDING_MODE=shardsvr", services.settings):
        fit.missing.append(
            "These servers are a shard: name the routers (mongos) with --replicas, and add --client mongodb."
        )
    elif not name:
        _require_replication(fit, services)
    elif "initiate" not in everything and not services.has_setup_job:
        fit.assemble = _initiate_replica_set(name, fit.logins["LOGIN"], services)
        fit.remarks.append("Nothing in the file initiates the replica set, so the description's `assemble` does.")


def _initiate_replica_set(name: str, login: Login, services: DatabaseServices) -> str:
    port_by_replica = services.port_by_replica
    hosts = [f"{replica}:{port}" for replica, port in port_by_replica.items()]
    members = [{"_id": number, "host": host} for number, host in enumerate(hosts)]
    for arbiter in services.with_role(Role.CONTROLLER):
        if replica_set(arbiter) == name:
            host = f"{arbiter.name}:{services.guess.port_of(arbiter)}"
            members.append({"_id": len(members), "host": host, "arbiterOnly": True})
    script = f"if (!db.isMaster().setName) {{ rs.initiate({json.dumps({'_id': name, 'members': members})}); quit(1) }}"
    account = f" -u {shlex.quote(login.user)} -p {login.password_in_shell}" if login.source else ""
    return f"$(command -v mongosh || echo mongo) --quiet --port {port_by_replica['n1']}{account} --eval {shlex.quote(script)}"


def _fit_nats(fit: ClientFit, services: DatabaseServices) -> None:
    has_unknown_file = any(
        re.search(r"(^|\s)(-c|--config)\b", service.settings) and not service.configuration.strip()
        for service in services.replicas
    )
    if not re.search(r"(?i)jetstream|(^|\s)--?js\b", services.settings) and not has_unknown_file:
        fit.missing.append("The client needs JetStream: start the servers with --jetstream.")


def _fit_postgresql(fit: ClientFit, services: DatabaseServices) -> None:
    database = database_of(services.replicas[0])
    if database is None or database.title != "CockroachDB":
        _require_replication(fit, services)
        return
    options = f"--insecure --host=127.0.0.1:{services.port_by_replica['n1']}"
    table = shlex.quote(fit.logins["LOGIN"].create_table)
    fit.assemble = f"cockroach init {options} || true\ncockroach sql {options} -e {table}"
    if "--insecure" not in services.settings:
        fit.missing.append("The servers require TLS: add the certificates to the client's `LOGIN`, and to `assemble`.")


def _fit_redis(fit: ClientFit, services: DatabaseServices) -> None:
    sentinels = services.with_role(Role.SENTINEL)
    fit.options["sentinel"] = bool(sentinels)
    if sentinels:
        _use_sentinels(fit, services, sentinels)
    elif re.search("cluster-enabled[= ]+yes|REDIS_NODES|VALKEY_NODES", services.settings):
        fit.options["cluster"] = True
        fit.remarks.append("Each operation goes to the primary that has its key in the Redis Cluster.")
        scripts = " ".join(f"{service.keys} {service.dockerfile}" for service in services.guess.services)
        is_created = "_CLUSTER_CREATOR" in services.settings or re.search(r"--cluster\W+create", scripts)
        if not is_created and not services.has_setup_job:
            fit.missing.append(
                "Nothing in the file creates the cluster: run `redis-cli --cluster create` in `assemble`."
            )
    elif size_of(services.replicas) > 1:
        fit.remarks.append("There is no Sentinel, so each client uses its own replica, whose reads may be stale.")
        _require_replication(fit, services)


def _use_sentinels(fit: ClientFit, services: DatabaseServices, sentinels: Group) -> None:
    port_by_service = {service.name: sentinel_port(service) for service in sentinels}
    file = preview_compose_file(services.project.path, [service.name for service in services.replicas], {})
    instances = file.instances(size_of(services.replicas), "primary").values()
    fit.constants["SENTINELS"] = [
        (instance.name, port_by_service[instance.service])
        for instance in instances
        if instance.service in port_by_service
    ]
    fit.logins["SENTINEL_LOGIN"] = sentinel_login(sentinels[0], services.project)
    fit.remarks.append("They ask the Sentinels for the primary, and send all operations there.")


def _fit_tarantool(fit: ClientFit, services: DatabaseServices) -> None:
    fit.constants["CREATES_SPACES"] = True
    first = services.replicas[0]
    # Before version 3, the entrypoint of the official image grants these privileges.
    if "entrypoint" in first.keys or not re.search(r"tarantool/tarantool:[12]\b", first.base_image):
        fit.missing.append("The client needs a user that can execute Lua and create spaces: put it into `LOGIN`.")


def _fit_zookeeper(fit: ClientFit, services: DatabaseServices) -> None:
    fit.remarks.append("ZooKeeper allows stale reads. To exclude them, set `majority_reads: true`.")


_FITTERS: dict[str, Callable[[ClientFit, DatabaseServices], None]] = {
    "etcd": _fit_etcd,
    "galera": _fit_galera,
    "mariadb": _fit_mariadb,
    "mongodb": _fit_mongodb,
    "nats": _fit_nats,
    "postgresql": _fit_postgresql,
    "redis": _fit_redis,
    "tarantool": _fit_tarantool,
    "zookeeper": _fit_zookeeper,
}
