//! Records for the tests. All are on the node `me`.

use jaco_fixtures::data::{directory_copy, group_key};
use jaco_model::WallMs;
use jaco_model::entity::{
    DataOperation, DataPhase, DataWork, GroupKey, MoveOptions, MoveWork, RestoreWork, Role,
    VolumeCopy,
};
use jaco_state::State;
use std::sync::Arc;

pub(crate) fn state_with(operations: &[DataOperation]) -> State {
    let mut state = State::default();
    let records = operations.iter().map(|operation| (operation.id, Arc::new(operation.clone())));
    state.data_operations.extend(records);
    state
}

pub(crate) fn group(service: &str) -> GroupKey {
    group_key("shop", service, 0)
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
        member: None,
        backup: jaco_fixtures::data::backup(WallMs(0), Vec::new()),
        copies: Vec::new(),
        blocks_start: false,
        has_incomplete_files: false,
        skips_jobs: false,
        overwritten: Vec::new(),
        replay: None,
        revision: None,
    };
    DataOperation { work: DataWork::Restore(work), ..operation(id, service, phase) }
}

/// Returns a move from the node `old`.
pub(crate) fn movement(id: u64, service: &str, phase: DataPhase) -> DataOperation {
    let work = MoveWork::new("old".into(), MoveOptions::default());
    DataOperation { work: DataWork::Move(work), ..operation(id, service, phase) }
}

/// Returns a copy of the group `db` that is not marked.
pub(crate) fn copy(name: &str, number: u32, role: Role) -> VolumeCopy {
    directory_copy(&"me".into(), name, number, role)
}
