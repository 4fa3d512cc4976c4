//! The events of a run's operator and observer, and those that show what only some plans have.

use super::clients::OpId;
use crate::machine::NodeNo;

starling_events::events! {
    [Counted]
    AccessResponse { node: NodeNo, status: u64 } "n{node} responds to a probe with {status}";
    ClientEachWithResize { op: OpId } "asks for the level each in a plan that changes N";
    ClientGlobal { op: OpId } "asks for the level global";
    ClientSloppyWithResize { op: OpId } "allows a sloppy quorum in a plan that changes N";
    ClusterLargeDatacenters "two datacenters have over 3 nodes each";
    ClusterManyNodes "the cluster has over 10 nodes";
    ClusterManyPartitions "the ring has 1,024 partitions or more";
    ClusterSlowWan "the WAN is slow";
    CreationGranted { bucket: u32, status: u16 } "has created a bucket";
    CreationRefused { bucket: u32, status: u16 } "may not create a bucket";
    CreationUndecided { bucket: u32, status: u16 } "does not know whether it created a bucket";
    DisasterRecovered { ring: u64, digest: u64 } "has recovered the cluster from a disaster";
    LossesAccepted "begins to accept what damage has taken from last copies";
    MayStopNo { node: NodeNo } "hears that n{node} may not stop";
    MayStopYes { node: NodeNo, back_ns: u64 } "hears that n{node} may stop";
    NeighborArrived { node: NodeNo } "another cluster takes the old address of n{node}";
    RingAdviceFollowed "follows the advice of a refusal";
    RingAutojoin { ring: u64 } "a node has joined by itself";
    RingRejoin { node: NodeNo } "lets n{node} join again";
    RingReplace { ring: u64 } "has replaced a node";
    RingRescue { ring: u64, is_closed: bool } "looks for a ring that needs a rescue";
    RingSpareAdded { node: NodeNo } "has let n{node} join too, as a refusal advised";
    RingSpareAsked { node: NodeNo } "asks that n{node} join too, as a refusal advises";
    RingWeight { ring: u64 } "has changed the weight of a node";
    RingZone { ring: u64 } "has changed the zone of a node";
    SecretRotationStep { edit: u64 } "takes a step of a secret rotation";
    TokenRevoked { edit: u64 } "revokes a token";

    [Step]
    AccessProbe { token: usize, purpose: usize } "probes the access rules";
    CollectionExtended { left: usize } "waits another round for {left} copies of deleted keys";
    CollectionProbed { left: Option<u32>, bound_ms: u64 } "looks for tombstones that are left";
    ConvergenceProbed { in_time: bool, bound_ms: u64 } "compares all replicas";
    CopyEnded { node: NodeNo } "the second process of n{node} has ended";
    LastReleaseStarted { node: NodeNo } "n{node} runs the last release";
    /// `copy` is the index of the key, and the node.
    FinalCopy { copy: (u32, u32), digest: u64 } "a final copy is read";
    /// `placement` is the zone, and the number of vnodes.
    FinalOwner { node: NodeNo, placement: (u32, u32) } "n{node} is in the final ring";
    FinalVoter { node: NodeNo } "n{node} votes in the final ring";
    FolderRefused { node: NodeNo } "n{node} refuses its changed directory";
    FounderLostPower { node: NodeNo } "the founder n{node} loses its power";
    InspectionBegun { asked: NodeNo } "asks n{asked} about the cluster";
    LossClaimed { partitions: u64, ring: u64 } "is told of lost partitions: {partitions}";
    MayStopRequest { node: NodeNo, asked: NodeNo } "asks n{asked} whether n{node} may stop";
    MeasureBegun "the measurement begins";
    NeighborMixed { members: usize, keys: u64 } "knows members or keys of the other cluster";
    NeighborStopped "a node of the second cluster ends";
    NodeReady "serves";
    /// `why` is an `Exit`.
    ProcessEnding { why: u64 } "ends by itself";
    RegistersCollected { in_time: bool } "looks for deleted registers that are left";
    RestoreChecked "has checked a restored directory";
    WentOnWithout { nodes: usize } "begins a new era without the nodes of an outage";
    RingChangeLeftBehind "goes on without the only nodes that know the newest ring";
    RingChangeRepeated "repeats a ring change that the cluster has lost";
    RingChanged { ring: u64, joined: usize } "has changed the ring";
    SkippedContactWithoutId { node: NodeNo } "keeps n{node} from the other cluster: it has no id";
    /// No run emits it.
    SkippedFinalRingCheck { ring: u64 } "does not check the final ring";
    SkippedGivenUpCopy { node: NodeNo } "expects no restored key from a copy that n{node} gave up";
    SkippedGivenUpNode { node: NodeNo } "asks n{node} again later, since it was given up";
    /// No run emits it.
    SkippedMisledStart { node: NodeNo } "restarts n{node}, whose seeds led to the other cluster";
    SkippedRefusalCheck { node: NodeNo } "does not blame a file: n{node} had no DNS at its start";
    SkippedRemoval "lets a node that is up leave, in place of its removal";
    SkippedRestoreCheck "does not check the restored cluster";
    SkippedRestoreTimeout "waits longer in a restore, since a node has waited for DNS";
    SkippedRestoredKey { place: usize } "does not check a restored key";
    /// No run emits it.
    SkippedRingChange { place: usize } "gives a ring change up";
    SkippedSnapshotCheck { node: NodeNo } "does not open the snapshot of n{node}";
    SnapshotOpened { node: NodeNo } "has opened a snapshot of n{node}";
    StatusInspected { is_well: bool } "has read the status";
    StopInspected { node: NodeNo, may_stop: bool } "has asked whether n{node} may stop";
    TreesProbed { wrong: Option<u32>, node: NodeNo } "compares the trees of n{node} with its data";
}
