# ZooKeeper 3.8.0 does not sync its first snapshot, and refuses to start with a log alone.
# Control: no power loss.
x-symptom: No snapshot found

services:
  zk:
    # A kill can leave an empty log, with which it does not start either (ZOOKEEPER-2332).
    entrypoint: [sh, -c, 'find /data -name "log.*" -empty -delete; exec "$$@"', sh]
    command: >
      java -Xmx128m -XX:+UseSerialGC -XX:TieredStopAtLevel=1 -Dzookeeper.admin.enableServer=false
      -cp /usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar
      org.apache.zookeeper.server.ZooKeeperServerMain 2181 /data/zk

workload:
  model: set
  command: [/usr/bin/python3, client.py]
  target: zk:2181

# It writes that file twice, so ext4 takes it for a replacement, and commits it with the log.
disk: xfs
faults: [usual, "${CONTROL:+-}power_loss"]
