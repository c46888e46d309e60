//! Refreshes of SQLite and of a writer through mmap, with SIGSTOP as the pause.

use super::Nodes;
use super::agents::Moment;
use crate::writer::{Writer, python, settle};
use jaco_wire::agent::PassKind;
use std::fs;

#[test]
fn live_passes_tolerate_busy_writers_and_each_point_is_of_one_instant() {
    let nodes = Nodes::new();
    let writer = Writer::start("busy", &nodes.source(""));
    let agents = nodes.start();
    for _ in 0..4 {
        for _ in 0..3 {
            agents.pass(PassKind::Live).unwrap();
        }
        let pause = |moment| {
            if moment == Moment::Pause {
                writer.stop();
            }
            Ok(())
        };
        agents.pass_with(PassKind::Point, pause).unwrap();
        nodes.assert_equal();
        writer.resume();
        // The check may roll SQLite's journal back, which the next pass must notice.
        assert!(python("check", &nodes.copy("")).status().unwrap().success());
    }
}

#[test]
fn a_write_to_a_dirty_mapped_page_is_in_the_next_point() {
    let nodes = Nodes::new();
    let mut writer = Writer::start("quiet", &nodes.source(""));
    assert!((0..10).any(|_| !writer.write("old")), "without a flush the stamp stays");
    settle();
    let agents = nodes.start();
    agents.pass(PassKind::Live).unwrap();
    assert_eq!(agents.pass(PassKind::Live).unwrap().read, 0);
    writer.write("new");
    agents.pass(PassKind::Point).unwrap();
    assert!(fs::read(nodes.copy("mapped")).unwrap().starts_with(b"new"));
}
