//! Connections to peers and clients.

use super::{Member, Token, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    HttpConnectionTimedOut { _, phase: u64 } "closes an HTTP connection that timed out";
    RpcConnected { peer: Member, generation: u64 } "is connected to {peer}";
    RpcDeadline { peer: Member, calls: usize } "calls to {peer} without an answer in time: {calls}";
    RpcLost { peer: Member, calls: usize } "lost the connection to {peer}; open calls: {calls}";
    RpcOverloaded "refuses a request of a peer: it has too many";
    RpcQueueFull { peer: Member } "has no room in its queue for {peer}";
    RpcSilent { peer: Member } "hears nothing on a connection to {peer}";

    [Step]
    IdleConnectionDropped "drops an HTTP connection that was idle for too long";
    KeyWindowUsed { key: Token } "limits its calls about {key}: many are under way";
}
