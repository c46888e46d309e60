//! Pauses of a real tree with more files than a pause watches.

use super::Nodes;
use super::agents::{Agents, Moment};
use super::standbys::{PAUSE, capturing, delay, scan};
use crate::daemon::HELD;
use jaco_model::spec::Capture;
use jaco_model::{Fault, Millis};
use jaco_wire::agent::Finding;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::time::UNIX_EPOCH;

/// Returns a standby of many new files, and of the old files `old/a/file` and `old/b/file`.
fn many_files() -> (Nodes, Agents) {
    let nodes = Nodes::new();
    for directory in ["new", "old/a", "old/b"] {
        fs::create_dir_all(nodes.source(directory)).expect("the volume exists");
    }
    for number in 0..1_100 {
        File::create(nodes.source(&format!("new/{number}"))).expect("its directory exists");
    }
    for name in ["old/a/file", "old/b/file"] {
        fs::write(nodes.source(name), name).expect("its directory exists");
        let file = File::open(nodes.source(name)).expect("it was written");
        file.set_modified(UNIX_EPOCH).expect("the test owns it");
    }
    let agents = nodes.start_standby();
    assert_eq!(agents.scan(&scan(1)), Ok(Finding::Filled));
    delay();
    assert_eq!(agents.scan(&scan(2)), Ok(Finding::Quiescent));
    (nodes, agents)
}

/// Makes a recovery point, with a change just before its first pause. Returns the number of pauses.
fn count_pauses(agents: &Agents, capture: Capture, change: impl FnOnce()) -> u32 {
    let mut change = Some(change);
    let mut n_pauses = 0;
    let finding = agents.scan_with(&capturing(3, capture), &[], |moment| {
        if moment == Moment::Pause {
            n_pauses += 1;
            change.take().into_iter().for_each(|change| change());
        }
        Ok::<(), Fault>(())
    });
    assert_eq!(finding, Ok(Finding::Captured { held: HELD }));
    n_pauses
}

#[test]
fn a_change_of_an_old_file_costs_a_second_pause_once_and_never_a_second_stop() {
    let (nodes, agents) = many_files();
    let stop = Capture::Stop { max_pause: Millis::secs(100) };
    for (capture, name, expected) in [(stop, "old/a/file", 1), (PAUSE, "old/b/file", 2)] {
        let change = || fs::write(nodes.source(name), "changed").unwrap();
        assert_eq!(count_pauses(&agents, capture, change), expected, "{name}");
        nodes.assert_equal();
    }
    let change = || fs::remove_dir_all(nodes.source("new")).unwrap();
    assert_eq!(count_pauses(&agents, PAUSE, change), 1);
    nodes.assert_equal();
}

#[test]
fn one_pause_has_the_uploads_and_the_renamed_directories_of_its_last_moment() {
    let (nodes, agents) = many_files();
    let change = || {
        fs::write(nodes.source("new/upload"), "new").unwrap();
        fs::rename(nodes.source("old/a"), nodes.source("moved")).unwrap();
        fs::rename(nodes.source("old/b"), nodes.source("old/a")).unwrap();
        // Through this link, `old/b/file` still has its stamp.
        symlink("a", nodes.source("old/b")).unwrap();
    };
    assert_eq!(count_pauses(&agents, PAUSE, change), 1);
    nodes.assert_equal();
}
