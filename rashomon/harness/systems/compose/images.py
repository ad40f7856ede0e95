"""The well-known images and programs, and the words that reveal the role of a service.

For maintainers: adding a database for `rashomon init`

The first two steps let `rashomon init` recognize the database in a Compose file. The others give it a built-in client.

1. Add it to `DATABASES` in this file, with its default port and the names of its images and server programs. Add its
   command-line client to `CLIENT_PROGRAMS`.
2. If a setting other than `--port` changes its port, add a pattern to `_BEFORE_PORT` in `init/compose/ports.py`, under
   its title.
3. Write the description `NAME.yaml` and the client `NAME_client.py` in `rashomon/systems/`, and make `NAME` the
   `client` of the entry in `DATABASES`. `init` copies the client and edits its text, so define `PORT`,
   `PORT_BY_REPLICA` and `LOGIN` in the same form as `rashomon/systems/tarantool_client.py`.
4. List the driver and the server in `harness/systems/software.py` and in `scripts/install-systems`. Make the driver an
   extra in `pyproject.toml`, and run `scripts/update-constraints`.
5. Add the variables with which its images create an account to `_ACCOUNTS` in `init/compose/logins.py`.
6. If the client needs other constants, options or an `assemble` script in a Compose project, add a function to
   `_FITTERS` in `init/compose/databases.py`. Put whatever the user still has to do into `fit.missing`.
7. Add a Compose file to `tests/cli/test_init_databases.py`, and the faults that the database survives to `TOLERATED` in
   `tests/harness/systems/end_to_end/test_external_systems.py`. Run `scripts/update-snapshots tests/cli`, because the
   help of `init` lists the clients.
8. Name the database in `docs/how-to/test-a-database.md`.
"""

from __future__ import annotations

import re
from typing import NamedTuple


class Database(NamedTuple):
    """A server that stores data. This includes caches and message brokers."""

    title: str
    port: int
    names: str
    """The names of its images and server programs."""
    client: str = "python"
    """The value of `--client` that fits best."""


DATABASES = (
    Database("Galera", 3306, "galera xtradb", "galera"),
    Database(
        "PostgreSQL",
        5432,
        "postgres postgresql postgis pgvector timescaledb patroni spilo pgautoupgrade pgvecto paradedb citus",
        "postgresql",
    ),
    Database("MongoDB", 27017, "mongo mongod mongodb", "mongodb"),
    Database("MariaDB", 3306, "mariadb mariadbd", "mariadb"),
    Database("MySQL", 3306, "mysql mysqld percona", "mariadb"),
    Database("Redis", 6379, "redis redismod valkey keydb dragonfly", "redis"),
    Database("etcd", 2379, "etcd", "etcd"),
    Database("NATS", 4222, "nats", "nats"),
    Database("Tarantool", 3301, "tarantool", "tarantool"),
    Database("ZooKeeper", 2181, "zookeeper", "zookeeper"),
    Database("ActiveMQ", 61616, "activemq artemis"),
    Database("Beanstalkd", 11300, "beanstalkd"),
    Database("Cassandra", 9042, "cassandra scylla"),
    Database("ClickHouse", 8123, "clickhouse", "http"),
    Database("CockroachDB", 26257, "cockroach"),
    Database("Consul", 8500, "consul", "http"),
    Database("CouchDB", 5984, "couchdb", "http"),
    Database("DynamoDB", 8000, "dynamodb"),
    Database("Elasticsearch", 9200, "elasticsearch opensearch", "http"),
    Database("InfluxDB", 8086, "influxdb", "http"),
    Database("Kafka", 9092, "kafka cp-server redpanda"),
    Database("Meilisearch", 7700, "meilisearch", "http"),
    Database("Memcached", 11211, "memcached"),
    Database("MinIO", 9000, "minio"),
    Database("Mosquitto", 1883, "mosquitto"),
    Database("Neo4j", 7687, "neo4j"),
    Database("Qdrant", 6333, "qdrant", "http"),
    Database("RabbitMQ", 5672, "rabbitmq"),
    Database("rqlite", 4001, "rqlite rqlited", "http"),
    Database("Solr", 8983, "solr", "http"),
    Database("SQL Server", 1433, "mssql azure-sql-edge"),
    Database("Vault", 8200, "vault", "http"),
)


def _words(text: str) -> frozenset[str]:
    return frozenset(text.split())


IMAGE_VARIANTS = _words(
    "server stack cluster ha oss alpine bookworm debian ubuntu ubi slim latest docker image local test dev community "
    "enterprise ce repmgr replication primary master replica slave standby node rs cp eclipse apache bitnami rashomon "
    "sharded streaming native management source secondary leader follower arbiter"
)
"""Words that the name of a database's image can have in addition, as in `redis-stack-server`. With any other word, as
in `redis-commander`, the image is another program.
"""
PROXIES = _words(
    "proxy nginx haproxy traefik caddy envoy kong varnish openresty lb loadbalancer balancer ingress pgbouncer pgpool "
    "pgcat proxysql maxscale mongos twemproxy toxiproxy cloudflared ngrok"
)
EXPORTERS = _words(
    "exporter prometheus grafana alertmanager cadvisor jaeger jaegertracing zipkin otel opentelemetry loki promtail "
    "tempo telegraf fluentd fluent filebeat logstash kibana statsd"
)
TOOLS = _words(
    "adminer pgadmin pgweb phpmyadmin commander redisinsight insight kafdrop akhq conduktor flower mailhog mailpit "
    "mailcatcher maildev portainer watchtower autoheal certbot swagger selenium localstack backup mongo-express "
    "kafka-ui admin-tools"
)
JOBS = _words(
    "init initdb initializer setup prestart bootstrap migrate migration migrations migrator seed seeder job creator "
    "createbuckets provision flyway liquibase dbmate k6 locust cypress playwright"
)
DATABASE_JOB = re.compile(r"(setup|init|initiat(e|or)|configur(e|er|ator)|creat(e|or)|client|cli)(?![a-z])")
"""Matches further names of jobs, such as `mongosetup`, if they have the image of a database."""
ARBITERS = _words("arbiter arb arbitrator garbd")
WORKERS = _words("worker workers celery sidekiq beat cron scheduler consumer horizon rq rqworker dramatiq queue:work")
BROKERS = _words("activemq beanstalkd kafka mosquitto nats rabbitmq broker")
FRONTENDS = _words("frontend front dashboard ui webui client webpack vite css js assets storybook docs")
DATABASE_WORDS = _words("db database cache broker")
APPLICATION_WORDS = ("api", "backend", "app", "server", "web")
"""The usual names of the service that clients talk to, with the most likely one first."""
UTILITY_IMAGES = _words("busybox alpine curl mc aws-cli bash hello-world composer")
CLIENT_PROGRAMS = _words(
    "psql pg_dump pg_restore redis-cli valkey-cli mongo mongosh mongoimport mongorestore mysql mariadb etcdctl cqlsh "
    "kafka-topics kafka-topics.sh mc"
)
REPLICA_WORDS = _words(
    "primary main master leader source replica standby slave follower secondary backup node a b c d e"
)
"""Words by which the names of replicas differ, in addition to numbers."""
