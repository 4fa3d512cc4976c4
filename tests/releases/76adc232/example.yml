# Starling: the configuration of one node. Every field is shown with its default; what has
# one may be left out. An environment variable overrides a field: STARLING_HTTP,
# STARLING_STORAGE__SYNC (two underscores for each dot).

# Name of the cluster. Nodes of other clusters are refused [1 to 64 letters, digits, "-", "_" or "."]
cluster: demo

# Name of this node, unique in the cluster. Its place on the ring follows from it [1 to 64 letters, digits, "-", "_" or "."]
node: a

# Folder of this node's data, relative to this file. Two nodes never share one [a path]
# data: ./starling-data

# File with the secret of the cluster, relative to this file, and the same on all nodes. `starling secret` makes one. It authenticates gossip and access tokens. Empty: neither [a path, or "" for none]
# secret_file: ""

# Address at which this node listens for clients [host:port, such as 10.0.0.5:7001]; as members[].http
# http: 127.0.0.1:8001

# Address at which this node listens for other nodes, over TCP and UDP [host:port, such as 10.0.0.5:7001]; as members[].rpc
# rpc: 127.0.0.1:7001

# Worker threads. 0: one for each core [a whole number from 0 to 1024]
# threads: 0

# Zone of this node, unless members lists it. Replicas of a key go to different zones [1 to 64 letters, digits, "-", "_" or "."]
# zone: default

# Datacenter of this node, unless members lists it. Each has replicas of its own. This setting counts only until the node holds data [1 to 64 letters, digits, "-", "_" or "."]
# datacenter: default

# Points of this node on the ring, unless members lists it. 0: a proxy, without data [a whole number from 0 to 4096]; as ring.vnodes
# vnodes: 256

# Rpc addresses of some members, through which gossip finds the others. A name may resolve to several addresses [a list of host:port, such as [10.0.0.5:7001]]
# seeds: []

# Names of the nodes that form a new cluster, in place of members. It serves once they have found each other. A node that is not among them joins their cluster [a list of names]
# founders: []

# A new node takes its share of the data by itself after the ring did not change for this time. 0: it waits for `starling cluster commit --join` [a whole number from 0 to 86400]
# autojoin_s: 0

# Every node of a new cluster; the same list on every node. Or leave it out, and set founders and
# seeds; or only seeds, to join a cluster that runs.
members:
  - { name: a, rpc: 127.0.0.1:7001, http: 127.0.0.1:8001, zone: rack-1 }
  - { name: b, rpc: 127.0.0.1:7002, http: 127.0.0.1:8002, zone: rack-2 }
  - { name: c, rpc: 127.0.0.1:7003, http: 127.0.0.1:8003, zone: rack-3 }
  #   name: Name, unique in the cluster. Its place on the ring follows from it [1 to 64 letters, digits, "-", "_" or "."]; required
  #   rpc: Address at which other nodes reach it [host:port, such as 10.0.0.5:7001]; required
  #   http: Address at which clients reach it [host:port, such as 10.0.0.5:7001]; required
  #   zone: Zone. Replicas of a key go to different zones where possible [1 to 64 letters, digits, "-", "_" or "."]; default
  #   datacenter: Datacenter. Each has replicas of its own [1 to 64 letters, digits, "-", "_" or "."]; default
  #   vnodes: Points on the ring. 0: a proxy, which holds no data [a whole number from 0 to 4096]; as ring.vnodes

advertise:
  # Address for other nodes, over TCP and UDP. Set it if rpc is 0.0.0.0 [host:port, such as 10.0.0.5:7001]; as members[].rpc, or as rpc
  # rpc: 127.0.0.1:7001
  # Address for clients. Set it if http is 0.0.0.0 [host:port, such as 10.0.0.5:7001]; as members[].http, or as http
  # http: 127.0.0.1:8001

ring:
  # Equal parts of the ring. Never change it once there is data [a power of two from 1 to 65536]
  partitions: 1024
  # Points on the ring of a member that does not set its own [a whole number from 1 to 4096]
  vnodes: 256

replication:
  # Replicas of each key in each datacenter. A datacenter with fewer nodes has fewer [a whole number from 1 to 15]
  n: 3
  # Replies that a read waits for, unless it sets ?r=. Replicas of this node's datacenter count, for each a quorum of every datacenter, for global one of all replicas [one, quorum, local, all, each, global, or a number from 1 to replication.n]
  r: quorum
  # Acks that a write waits for, unless it sets ?w=. They count as for r [one, quorum, local, all, each, global, or a number from 1 to replication.n]
  w: quorum

gossip:
  # Time between two heartbeats. The failure detector counts in this unit [a whole number from 100 to 60000]
  interval_ms: 1000
  # Members that each round of gossip sends news to [a whole number from 1 to 16]
  fanout: 3
  # Rule by which a silent member is suspected: phi accrual, or a count of missed heartbeats [phi or count]
  detector: phi
  # With phi: value from which on a member is suspected. Higher is slower and makes fewer errors [a whole number from 1 to 100]
  phi_threshold: 8
  # With count: missed heartbeats after which a member is suspected [a whole number from 2 to 100]
  missed_beats: 3
  # How many times as long members of other datacenters may be silent [a whole number from 1 to 100]
  wide_factor: 5

security:
  # Whether clients need an access token: all of them (required), none, or all unless http is a loopback address (auto). `starling token` makes one [auto, required or none]
  access: auto
  # Whether connections of clients are encrypted: all of them (required), none, or all unless http is a loopback address (auto). It needs secret_file. With one, nodes always encrypt what they send to each other [auto, required or none]
  tls: auto
  # More names and IP addresses at which clients reach this node, such as that of a load balancer. They go into the node's certificate [a list of names]
  names: []
  # PEM file with a certificate of your own for clients, and those that signed it. Relative to this file. Empty: the node makes one. The node reads a changed file by itself [a path, or "" for none]
  certificate: ""
  # PEM file with the private key of that certificate. Only the node's user may read it [a path, or "" for none]
  key: ""
  # True while a cluster without a secret changes over to one. Nodes and clients may then do without encryption, and clients without access tokens. First restart each node with it and secret_file, then each without it [true or false]
  transition: false

timeouts:
  # Time for a request, unless it sets ?timeout_ms= [a whole number from 1 to 60000]
  request_ms: 5000
  # Longest time that a request may set with ?timeout_ms= [a whole number from 1 to 60000]
  request_max_ms: 60000
  # Time to connect to another node [a whole number from 1 to 60000]
  connect_ms: 1000
  # Time to receive a request's headers, from its first byte on [a whole number from 1 to 600000]
  header_read_ms: 10000
  # Time to receive a request's body, after its headers [a whole number from 1 to 600000]
  body_read_ms: 30000
  # Time that a client may take to accept a part of an answer [a whole number from 1 to 600000]
  write_ms: 10000
  # Time that a client's connection may stay open between two requests [a whole number from 1 to 3600000]
  idle_ms: 60000
  # Time for which a node that is asked to stop still serves, while it says that it is not ready. For load balancers that learn late which nodes stop [a whole number from 0 to 600000]
  linger_ms: 0
  # Time to finish requests when the node stops. It stops earlier if none is left [a whole number from 0 to 600000]
  drain_ms: 10000

limits:
  # Bytes of bucket, key and value together. More is refused with 413 [a whole number from 1 to 1048576]
  pair_bytes: 10240
  # Bytes of all concurrent values of a key. More is refused with 409 [a whole number from 1024 to 2359296]
  object_bytes: 2359296
  # Concurrent values of a key. More is refused with 409 [a whole number from 1 to 10000]
  siblings: 100
  # Concurrent values of a key from which on its writes are counted and logged [a whole number from 2 to 10000]
  siblings_warn: 25
  # Actors that a key's causal context keeps, beside those of its values. The same on all nodes [a whole number from 2 to 10000]
  vector_actors: 50
  # Age from which on actors beyond vector_actors are pruned. The same on all nodes [a whole number from 1 to 31536000]
  vector_age_s: 86400
  # Time that a context may be in the future, where the last write wins. Others are refused, unless a replica has such a timestamp [a whole number from 1 to 31536000000]
  lww_skew_ms: 86400000
  # Open connections of clients. Beyond it the slowest are closed [a whole number from 1 to 1000000]
  connections: 4096
  # Client requests under way, without those whose body still arrives. More is refused with 503 [a whole number from 1 to 1000000]
  requests_in_flight: 1024
  # Bytes of a request's line and headers [a whole number from 8192 to 1048576]
  header_bytes: 16384
  # Bytes of all request bodies and answers in memory. Beyond it those over 16 KiB get 503 [a whole number from 65536 to 68719476736]
  body_bytes: 67108864
  # Bytes that wait to be sent to one other node [a whole number from 65536 to 1073741824]
  peer_queue_bytes: 16777216
  # Requests of other nodes under way. More is refused. Anti-entropy has 32 further places [a whole number from 1 to 1000000]
  peer_requests: 8192

storage:
  # Moment at which a write is acked: after its fsync (always), or up to 10 ms before it (interval) [always or interval]
  sync: always
  # Bytes after which the commit log starts a new file [a whole number from 4096 to 1073741824]
  segment_bytes: 67108864
  # Bytes after which a memtable is written to a table. Two more may fill meanwhile [a whole number from 4096 to 68719476736]
  memtable_bytes: 41943040
  # Bytes after which compaction starts a new table [a whole number from 4096 to 1073741824]
  table_bytes: 33554432
  # Bytes of a block of a table. A read of one key unpacks a block [a whole number from 256 to 1048576]
  block_bytes: 4096
  # Bytes of unpacked blocks kept in memory [a whole number from 0 to 68719476736]
  cache_bytes: 67108864
  # Time that the commit log waits for more writes before an fsync. 0: none [a whole number from 0 to 100000]
  gather_us: 2000
  # Bytes reserved on the disk, so that the node starts and answers reads when the disk is full. 0: none [a whole number from 0 to 1073741824]
  reserve_bytes: 16777216

hints:
  # Bytes of hints. A write that needs a hint beyond it is not acked by this node. Writes to unverified copies may take as much again [a whole number from 4096 to 68719476736]
  bytes_max: 268435456
  # Age from which on a hint is dropped if all other home replicas of its key hold the write. Anti-entropy then brings the write to the hint's owner [a whole number from 1 to 31536000]
  age_s: 10800

anti_entropy:
  # Time within which each pair of replicas compares each partition [a whole number from 100 to 86400000]
  period_ms: 60000
  # Bytes that anti-entropy moves in a second at most. It slows down while clients wait [a whole number from 65536 to 10737418240]
  bytes_per_s: 33554432
  # Bytes that anti-entropy and hints move in a second to and from other datacenters at most [a whole number from 65536 to 10737418240]
  wide_bytes_per_s: 8388608

# Buckets that differ from the default, by name. `starling bucket create` does the same.
# buckets:
#   sessions: { conflicts: lww }
#   locks: { conflicts: linearizable }
  #   conflicts: Concurrent values of a key: keep all (siblings), only the last write (lww), or order all requests by Paxos (linearizable). A bucket that has keys or a policy keeps its policy [siblings, lww or linearizable]; siblings

log:
  # Lines for people (text), or one JSON object a line (json) [text or json]
  format: text
  # Least severe lines that are written [error, warn, info, debug or trace]
  level: info
  # Time from which on a read or a write of a key is logged, with where the time went: at most one line a second. 0: never [a whole number from 0 to 60000]
  slow_ms: 500
