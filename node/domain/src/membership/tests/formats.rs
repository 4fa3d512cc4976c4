//! A new format is supported once every member that counts has announced it.

use super::net::info;
use crate::formats::{FormatLevel, Support};
use crate::membership::{Health, Machine, MemberInfo, Options, hash_of};
use starling_runtime::time::Instant;

#[test]
fn older_owner_counts_even_when_down_and_older_proxy_only_while_it_may_run() {
    let (old, new) = (FormatLevel(0), FormatLevel::RENEWALS);
    for (level, health, owners, expected) in [
        (new, Health::Down, &["b"][..], Support::All),
        (old, Health::Down, &["b"], Support::Partial),
        (old, Health::Up, &[], Support::Partial),
        (old, Health::Stopped, &[], Support::All),
        (new, Health::Up, &["b", "c"], Support::Unknown("c".to_owned())),
    ] {
        let mut machine = Machine::new(info(1, 1, 1), 1, Options::default(), Instant::default());
        machine.remember(MemberInfo { name: "b".into(), process: level.nonce(7), ..info(2, 1, 1) });
        machine.members.get_mut(hash_of("b")).unwrap().health = health;
        assert_eq!(machine.support(new, owners), expected, "{level:?} {health:?} {owners:?}");
    }
}
