//! Refreshes of real trees, and the measuring of directories.

mod agents;
mod failures;
mod pauses;
pub(crate) mod postgres;
mod short_points;
mod standbys;
mod trees;
mod writers;

use crate::trees::{describe, part};
use agents::Agents;
use jaco_wire::agent::{IdShifts, Place, ReceiveTask, ReceivedPlace, SendTask, Task};
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

const KEYS: [&str; 2] = ["data", "empty"];

/// The volumes of an old node, and the place of their copies.
struct Nodes {
    /// Not in `/tmp`, which may be a file system without trusted stamps.
    root: TempDir,
    id_shifts: IdShifts,
}

impl Nodes {
    fn new() -> Nodes {
        let root = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let nodes = Nodes { root, id_shifts: IdShifts::default() };
        for key in KEYS {
            fs::create_dir_all(nodes.path("old").join(key)).expect("the directory is new");
        }
        nodes
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    /// Returns a path in the volume `data` of the old node.
    fn source(&self, name: &str) -> PathBuf {
        self.path("old/data").join(name)
    }

    fn copy(&self, name: &str) -> PathBuf {
        self.path("new/data").join(name)
    }

    fn sent_places(&self) -> Vec<Place> {
        let places = KEYS.map(|key| Place {
            part: part(key),
            directory: self.path("old").join(key),
            subpath: PathBuf::new(),
            work: self.path("old/work"),
        });
        places.into()
    }

    fn received_places(&self) -> Vec<ReceivedPlace> {
        let places = KEYS
            .map(|key| ReceivedPlace { part: part(key), directory: self.path("new").join(key) });
        // The order of the places does not matter.
        places.into_iter().rev().collect()
    }

    fn start(&self) -> Agents {
        let receiving = ReceiveTask {
            marks: Vec::new(),
            places: self.received_places(),
            work: self.path("new/work"),
            id_shifts: self.id_shifts,
            histories: Vec::new(),
            is_standby: false,
        };
        Agents::start(
            Task::Send(SendTask { places: self.sent_places(), histories: Vec::new() }),
            Task::Receive(receiving),
        )
    }

    #[track_caller]
    fn assert_equal(&self) {
        for key in KEYS {
            let described = |node| describe(&self.path(node).join(key)).expect("it is readable");
            assert_eq!(described("new"), described("old"));
        }
    }
}
