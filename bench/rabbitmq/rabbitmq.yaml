# Needs the Debian packages rabbitmq-server and python3-pika.
description: RabbitMQ with quorum queues, as an example of a large runtime in virtual time.
client: rabbitmq_client.py:RabbitMq
python: /usr/bin/python3
ready_seconds: 120
prepare: |
  echo 'loopback_users = none' > rabbitmq.conf
  for n in $REPLICAS; do echo "cluster_formation.classic_config.nodes.$n = rabbit@$n"; done >> rabbitmq.conf
  echo secret > .erlang.cookie; chmod 600 .erlang.cookie
run: |
  export HOME=$PWD RABBITMQ_CONFIG_FILE=$PWD/rabbitmq.conf RABBITMQ_MNESIA_BASE=$PWD/data
  export RABBITMQ_LOGS=- RABBITMQ_LOG_BASE=$PWD/logs
  exec /usr/lib/rabbitmq/bin/rabbitmq-server
