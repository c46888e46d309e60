//! Finds a Redis or Valkey that a revision would start empty by turning on its append-only file (AOF).
//!
//! A server that starts with `appendonly yes` loads only that file. Without one it ignores `dump.rdb`,
//! and overwrites it at its next snapshot.

use jaco_endpoints::view::Warning;
use jaco_model::database::has_append_only_file;
use jaco_model::entity::Volatility;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{ErrorCode, Fault};
use jaco_queries::volatile_data;
use jaco_state::State;

pub(super) fn warnings(state: &State, next: &DeploymentSpec) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for found in volatile_data(state, &next.name) {
        let service = found.service;
        if *found.kind != Volatility::NoAppendOnlyFile
            || !next.services.get(service).is_some_and(|new| has_append_only_file(&new.container))
        {
            continue;
        }
        let message = format!(
            "{service} starts empty with `--appendonly yes` unless it has an append-only file, and it \
             had none a few minutes ago"
        );
        let hint = "first run `CONFIG SET appendonly yes` in it, and wait until `INFO persistence` \
                    shows `aof_enabled:1` and no rewrite in progress or scheduled";
        warnings.push(Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint));
    }
    warnings
}
