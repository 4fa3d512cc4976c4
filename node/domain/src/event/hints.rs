//! Hinted handoff.

use super::{Hash, Member, NodeIndex, Token, Word, Write, event, events};

events! {
    #![note(event::note)]
    [Trigger]
    HintDelivered { key: Token, owner: Member } "drops its hint of {key} for {owner}, which has it";
    HintExpired { key: Token, owner: Member } "drops an old hint of {key} for {owner}";
    HintKept { key: Token, batch: u64 } "has a hint of {key} in its log, and acks it";
    HintRefused { key: Token, owner: Member } "has no room for a hint of {key} for {owner}";
    HintReresolved { key: Token, owner: Member }
        "gave a hint of {key} for {owner} to the present home replicas";
    HintStored { key: Token, owner: Member } "keeps a hint of {key} for {owner}";
    HintsCarried { _, below: u64 } "copies old hints to the end of its log";
    OldHintsDropped { _, hints: u64 } "drops old hints: {hints}";
    SiblingHinted { key: Word, write: Write } "puts {write} of {key} into a hint";

    [Step]
    CopyMetHint { key: Token, at: NodeIndex } "stored {key} on a node that also keeps its hint";
    DeliveryKept { key: Token, batch: u64 } "has a delivered hint of {key} in its log, and acks it";
    HintEndRefused { key: Token } "has no room to log the end of a hint of {key}";
    HintFailed { key: Token, owner: Member } "gets no ack for its hint of {key} for {owner}";
    HintGrown { key: Token, owner: Member } "adds to its hint of {key} for {owner}";
    HintHomeLeft { key: Token } "no longer holds the replica that a hint of {key} is for";
    /// Comes before an event about a hint. That has only the token, which keys may share.
    HintKey { key: Word } "works on a hint of {key}";
    HintLogged { hint: Hash, batch: u64 } "logs a hint";
    HintMetNewerRing { key: Token, at: NodeIndex } "finds a newer ring at a fallback for {key}";
    HintRecovered { hint: Hash, batch: u64 } "finds a hint in its log";
    HintSent { key: Token, owner: Member } "sends its hint of {key} for {owner}";
    /// Follows `HintSent`.
    HintSentAround { key: Token } "sends that hint of {key} to home replicas, not to its owner";
    HintUnlogged { hint: Hash, batch: u64 } "logs the end of a hint";
    HintsOpened "has read all hints from its log";
    MintedForHint { key: Token, actor: Hash } "mints a write of {key} into a hint";
    OldHintKept { key: Token } "keeps an old hint of {key}: other home replicas cannot take it";
    OwnHintFound "finds a hint for itself";
    ProtectedForLongHint "protects its actors from pruning because of a hint's long context";
}
