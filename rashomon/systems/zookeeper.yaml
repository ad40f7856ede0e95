# Needs the Debian package zookeeper and the Python package kazoo.
# With `sync: true`, stale reads come only from a paused or partitioned leader that does not know that it was replaced.
# ZooKeeper does not sync its first snapshot, so it fails to start after a power loss ("No snapshot found, but there are log
# entries").
description: >-
  ZooKeeper. Reads use a replica's local copy and may be stale, unless `majority_reads: true` makes a majority confirm each
  read.
version: java -cp /usr/share/java/zookeeper.jar org.apache.zookeeper.version.VersionInfoMain
client: zookeeper_client.py:ZooKeeper
leader_role: leader
measured: {start_seconds: 2.2, restart_seconds: 1.2, failover_seconds: 1.9}
options: {sync: false, majority_reads: false, snapshot_count: 100000}
search_options: {snapshot_count: 200}
ready_seconds: 60
prepare: |
  mkdir data
  echo ${ME#n} > data/myid
  cat > zoo.cfg <<END
  dataDir=data
  clientPort=2181
  tickTime=300
  initLimit=20
  syncLimit=5
  snapCount=$snapshot_count
  maxClientCnxns=0
  admin.enableServer=false
  4lw.commands.whitelist=srvr
  $(for n in $REPLICAS; do echo "server.${n#n}=$n:2888:3888"; done)
  END
run: |
  JAR=/usr/share/java/zookeeper.jar
  [ -e $JAR ] || { echo "there is no $JAR"; exit 127; }
  exec java -Xmx256m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -cp $JAR:/usr/share/java/slf4j-simple.jar \
    -Dorg.slf4j.simpleLogger.defaultLogLevel=warn org.apache.zookeeper.server.quorum.QuorumPeerMain zoo.cfg
