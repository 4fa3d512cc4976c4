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
