//! Golden and property tests of three cores on one link.
//!
//! `UPDATE_GOLDEN=1` rewrites the outputs in `testdata`.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod host;
mod lan;
mod properties;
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
