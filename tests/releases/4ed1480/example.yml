# Starling: the configuration of one node. Every field is shown with its default; what has
# one may be left out. An environment variable overrides a field: STARLING_HTTP,
# STARLING_STORAGE__SYNC (two underscores for each dot).

# the cluster's name; strangers are refused [1 to 64 letters, digits, "-", "_" or "."]
cluster: demo

# this node's name; its place on the ring follows from it [1 to 64 letters, digits, "-", "_" or "."]
node: a

# the folder that this node keeps its data in; never shared [a path]
# data: ./starling-data

# where this node listens for clients [host:port, such as 10.0.0.5:7001]; as members[].http
# http: 127.0.0.1:8001

# where this node listens for other nodes [host:port, such as 10.0.0.5:7001]; as members[].rpc
# rpc: 127.0.0.1:7001

# worker threads; 0: one for each core [a whole number from 0 to 1024]
# threads: 0

# this node's zone, unless it stands among members; replicas go to distinct zones [1 to 64 letters, digits, "-", "_" or "."]
# zone: default

# this node's datacenter; told to the others [1 to 64 letters, digits, "-", "_" or "."]
# datacenter: default

# this node's points on the ring, unless it stands among members; 0: a proxy [a whole number from 0 to 4096]; as ring.vnodes
# vnodes: 256

# where members may be found by gossip (their rpc addresses); names may resolve to several [a list of host:port, such as [10.0.0.5:7001]]
# seeds: []

# who makes the ring, in place of members: the node serves once gossip has found them all [a list of names]
# founders: []

# Every node of the cluster; the same list on every node. Or leave it out, and say founders and seeds.
members:
  - { name: a, rpc: 127.0.0.1:7001, http: 127.0.0.1:8001, zone: rack-1 }
  - { name: b, rpc: 127.0.0.1:7002, http: 127.0.0.1:8002, zone: rack-2 }
  - { name: c, rpc: 127.0.0.1:7003, http: 127.0.0.1:8003, zone: rack-3 }
  #   name: its place on the ring follows from its name [1 to 64 letters, digits, "-", "_" or "."]; required
  #   rpc: where other nodes reach it [host:port, such as 10.0.0.5:7001]; required
  #   http: where clients reach it [host:port, such as 10.0.0.5:7001]; required
  #   zone: replicas go to distinct zones where possible [1 to 64 letters, digits, "-", "_" or "."]; default
  #   vnodes: its points on the ring; 0: it owns nothing and only coordinates [a whole number from 0 to 4096]; as ring.vnodes

advertise:
  # where other nodes reach this one, over TCP and UDP; say it if rpc is 0.0.0.0 [host:port, such as 10.0.0.5:7001]; as rpc
  # rpc: 127.0.0.1:7001
  # where clients reach this one; say it if http is 0.0.0.0 [host:port, such as 10.0.0.5:7001]; as http
  # http: 127.0.0.1:8001

ring:
  # equal parts of the ring; never change it once there is data [a power of two from 1 to 65536]
  partitions: 1024
  # points on the ring of a member that does not say [a whole number from 1 to 4096]
  vnodes: 256

replication:
  # replicas of each key [a whole number from 1 to 15]
  n: 3
  # replies a read waits for, unless it says with ?r= [one, quorum, all, or a number from 1 to replication.n]
  r: quorum
  # acks a write waits for, unless it says with ?w= [one, quorum, all, or a number from 1 to replication.n]
  w: quorum

gossip:
  # between two heartbeats; every time of the failure detector is a multiple of it [a whole number from 100 to 60000]
  interval_ms: 1000
  # members that each round tells the news to [a whole number from 1 to 16]
  fanout: 3
  # suspect by phi accrual, or after a number of missed beats [phi or count]
  detector: phi
  # phi: suspect from here on; more is slower and surer [a whole number from 1 to 100]
  phi_threshold: 8
  # count: suspect after so many intervals without a beat [a whole number from 2 to 100]
  missed_beats: 3
  # the same on every node: gossip without it is dropped; none: gossip is not authenticated [text of at most 256 bytes]
  secret: ""

timeouts:
  # a request, unless it says with ?timeout_ms= [a whole number from 1 to 60000]
  request_ms: 5000
  # the most that a request may ask for with ?timeout_ms= [a whole number from 1 to 60000]
  request_max_ms: 60000
  # connecting to another node [a whole number from 1 to 60000]
  connect_ms: 1000
  # reading a request's headers [a whole number from 1 to 600000]
  header_read_ms: 10000
  # reading a request's body [a whole number from 1 to 600000]
  body_read_ms: 30000
  # a client taking a part of an answer [a whole number from 1 to 600000]
  write_ms: 10000
  # a client's connection between two requests [a whole number from 1 to 3600000]
  idle_ms: 60000
  # requests under way when the node is told to stop; it goes as soon as none is left [a whole number from 0 to 600000]
  drain_ms: 10000

limits:
  # bucket, key and value together; more is refused with 413 [a whole number from 1 to 1048576]
  pair_bytes: 10240
  # concurrent values of a key; more is refused with 409 [a whole number from 1 to 10000]
  siblings: 100
  # concurrent values of a key from which on writes are counted and logged [a whole number from 2 to 10000]
  siblings_warn: 25
  # actors that a key's context keeps beside those of its values; the same on all nodes [a whole number from 2 to 10000]
  vector_actors: 50
  # age from which on more actors than that are dropped; the same on all nodes [a whole number from 1 to 31536000]
  vector_age_s: 86400
  # a context from further ahead of this node's clock is refused where the last write wins [a whole number from 1 to 31536000000]
  lww_skew_ms: 86400000
  # open connections of clients [a whole number from 1 to 1000000]
  connections: 4096
  # client requests under way at one time; more is refused with 503 [a whole number from 1 to 1000000]
  requests_in_flight: 1024
  # a request's line and headers [a whole number from 8192 to 1048576]
  header_bytes: 16384
  # what waits to be sent to one other node [a whole number from 65536 to 1073741824]
  peer_queue_bytes: 16777216
  # requests of other nodes under way at one time; more is refused [a whole number from 1 to 1000000]
  peer_requests: 8192

storage:
  # ack a write after its fsync (always), or up to 10 ms before it (interval) [always or interval]
  sync: always
  # the commit log begins a new file after this much [a whole number from 4096 to 1073741824]
  segment_bytes: 67108864
  # new objects in memory; then they become a table, while two more of these may fill [a whole number from 4096 to 68719476736]
  memtable_bytes: 41943040
  # a table that compaction writes is finished after this much [a whole number from 4096 to 1073741824]
  table_bytes: 33554432
  # a block of a table: what reading one key unpacks [a whole number from 256 to 1048576]
  block_bytes: 4096
  # unpacked blocks of tables kept in memory [a whole number from 0 to 68719476736]
  cache_bytes: 67108864
  # how long the commit log waits for company before an fsync [a whole number from 0 to 100000]
  gather_us: 2000

hints:
  # writes kept for members that are away; past it such a write is not acked here. What a copy in doubt must keep for itself has as much again [a whole number from 4096 to 68719476736]
  bytes_max: 268435456
  # a hint older than this is dropped; anti-entropy brings its owner what it lacks [a whole number from 1 to 31536000]
  age_s: 10800

anti_entropy:
  # each pair of replicas compares each partition at least this often [a whole number from 100 to 86400000]
  period_ms: 60000
  # what healing moves at the most; it slows down while clients wait [a whole number from 65536 to 10737418240]
  bytes_per_s: 33554432

# Buckets that differ from the default, by name; the same on every node.
# buckets:
#   sessions: { conflicts: lww }
  #   conflicts: concurrent values of a key: keep all, or the last write wins; set it before the bucket is used [siblings or lww]; siblings

log:
  # lines for people, or one JSON object a line [text or json]
  format: text
  # the least severe lines that are written [error, warn, info, debug or trace]
  level: info
