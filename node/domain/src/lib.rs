//! The protocol: plain values and decisions, without tasks, clocks, randomness, files or sockets.
//!
//! Time comes in as an argument, randomness as `&mut impl Rng`, and decisions go out as values. The
//! services carry them out. So each part of the protocol can be read, and tested, on its own.
//!
//! # Where to start
//!
//! | question | module |
//! |---|---|
//! | Which nodes keep a key? | [`key`], [`ring`] |
//! | Which of two writes replaces the other? | [`causality`], [`object`], [`mint`] |
//! | When is a request answered? | [`quorum`], [`listing`] |
//! | What happens if a node is down? | [`handoff`], [`hint_pace`], [`membership`] |
//! | How do replicas become equal again? | [`anti_entropy`] |
//! | When is a deleted key removed for good? | [`tombstones`] |
//! | Who may do what? | [`access`] |
//!
//! The manual defines the terms, in `node/docs/glossary.md`.
#![forbid(unsafe_code)]

pub mod access;
pub mod anti_entropy;
pub mod budget;
pub mod catalog;
pub mod causality;
pub mod client_latency;
pub mod clocks;
pub mod codec;
pub mod context_token;
pub mod event;
pub mod formats;
pub mod handoff;
pub mod hash;
pub mod hint_pace;
pub mod histogram;
pub mod key;
pub mod knob;
pub mod listing;
pub mod membership;
pub mod mint;
pub mod object;
pub mod policy;
pub mod quorum;
pub mod recovery;
pub mod refusal;
pub mod register;
pub mod restore;
pub mod ring;
pub mod slowness;
pub mod text;
pub mod throttle;
pub mod tombstones;

#[cfg(test)]
mod tests;
