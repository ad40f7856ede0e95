description: "ZooKeeper, with Debian's package `zookeeper`; reads come from a replica's own copy, with majority_reads from a majority"
client: zookeeper_client.py:ZooKeeper
leader_role: leader
options: {sync: false, majority_reads: false}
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
