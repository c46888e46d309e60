//! Records for the unit tests.

use jaco_model::WallMs;
use jaco_model::entity::{Backup, Contents, GroupKey, Slot};

pub(crate) fn group(service: &str) -> GroupKey {
    GroupKey { deployment: "shop".into(), service: service.into(), slot: Slot::Index(0) }
}

pub(crate) fn backup(size: u64) -> Backup {
    Backup {
        id: String::new(),
        time: WallMs(0),
        size,
        added: 0,
        paused: None,
        is_verified: true,
        contents: Contents::default(),
    }
}
