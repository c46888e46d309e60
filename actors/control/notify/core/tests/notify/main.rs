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
