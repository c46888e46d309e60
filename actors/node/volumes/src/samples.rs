//! Records for the unit tests. All are on the node `me`.

use jaco_model::WallMs;
use jaco_model::entity::{
    Backup, Contents, CopyKey, DataOperation, DataPhase, DataWork, GroupKey, Part, PartKind,
    RestoreWork, Role, Slot, VolumeCopy,
};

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

/// Returns a backup in progress.
pub(crate) fn operation(id: u64, service: &str, phase: DataPhase) -> DataOperation {
    DataOperation {
        id,
        group: group(service),
        target: "offsite".to_owned(),
        work: DataWork::Backup(None),
        node: "me".into(),
        phase,
        created_at: WallMs(0),
        changed_at: WallMs(0),
        fault: None,
        target_wait: None,
    }
}

pub(crate) fn restore(id: u64, service: &str, phase: DataPhase) -> DataOperation {
    let work = RestoreWork {
        repository: group(service).to_string(),
        backup: backup(1),
        copies: Vec::new(),
        blocks_start: false,
        has_incomplete_files: false,
        skips_jobs: false,
        overwritten: Vec::new(),
    };
    DataOperation { work: DataWork::Restore(work), ..operation(id, service, phase) }
}

/// Returns a copy of the group `db` that is not marked.
pub(crate) fn copy(name: &str, number: u32, role: Role) -> VolumeCopy {
    VolumeCopy {
        key: CopyKey { name: name.to_owned(), node: "me".into(), number },
        group: group("db"),
        part: Part { kind: PartKind::Directory, service: "db".into(), target: "/data".to_owned() },
        role,
        epoch: 0,
        data_as_of: WallMs(0),
        changed_at: WallMs(0),
        is_marked: false,
        unsaved: None,
        is_expired: false,
    }
}
