//! Adds to the result of a backup, restore, promotion or move the data that it does not have.

use jaco_endpoints::view::Warning;
use jaco_model::entity::Volatility;
use jaco_model::{ErrorCode, Fault, ServiceName};
use jaco_queries::{GapCause, Protection, Volatile, unprotected_data, volatile_data};
use jaco_state::{DataGroup, MountedData, State};

/// Returns a warning for each gap in the standby or the backups of a group.
///
/// A user takes the project's group for the whole deployment, so its list also has the services that
/// an obstacle keeps out.
pub(super) fn warnings(state: &State, group: &DataGroup, protection: Protection) -> Vec<Warning> {
    let name = &group.key.deployment;
    let is_member = |service: &ServiceName| group.services.contains(service);
    let mut gaps = unprotected_data(state, name);
    gaps.retain(|gap| {
        let service = &gap.instance.service;
        let is_left_out = group.key.is_project() && !state.is_project_member(name, service);
        gap.protection == protection
            && gap.cause != GapCause::Newer
            && (is_member(service) || is_left_out)
    });
    let mut volatile = volatile_data(state, name);
    volatile.retain(|volatile| is_member(volatile.service) && is_lost(volatile, protection));
    let of_gaps = gaps.iter().map(|gap| gap.warning());
    of_gaps.chain(volatile.iter().map(Volatile::warning)).collect()
}

/// A move stops the programs in order, so that they write out what they have in memory. But the
/// journal of a SQLite database stays unless its program closes the database.
pub(crate) fn of_move(state: &State, group: &DataGroup) -> Vec<Warning> {
    let mut volatile = volatile_data(state, &group.key.deployment);
    volatile.retain(|volatile| {
        group.services.contains(volatile.service)
            && matches!(volatile.kind, Volatility::SqliteJournal(_))
    });
    volatile.iter().map(Volatile::warning).collect()
}

/// A backup has the files as PostgreSQL has written them, flushed or not, and with its slots.
fn is_lost(volatile: &Volatile<'_>, protection: Protection) -> bool {
    protection == Protection::Standby
        || !matches!(volatile.kind, Volatility::FsyncOff | Volatility::ReplicationSlot)
}

/// Warns of the volumes of images for which the group's open restore or promotion in `started` has
/// nothing. No spec has these, so the comparison with the group's parts misses them.
pub(super) fn of_image_volumes(started: &State, group: &DataGroup) -> Vec<Warning> {
    let Some(operation) = started.open_operation(&group.key) else { return Vec::new() };
    let replaced = operation.replaced_names();
    let mut missing = started.missing_from(group, &[]);
    missing
        .retain(|mounted| mounted.declared.is_none() && !replaced.contains(&mounted.name.as_str()));
    let warn = |mounted: &MountedData<'_>| {
        let service = &mounted.instance.service;
        let message = format!("{} gets nothing for {} of {service}", group.key, mounted.target);
        let hint = "it stays as it is, or starts empty if the node does not have it";
        Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint)
    };
    missing.iter().map(warn).collect()
}
