//! Golden and property tests of three cores on one link.
//!
//! `UPDATE_GOLDEN=1` rewrites the outputs in `testdata`.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod handover;
mod host;
mod lan;
mod properties;
mod reach;
mod script;

use jaco_fixtures::golden;
use lan::Lan;

#[test]
fn the_address_moves_as_written() {
    golden::check_scripts("tests/testdata/address", |script| {
        let mut lan = Lan::new();
        golden::play(script, |lines| {
            lines.iter().for_each(|line| script::run(&mut lan, line));
            format!("{}answering: {:?}\n", lan.take_log(), lan.answering())
        })
    });
}

#[test]
fn a_daemon_that_thaws_keeps_the_address_only_without_other_nodes() {
    for is_alone in [true, false] {
        let mut lan = Lan::new();
        script::run(&mut lan, "set address=192.168.1.50");
        script::run(&mut lan, "wait 5");
        if is_alone {
            for host in &mut lan.hosts[1..] {
                host.core = None;
                lan.state.nodes.remove(&jaco_model::NodeId::new(host.name.as_str()));
            }
        }
        script::run(&mut lan, "n0 connected");
        script::run(&mut lan, "n0 frozen");
        // This stands for the renewals of the proxy.
        lan.hosts[0].assigned.values_mut().for_each(|until| until.0 += 60_000);
        for line in ["wait 60", "quiet", "n0 thawed", "wait 1"] {
            script::run(&mut lan, line);
        }
        let log = lan.take_log();
        assert_eq!(log.contains("n0 drops"), !is_alone, "{log}");
        assert_eq!(lan.answering(), ["n0"]);
    }
}
