//! The encoding of what a node holds.

use super::*;

#[test]
fn encoding_keeps_all_but_the_attempt() {
    let receiver = Receiver { node: NodeIndex(3), folder: NodeId(u64::MAX), token: 9 };
    let roles = [
        Role::Free,
        Role::Released,
        Role::Receiving { attempt: None },
        Role::Serving { from: None },
        Role::Serving { from: Some((NodeIndex(2), u64::MAX)) },
        Role::HandingOver(receiver),
        Role::Recovering,
    ];
    for role in roles {
        let replica = if role == Role::Free { ReplicaId(0) } else { ReplicaId(7) };
        let holding = Holding { replica, role };
        let mut bytes = Vec::new();
        holding.encode(&mut bytes);
        let mut from = Decoder::new(&bytes);
        assert_eq!(Holding::decode(&mut from), Ok(holding));
        assert_eq!(from.remaining(), 0);
    }
}

#[test]
fn an_older_copy_must_wait_for_the_end_of_an_attempt() {
    let (mut receiver, replica) = (Holding::FREE, ReplicaId(0));
    receiver.learn(Some(replica));
    assert_eq!(receiver.tell(replica, false), Verdict::NotHolder);
    receiver.attempt(Some(7));
    assert_eq!(receiver.tell(replica, false), Verdict::Busy);
    assert!(receiver.take(7, NodeIndex(0)));
    assert_eq!(receiver.tell(replica, false), Verdict::Held);
}
