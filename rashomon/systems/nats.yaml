description: "a key-value bucket of NATS JetStream, with the program `nats-server`; direct_reads: from any replica's own copy"
client: nats_client.py:Nats
leader_role: leader
options: {direct_reads: false, sync_interval: ""}  # `always`, from version 2.10 on: each write is synced
prepare: |
  ROUTES=$(for n in $REPLICAS; do [ $n = $ME ] || printf "nats://$n:6222,"; done)
  cat > nats.conf <<END
  server_name: $ME
  listen: 0.0.0.0:4222
  jetstream { store_dir: data${sync_interval:+, sync_interval: $sync_interval} }
  $([ $COUNT = 1 ] || echo "cluster { name: main, listen: 0.0.0.0:6222, routes: [${ROUTES%,}] }")
  END
run: exec nats-server -c nats.conf
assemble: $PYTHON $HERE/nats_client.py $ME $COUNT $direct_reads
