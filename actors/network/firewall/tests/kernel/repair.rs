//! Tests that the table is repaired after other processes change it.

use crate::fixture::policy;
use crate::namespace::{Namespace, nft};
use crate::shell::TestShell;
use crate::sync_driver::SyncDriver;

#[test]
fn what_others_change_is_noticed_and_repaired() {
    Namespace::new().run(|| {
        let mut shell = TestShell::start(&policy());
        let touches = [
            ("flush ruleset", "the table is gone"),
            ("flush table inet jaco", "chain clamp lacks: "),
            ("delete table inet jaco", "the table is gone"),
            ("insert rule inet jaco forward accept", "chain forward also has: accept"),
            ("delete element inet jaco node_addr { 192.168.7.1 }", "lacks 192.168.7.1"),
            ("add element inet jaco allow_26 { 10.81.0.0 . 10.81.0.128 }", "also has 10.81.0.0"),
            ("add table inet jaco { flags dormant; }", "flags"),
        ];
        for (touch, shown) in touches {
            nft(touch);
            let (difference, by) = shell.repaired();
            assert!(difference.contains(shown), "{touch}: {difference}");
            assert_eq!(by.as_deref(), Some("nft"), "{touch}");
            assert_eq!(SyncDriver::new().read().ruleset, Some(shell.desired()), "{touch}");
        }
    });
}

#[test]
fn changes_to_other_tables_cause_no_full_write() {
    Namespace::new().run(|| {
        let mut shell = TestShell::start(&policy());
        let before = shell.writes;
        nft("add table inet other");
        let mut changed = policy();
        changed.published_udp = [443].into();
        shell.enforce(&changed);
        assert_eq!(shell.writes.0, before.0, "a full write");
        assert_eq!(SyncDriver::new().read().ruleset, Some(shell.desired()));
    });
}

#[test]
fn a_restarted_core_takes_over_the_table() {
    Namespace::new().run(|| {
        drop(TestShell::start(&policy()));
        let listing = nft("list table inet jaco");
        assert!(listing.contains("jaco-aaaaaaaaaa"), "it stays when the daemon goes\n{listing}");
        let mut other = policy();
        other.scopes.pop_last();
        let shell = TestShell::start(&other);
        assert_eq!(SyncDriver::new().read().ruleset, Some(shell.desired()));
    });
}
