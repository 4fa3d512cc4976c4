//! Membership and failure detection.

use super::{Hash, Member, RingNumber, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    GenerationRaised { _, generation: u64 } "raises its generation to {generation}";
    IdentityRenewed { _, id: Hash } "takes a new node id";
    MemberDown { member: Member, incarnation: u64 } "takes {member} for down";
    MemberForgotten { member: Member } "forgets {member}";
    MemberRestarted { member: Member, incarnation: u64 } "heard that {member} has restarted";
    MemberStopped { member: Member, incarnation: u64 } "heard that {member} has stopped";
    MemberSuspect { member: Member, incarnation: u64 } "suspects {member}";
    MemberUnreachable { member: Member, incarnation: u64 } "takes {member} for unreachable";
    MemberUp { member: Member, incarnation: u64 } "takes {member} for up";
    NameContested "hears that another process runs under its name";
    NameWanted "hears that another process wants its name";
    OtherProcessOutdone { other_generation: u64, generation: u64 }
        "outbids an earlier process of its name";

    [Step]
    ProcessNamed { process: Hash } "chooses the id of its process";
    /// Only a node without a ring, or with an older one, emits it.
    RingHeard { process: Hash, ring: RingNumber } "hears a process that has ring {ring}";
    ClusterIdTaken { _, id: Hash } "takes a cluster id";
    ClusterIdChanged "follows other nodes to their cluster id";
    StrangerRefused "refuses a node of another cluster";
    NewAddressRefused { member: Member } "still takes {member} for up at another address";
    MemberProbed { member: Member } "pings {member}, which is silent";
    HelperAsked { helper: Member, member: Member } "asks {helper} to ping {member}";
    PongTaken { member: Member } "has the response of {member} to a ping";
    PlaceholderSilent { member: Member } "misses {member}, which only its ring names";
    GoodbyeToAbsent { _, members: usize } "says goodbye while members are not up: {members}";
    OldSuspicionsIgnored { _, suspicions: usize } "ignores suspicions from before its pause";
    /// Comes before each change of its belief about a member.
    ProcessKnown { member: Member, process: Hash } "has the record of a process of {member}";
    OwnerSavedEarly { unknown: usize } "saves the address of an owner at once";
    PauseNoticed "notices that it was paused";
    SilentBeforeDown { member: Member, silent_ns: u64 } "has long heard nothing of {member}";
}
