//! Golden and property tests of three cores that share one state.
//!
//! `UPDATE_GOLDEN=1` rewrites the outputs in `testdata`.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod cluster;
mod follows;
mod lost_hosts;
mod promises;
mod properties;

use cluster::Cluster;
use jaco_fixtures::golden;

#[test]
fn alerts_are_as_written() {
    golden::check_scripts("tests/testdata", |script| {
        let mut cluster = Cluster::new();
        golden::play(script, |lines| {
            lines.iter().for_each(|line| cluster.run(line));
            let records = cluster.state.incidents.len();
            format!("{}records: {records}\n", std::mem::take(&mut cluster.log))
        })
    });
}

#[test]
fn only_a_change_in_the_outcome_of_the_heartbeat_is_written() {
    let mut cluster = Cluster::new();
    for line in ["leader n0", "heartbeat a", "wait 60"] {
        cluster.run(line);
    }
    let before = cluster.written;
    cluster.run("wait 3600");
    assert_eq!((cluster.log.lines().count(), cluster.written), (62, before));
    for line in ["reject a", "wait 120", "accept a", "wait 3600"] {
        cluster.run(line);
    }
    assert_eq!(cluster.written, before + 2);
}
