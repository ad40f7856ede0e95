# Needs the program `mongod` and the Python package pymongo.
description: >-
  A MongoDB replica set. With `write_concern: "1"`, acknowledged writes may be lost. With `read_concern: local`, reads may be
  stale.
version: PATH=$PATH:/opt/rashomon/mongodb/bin mongod --version
client: mongodb_client.py:MongoDB
leader_role: primary
measured: {start_seconds: 9.4, restart_seconds: 4.9, failover_seconds: 13.2}
options: {write_concern: majority, read_concern: linearizable}
ready_seconds: 60
run: |
  mkdir -p data
  PATH=$PATH:/opt/rashomon/mongodb/bin
  exec mongod --replSet main --bind_ip_all --dbpath data --wiredTigerCacheSizeGB 0.25
assemble: $PYTHON $HERE/mongodb_client.py $REPLICAS
maintenance:
  checkpoint: {call: checkpoint, weight: 5}
  compact: {call: compact, weight: 2}
  step down: {call: step_down}
assertions:
  replicas agree: {run: $PYTHON $HERE/agreement.py mongodb, output: "", retry: false}
