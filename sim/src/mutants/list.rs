//! All mutants, by the part of the node that is wrong: the name and what it does.
//!
//! A test compares the names with the sources of the node.

/// The name of a mutant, and what is wrong, in plain words.
type Bug = (&'static str, &'static str);

/// The classes, each with its mutants.
pub(super) const CLASSES: &[(&str, &[Bug])] = &[
    ("storage", STORAGE),
    ("replication", REPLICATION),
    ("causality", CAUSALITY),
    ("listings", LISTINGS),
    ("expiry", EXPIRY),
    ("hints", HINTS),
    ("anti-entropy", ANTI_ENTROPY),
    ("tombstones", TOMBSTONES),
    ("membership", MEMBERSHIP),
    ("rings", RINGS),
    ("HTTP", HTTP),
    ("liveness", LIVENESS),
    ("security", SECURITY),
    ("registers", REGISTERS),
];

/// One of each class, which one of the first 64 seeds finds.
pub(super) const EASY: &[&str] = &[
    "older-table-wins",
    "write-answers-one-ack-early",
    "merge-keeps-replaced-values",
    "next-page-repeats-a-key",
    "expired-values-are-shown",
    "restart-forgets-hints",
    "tree-keeps-old-hashes",
    "tombstones-are-never-collected",
    "down-members-stay-down",
    "removed-node-keeps-its-data",
    "batch-answers-are-out-of-order",
    "flush-wakes-no-writers",
    "plain-callers-are-let-in",
    "vote-is-not-synced",
];

const STORAGE: &[Bug] = &[
    ("ack-before-sync", "a write is acked before it is synced"),
    ("log-is-not-synced", "appends to the log and the manifest are not synced"),
    ("name-of-new-file-is-not-synced", "a new segment is synced, and its name is not"),
    ("damaged-table-is-dropped", "a table with a damaged footer loses its whole blocks"),
    ("failed-sync-is-ignored", "the log goes on as if no sync had failed"),
    ("end-of-log-is-dropped", "a restart drops the last durable batches"),
    ("interval-sync-is-late", "under an interval, a batch waits too long before its sync"),
    ("flush-skips-a-batch", "after a flush, the log is read from one batch too late"),
    ("log-is-released-with-hints", "the log is released though only it has some hints"),
    ("older-table-wins", "if two tables have a key, the older one wins"),
    ("merged-slice-leaves-an-older-table", "a slice of level 0 is merged without its oldest table"),
    ("replayed-memtables-swap", "a long log is replayed into memtables in the wrong order"),
    ("folded-filter-misses-keys", "a table's filter loses keys when it is made smaller"),
    ("closed-table-is-skipped", "a read passes over a table whose file is not open"),
    ("name-of-merged-table-is-not-synced", "a compaction syncs its tables, and not their names"),
    ("name-of-watermarks-is-not-synced", "new watermarks are synced, and their name is not"),
    ("barrier-skips-repaired-objects", "an ack does not wait for what anti-entropy has written"),
    ("compaction-drops-removals-early", "a removed key returns from a deeper level"),
    ("replay-skips-removals", "a removed key returns after a restart"),
    ("read-past-damage-counts", "the stale copy under a damaged block counts as verified"),
];

const REPLICATION: &[Bug] = &[
    ("global-counts-one-datacenter", "a read at level global is content with a local quorum"),
    ("fallbacks-are-of-the-first-datacenter", "all datacenters use the fallbacks of the first one"),
    (
        "resize-acks-unsent-hints",
        "while N changes, a sloppy write counts a hint without sending it",
    ),
    ("no-fallbacks-during-a-resize", "sloppy requests are strict while N changes"),
    ("write-answers-one-ack-early", "a write is answered after W-1 acks"),
    ("read-answers-one-reply-early", "a read is answered after R-1 replies"),
    ("sloppy-read-asks-one-replica", "a sloppy read ignores its R"),
    ("one-node-acks-twice", "two acks of one node both count"),
    (
        "field-changes-its-meaning",
        "messages to peers count replicas from 1, not from 0: `cargo sim mixed` alone finds it",
    ),
    ("strict-write-counts-fallbacks", "acks of fallbacks count in a strict write"),
    ("fallback-without-hint-counts", "a fallback that has nothing counts as \"not found\""),
    ("pending-copies-are-dropped", "at the limit of background work, copies get no hint"),
    ("late-reply-ends-silence", "a reply to an old request makes a peer count as reachable"),
    ("idle-peer-is-not-connected", "a call to an idle peer fails instead of connecting"),
    ("timeouts-ignore-the-link", "a call over the WAN gets no more time than a local one"),
    ("owners-share-one-deadline", "owners report their moves one by one, under one deadline"),
    ("read-after-waits-for-the-wan", "a read with `after` misses a write that arrives meanwhile"),
    (
        "wait-covers-its-own-read",
        "a wait without a token fails if no replica has what it saw first",
    ),
    ("remote-acks-ignore-the-resize", "while N changes, a remote datacenter sends too few acks"),
    ("dropped-replicas-displace-acks", "a write fails if a dropped remote replica acks first"),
    ("fallback-turned-home-fails-a-write", "a write fails if a replica moves to its fallback"),
    ("full-fallback-asks-no-other", "a fallback without room for a hint fails the write"),
    ("lww-fallback-refuses-siblings", "an LWW write gets a 409 whose token has no timestamp"),
    ("remote-acks-are-not-hedged", "a `global` write waits for every remote replica"),
    ("remote-ring-is-taken-for-the-same", "a write fails if a remote node's ring has another N"),
    (
        "disconnect-drops-pending-copies",
        "a write stops being replicated when its client disconnects",
    ),
    ("no-read-repair", "reads repair nothing"),
    ("copy-overwrites", "a replica overwrites its object instead of merging"),
    ("merge-takes-another-lock", "a merge and a write of one key do not exclude each other"),
    ("lost-write-is-forwarded-again", "a forwarded write is sent again after a lost connection"),
    ("reads-ignore-after", "a read with `after` answers with less than its client has seen"),
    ("writes-wake-no-watchers", "a write does not wake the requests that wait for it"),
    ("copy-is-same-unseen", "a replica says \"the same as yours\" without comparing"),
];

const CAUSALITY: &[Bug] = &[
    ("last-write-ignores-its-clock", "LWW timestamps only count writes, so an older one can win"),
    ("merge-keeps-replaced-values", "merging keeps values that were replaced elsewhere"),
    (
        "merge-compares-only-actors",
        "merging drops a sibling if another write of its actor is known",
    ),
    ("write-ignores-its-context", "a write replaces nothing"),
    (
        "write-returns-too-much-context",
        "a write's context covers siblings that its client has not seen",
    ),
    ("context-covers-one-more", "a context is taken to cover one more write of each actor"),
    ("gaps-between-dots-are-ignored", "a context that skips a write is taken to cover it"),
    (
        "digest-leaves-context-out",
        "replicas with equal values and different contexts count as equal",
    ),
    ("actor-goes-on-after-a-loss", "an actor is used again after a lost write or damage"),
    ("returned-actor-is-used-again", "an actor is used again though an old token brought it back"),
    ("hot-key-takes-new-actors", "each write of a key with many actors takes one more"),
    ("fallback-mints-on-its-hint", "a fallback that coordinates builds on the hint that it has"),
    ("last-write-trusts-its-clock", "a later write loses if its node's clock is behind"),
    ("young-actors-are-pruned", "pruning drops young actors"),
    (
        "replaced-actors-are-not-protected",
        "pruning drops the actor of a value that was just replaced",
    ),
];

const LISTINGS: &[Bug] = &[
    (
        "listing-trusts-the-longest-page",
        "a page goes as far as the longest answer, not the shortest",
    ),
    ("full-page-says-it-is-the-last", "a replica says that no keys follow a full page"),
    ("next-page-repeats-a-key", "the next page begins with the last key of the page before"),
    ("listing-ends-at-deleted-keys", "a page on which all keys are deleted ends the listing"),
    ("unverified-copy-is-listed", "a copy that may lack acked writes counts in listings"),
    ("cut-page-skips-keys", "the next page begins behind keys that did not fit"),
    ("expired-keys-are-counted", "the count of a bucket includes expired keys"),
    ("censuses-take-four-round-trips", "a count of buckets asks for few partitions at once"),
    ("census-misses-a-slice", "a replica skips a part of a partition that has keys of the bucket"),
];

const EXPIRY: &[Bug] = &[
    ("expired-values-are-shown", "reads show expired values"),
    ("watch-misses-an-expiry", "a read that waits says \"unchanged\" of a value that has expired"),
    ("plain-values-go-by-the-own-clock", "a node stamps and hides values by its own clock alone"),
    ("clock-readings-outlast-a-suspend", "readings from before a suspend outvote a right clock"),
    ("read-outlasts-a-suspend", "after a suspend, a read repairs with replies from before it"),
    ("write-waits-for-no-clock", "a node that hears no clock stamps a write that others ack"),
    ("last-write-goes-by-the-own-clock", "an LWW write takes its timestamp from one node alone"),
    ("future-timestamp-is-not-read", "an LWW write loses to an earlier one from the future"),
    ("ttl-counts-milliseconds", "a ttl in seconds counts as milliseconds"),
    ("new-value-keeps-the-old-expiry", "a write without a ttl takes over that of the value before"),
    ("forwarded-write-never-expires", "a forwarded write loses its ttl"),
    ("removed-before-it-expires", "a value with a ttl is collected before it expires"),
    ("keep-alive-is-a-write", "a PATCH writes the value again, so it survives a delete"),
    ("keep-alive-changes-nothing", "a PATCH is acked, and the old expiry stays"),
    ("longest-lifetime-wins", "merging drops a PATCH that shortens a lifetime"),
];

const HINTS: &[Bug] = &[
    (
        "own-hint-waits-for-all-replicas",
        "a hint for its own holder stays while any replica is down",
    ),
    ("leaving-node-drops-hints", "without a fallback, a node that keeps no hints passes none on"),
    ("hint-is-acked-before-its-sync", "a hint is acked before it is synced"),
    (
        "delivered-hint-is-acked-before-its-sync",
        "the owner acks a delivered hint before it has synced it",
    ),
    ("undelivered-hint-is-dropped", "a hint is dropped though its owner refused it"),
    ("grown-hint-is-dropped", "a hint is dropped though it grew while it was delivered"),
    (
        "old-hint-ends-as-a-hint",
        "an old hint is dropped once another datacenter keeps it as a hint",
    ),
    ("one-ack-ends-a-hint", "a hint for several nodes is dropped once the first one has it"),
    ("restart-forgets-hints", "a restart drops all hints"),
    ("restart-brings-hints-back", "a restart brings delivered hints back"),
];

const ANTI_ENTROPY: &[Bug] = &[
    ("last-leaf-is-not-compared", "the last leaf of a tree is not compared"),
    ("tree-keeps-old-hashes", "a write leaves the hash of the old object in the tree"),
    ("pulled-objects-are-not-merged", "what the other replica has is not merged"),
    ("no-exchange-is-thorough", "exchanges that must be thorough skip recent writes"),
    ("former-holder-verifies-its-copy", "a restored node verifies a replica that has moved away"),
    ("moved-witness-is-asked-for-ever", "an unverified copy never learns that a third one moved"),
    ("former-holder-says-to-wait", "an unverified copy waits for one that has moved away"),
    ("small-tree-costs-a-whole-turn", "a restarted node builds only 100 Merkle trees a second"),
    (
        "writes-crowd-out-repair",
        "anti-entropy is refused while writes take all places for requests",
    ),
    ("one-exchange-verifies-a-copy", "a copy is verified after an exchange with one other replica"),
    ("unverified-leaf-counts", "an unverified replica confirms a read by its Merkle tree"),
    ("unverified-copy-is-read", "a copy that may lack acked writes counts in reads"),
    ("absence-proves-a-delete", "a restored copy drops all that a verified one lacks"),
    ("watermarks-are-not-saved", "a restart forgets which tombstones were collected"),
    ("unverified-copy-spreads-old-values", "a copy that may be old sends its values to the others"),
    (
        "unverified-write-replaces-nothing",
        "others get a write to an unverified copy without its context",
    ),
    (
        "writes-since-damage-are-dropped",
        "new writes to a damaged copy are dropped before it is verified",
    ),
    (
        "dead-replica-stands-for-its-datacenter",
        "a copy is verified without a remote datacenter when one replica there goes down",
    ),
    (
        "burnt-datacenter-answers",
        "a datacenter that lost all disks does not wait for another one before it answers",
    ),
    ("copy-is-verified-before-its-sync", "a copy is verified before its repairs are durable"),
];

const TOMBSTONES: &[Bug] = &[
    (
        "tombstones-are-collected-at-once",
        "tombstones are collected while old requests are under way",
    ),
    (
        "tombstone-is-collected-too-early",
        "a tombstone is collected though not all replicas have it",
    ),
    (
        "hinted-tombstone-is-collected",
        "a tombstone is collected though a hint for its partition is left",
    ),
    (
        "collection-removes-newer-writes",
        "the collection removes a value that was written meanwhile",
    ),
    ("old-reads-repair", "a read repairs though its process was paused since"),
    ("tombstones-are-never-collected", "tombstones are never collected"),
];

const MEMBERSHIP: &[Bug] = &[
    ("cluster-id-is-ignored", "only the names of clusters are compared"),
    ("handshake-ignores-the-cluster-id", "only gossip refuses another cluster"),
    ("any-caller-gives-the-cluster-id", "an empty node joins whichever cluster it hears first"),
    ("first-address-is-advertised", "the gossip address is the first one of the node's name"),
    ("names-are-looked-up-once", "gossip keeps what DNS said at the start"),
    ("unheard-owner-is-never-down", "a node that lost `members.json` ignores one that stays dead"),
    ("helper-keeps-the-pong", "a member that pings for another one does not tell it the result"),
    ("restart-is-not-passed-on", "only a member itself can tell of its restart"),
    ("heartbeats-are-not-passed-on", "only a member itself can tell its heartbeat"),
    ("only-seeds-mend-a-split", "members that are down get no gossip"),
    ("remembered-member-stays-suspect", "a dead member that only one node remembers is never down"),
    (
        "unheard-remote-member-stays-unknown",
        "a datacenter that is cut off at a start is never unreachable",
    ),
    ("name-is-taken-from-a-beating-process", "a copy takes the name after two of three heartbeats"),
    ("one-report-means-down", "one member is enough to declare another one down"),
    ("reports-outweigh-heartbeats", "a member is declared down though its heartbeat just came"),
    ("down-members-stay-down", "a member that was down is never up again"),
    ("old-heartbeat-is-a-sign-of-life", "a heartbeat that is heard again counts as a sign of life"),
    (
        "late-heartbeat-is-a-sign-of-life",
        "a dead node's last heartbeat comes late, and marks it up",
    ),
    ("no-member-helps-to-ping", "a silent member is not pinged through others"),
    ("own-pause-is-not-noticed", "after a pause, a node blames the others for the silence"),
    ("goodbye-is-ignored", "a member that stops is taken for live"),
    ("forgotten-proxy-is-not-reported", "a node that missed a proxy's death gets no second report"),
    ("forgotten-proxy-stays-out", "a proxy that was forgotten is never a member again"),
    ("generations-are-not-saved", "a restart forgets how new the folders of others are"),
    ("unheard-members-are-not-saved", "a restart forgets the spare nodes that are down"),
    ("older-folder-is-trusted", "a node that starts on an older copy of its folder trusts it"),
];

const RINGS: &[Bug] = &[
    ("restored-voters-never-close-the-ring", "a change stays open if most voters lose their disks"),
    ("status-ignores-backlogs", "the status is well although writes do not reach a node"),
    ("may-stop-ignores-backlogs", "`may-stop` counts a replica that writes do not reach"),
    ("may-stop-ignores-down-nodes", "`may-stop` counts the replicas of nodes that are down"),
    ("may-stop-ignores-full-disks", "`may-stop` counts the replicas of nodes that take no writes"),
    ("replace-keeps-the-old-node", "`--replace` only lets the new node join"),
    ("weight-is-ignored", "`--weight` is committed and changes nothing"),
    ("zone-is-ignored", "`--zone` is committed and changes nothing"),
    ("autojoin-never-asks", "a new node never finds the ring quiet for long enough"),
    (
        "empty-node-cannot-be-removed",
        "`--remove` and `--lost` refuse a storage node that has no partition",
    ),
    (
        "advice-is-to-wait-for-the-dead",
        "a refusal says to wait for data that a dead node must move",
    ),
    (
        "advice-is-to-wait-for-a-full-disk",
        "a refusal only says to wait for data that a full disk cannot take",
    ),
    (
        "restart-forgets-the-recovery",
        "after a restart, an old folder removes data that is nowhere else",
    ),
    ("hand-off-is-not-synced", "the data of an old folder is acked before it is synced"),
    (
        "starting-node-hides-its-ring",
        "a node on an empty folder takes a restarting cluster for new",
    ),
    (
        "first-response-decides-the-ring",
        "an empty node that hears another one takes the first ring",
    ),
    ("older-image-closes-the-ring", "an older disk image serves moving replicas without asking"),
    ("older-image-resumes-a-hand-over", "a disk image from during a hand-over serves the replica"),
    ("hand-over-keeps-the-generation", "a disk image from before a hand-over is not recognized"),
    ("hand-over-waits-for-gossip", "a disk image is not recognized until the next round of gossip"),
    ("empty-node-is-overlooked", "a storage node without a partition is asked for nothing"),
    ("plan-hides-lost-partitions", "the plan of `--lost` says that no partition is lost"),
    ("full-disk-blocks-the-ring", "a node with a full disk cannot give its replicas away"),
    ("former-member-never-joins-again", "`autojoin_s` does nothing for a name that has left"),
    ("partition-is-cut-to-a-byte", "requests are routed by the low 8 bits of their partition"),
    ("only-ten-members-are-live", "requests avoid the eleventh member and all later ones"),
    ("replica-is-given-uncopied", "a replica is given away before all of it was copied"),
    ("hand-over-is-not-saved", "a holder forgets in a restart that it gave a replica away"),
    ("receiver-denies-what-it-took", "a receiver says that it did not take a replica that it has"),
    ("receiver-answers-early", "a node answers for a replica that it still copies"),
    ("only-the-planned-node-is-asked", "requests do not look for a replica that has not moved yet"),
    ("removed-node-keeps-its-data", "a node that was removed from the ring goes on to hold data"),
    ("removal-waits-for-the-disk", "a removed node serves reads until it has stored that ring"),
    ("dropping-hints-spins", "a removed node with a full disk tries to drop its hints for ever"),
    ("lone-reply-needs-no-witness", "a removed node answers strict reads with R=1 by itself"),
    ("removed-node-is-not-fenced", "its replicas get new holders before all know of the removal"),
    ("removed-node-counts-in-reads", "the reply of a removed node counts in reads"),
    ("older-rings-are-answered", "requests that were made for an older N are answered"),
    (
        "resize-counts-only-the-new-copies",
        "while N changes, a write needs only the acks of the new N",
    ),
    ("unfilled-copies-are-read", "while N rises, reads ask copies that are not complete"),
    ("nodes-that-left-keep-voting", "a node that leaves without any replica stays a voter"),
    ("voter-forgets-its-vote", "a voter does not remember its vote"),
    ("half-of-the-voters-decide", "half of the voters are enough to decide on a ring"),
    ("take-over-is-not-synced", "a replica is taken over before its copy is durable"),
];

const HTTP: &[Bug] = &[
    ("largest-pair-is-refused", "a pair of the largest allowed size is refused"),
    ("keep-alive-needs-a-ttl", "a PATCH gets 404 for a value that has no TTL yet"),
    ("keep-alive-needs-a-context", "a PATCH without a context gets 409"),
    ("siblings-have-no-limit", "the limit of siblings is not enforced"),
    ("requests-have-no-limit", "the limit of requests in flight is not enforced"),
    ("context-of-another-key-is-taken", "a context token of another key is accepted"),
    ("plain-delete-replaces-nothing", "a delete without a context leaves all values there"),
    ("replace-all-reads-one-copy", "a write that replaces all reads one replica before"),
    (
        "failed-write-says-nothing-written",
        "a write that got too few acks claims that nothing was written",
    ),
    ("batch-answers-are-out-of-order", "a batch returns its results in another order"),
];

const LIVENESS: &[Bug] = &[
    ("silence-limit-is-tripled", "a silent member is probed three times as late"),
    (
        "each-suspicion-slows-detection",
        "a node waits twice as long after one suspicion, then thrice",
    ),
    ("backoff-outlasts-the-outage", "the pause before a new connection only grows"),
    ("own-pauses-are-never-forgotten", "each pause of a node slows its probes for good"),
    ("long-silence-slows-detection", "a past outage counts in full among the gaps of heartbeats"),
    ("hints-wait-five-times-as-long", "a node looks for hints to deliver a fifth as often"),
    ("repair-period-is-tripled", "replicas are compared a third as often"),
    ("late-reply-ends-another-call", "the reply to a call that was given up answers the next one"),
    (
        "connected-peer-stays-down",
        "a peer that responds again gets no requests until gossip hears it",
    ),
    ("keep-alive-waits-for-gossip", "a ready node refuses PATCH until gossip brings every owner"),
    (
        "slow-replica-keeps-the-last-fallback",
        "the fallback of a replica that acks late is not used for one that is down",
    ),
    (
        "unverified-copies-wait-for-each-other",
        "in a datacenter that lost its disks, two replicas wait 10 s for each other",
    ),
    ("reconnects-after-a-minute", "after a lost connection, a node waits a minute"),
    ("silent-connection-is-kept", "a node keeps a connection without pongs for a minute"),
    ("awaited-write-does-not-wake-the-log", "a waiting write does not wake the log writer"),
    ("flush-wakes-no-writers", "writers that wait for memory are not woken by a flush"),
    ("slow-replica-holds-up-a-read", "a read does not ask another replica when one is slow"),
    (
        "new-node-backs-off-at-once",
        "a node that a peer does not know yet takes the longest backoff",
    ),
    ("flush-pause-is-unbounded", "after a stall, a flush rests seven times as long"),
    ("slow-replica-holds-up-a-write", "a write does not ask a fallback when a replica is slow"),
    ("leaving-watcher-ends-all-watches", "after one watcher of a key gives up, none is woken"),
    ("write-wakes-one-watcher", "a write wakes only one of the watchers of its key"),
    ("unused-turn-is-not-passed-on", "waiters stay asleep if the first does not take the lock"),
    ("key-is-locked-until-its-sync", "the writes of a hot key share no sync"),
    ("long-queue-is-proposed-one-by-one", "the writes of a hot register share no proposal"),
];

const SECURITY: &[Bug] = &[
    ("token-prefix-is-ignored", "a right for a prefix covers its whole bucket"),
    ("cached-token-never-expires", "a connection's last token is accepted after its expiry"),
    ("revoked-token-is-accepted", "`revoke` lines of the secret file are ignored"),
    ("cached-token-outlives-its-secret", "a connection's last token survives a new secret file"),
    ("second-secret-signs-no-token", "during a rotation, tokens of one secret are refused"),
    ("plain-callers-are-let-in", "a caller without encryption is accepted as a member"),
    ("gossip-without-secret-is-read", "gossip is read though it was sealed without the secret"),
    ("any-certificate-will-do", "a member may use the certificate of another one"),
];

const REGISTERS: &[Bug] = &[
    (
        "creation-looks-only-once",
        "a creation does not look for keys again after it closed the bucket",
    ),
    ("pending-bucket-takes-writes", "a node stores writes of a bucket that is being created"),
    ("silent-node-has-no-keys", "a creation counts a node that does not respond as empty"),
    ("creation-ignores-hints", "a creation overlooks keys that are only in hints"),
    ("orphaned-creation-stays", "a bucket whose creator died stays closed"),
    ("ring-change-drops-the-catalog", "the next ring has no bucket policies"),
    ("older-policies-are-answered", "replicas serve a node that does not know a bucket's policy"),
    ("request-outlives-its-policy", "a request goes on after its bucket has got another policy"),
    ("accept-ignores-the-promise", "an acceptor takes a proposal below its promise"),
    ("hint-counts-as-a-vote", "a replica that is down counts as a vote, as a hint would"),
    ("vote-is-not-synced", "an acceptor responds before its state is synced"),
    ("amnesiac-replica-votes", "a replica votes although it has lost data"),
    ("recovery-asks-too-few", "a replica votes again after it has copied one helper too few"),
    ("recovery-ends-no-round", "a helper of a recovery still counts in rounds that began before"),
    ("repaired-proposal-looks-chosen", "a read counts a copy that is below its own promise"),
    ("listing-shows-unchosen-proposals", "a listing shows what the replicas' pages hold"),
    ("export-counts-replicas-without-votes", "an export counts a replica that may lack registers"),
    (
        "export-forgets-collected-etags",
        "the floor of an export covers only the registers that it finds",
    ),
    ("import-writes-without-a-condition", "an import reads a register, and then writes it anyway"),
    ("import-forgets-etags", "an import does not raise the ETags above those of its lines"),
    ("may-stop-ignores-majorities", "may-stop looks only at the default quorums"),
    ("read-returns-a-half-done-write", "a read returns the highest proposal of a majority"),
    (
        "retry-ignores-its-own-write",
        "a proposer applies a command again that another one has completed",
    ),
    ("any-command-is-sent-twice", "a write without an ETag goes to a second proposer too"),
    ("lost-command-gets-412", "a command whose first proposer was lost may get 412"),
    ("floor-needs-a-disk", "a proposer with a full disk gives out ETags below an imported one"),
    ("proposer-needs-no-lease", "a proposer that has missed an import keeps its ballot"),
    ("import-waits-for-no-lease", "an import does not wait for a proposer that it cannot reach"),
    ("import-trusts-an-old-ring", "an import raises the ETags only at former replicas"),
    ("collected-ballots-are-forgotten", "an acceptor has no floor"),
    ("promises-stay-for-ever", "a register that has only a promise is never collected"),
    ("expiry-of-a-register-is-not-written", "each node hides an expired register by its own clock"),
    (
        "expiry-goes-by-the-own-clock",
        "a register expires only by the clock of a node that handles it",
    ),
    ("ttl-counts-from-a-slow-clock", "a register's TTL counts from the clock of its proposer"),
    ("fastest-clock-expires-values", "a value expires once the clock of any replica is past it"),
    (
        "register-ignores-plain-values",
        "a value that was acked under an outdated policy is never read",
    ),
    ("hung-proposer-is-awaited", "a command waits for a silent proposer until the connection ends"),
    ("late-own-accept-is-dropped", "a proposer's replica misses a write that others accept first"),
    ("register-counts-one-datacenter", "a register needs a majority of the local replicas alone"),
    ("register-counts-only-the-new-majority", "while N changes, the old majority is not needed"),
    ("all-nodes-propose", "commands are not sent to one proposer"),
];
