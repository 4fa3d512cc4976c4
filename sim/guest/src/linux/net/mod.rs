//! Sockets, their protocols and their options.

pub(crate) mod address;
pub(crate) mod channel;
pub(crate) mod control;
pub(crate) mod inet;
pub(crate) mod interfaces;
pub(crate) mod netlink;
pub(crate) mod options;
pub(crate) mod resolver;
pub(crate) mod socket;
pub(crate) mod tables;
pub(crate) mod unix;
