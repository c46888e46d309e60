//! The steps of a standby's node in its promotion, and its share in preventing split brain.
//!
//! A promotion begins as an entry of the Raft log, once the primary's node counts as lost. That node may
//! only be cut off, and its services may still run. The standby's node then:
//!
//! 1. Ends its agents, so that it takes no more recovery points and confirms no more WAL.
//!    [`crate::next_work`] begins the promotion only after that.
//! 2. With `sync`, stores a [`Fence`], so that it confirms none after a restart either.
//! 3. Settles the volume copies, and checks that they are as complete or as young as was promised.
//! 4. Reports `Settled`. A later entry, the **switch**, makes the copies the primary.
//!
//! With `sync`, the old primary answers a commit only after the standby has confirmed it, so from step 1
//! on its commits hang. It stops waiting for the standby only after Raft has committed the withdrawal of
//! its sync record ([`crate::Synchronizer`]), and the switch needs that same record. Raft orders the two
//! entries, so only one takes effect, and only one server goes on acknowledging commits that wait for
//! a standby. `Synchronizer` names those that do not.
//!
//! Nothing can hold back the writes of other programs, or of PostgreSQL with `auto`. They run under a
//! **lease**, and are killed when their node cannot renew it. The switch waits for longer than that
//! takes (`rules/data/data_lease.rs` in `jaco-state`).
//!
//! `auto` begins no promotion without that lease. A user's `jaco promote` may, and then overlaps with
//! the old primary; [`jaco_state::NoLease`] lists the cases. So it does if the old node is up without
//! its engine, and goes on renewing the lease. The old copy is then kept as `diverged`.

use crate::{Fence, PromotionChecks, StandbyNode};
use jaco_model::command::StandbyReport;
use jaco_model::entity::{DataOperation, GroupKey};
use jaco_model::spec::{ContainerSpec, StandbySpec};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_postgres::files::AUTO_SETTINGS;
use jaco_state::State;
use jaco_wire::agent::StandbyState;
use std::path::Path;

/// Returns the id of the standby that a promotion takes.
pub fn promoted_standby(state: &State, operation: &DataOperation) -> Result<u64, Fault> {
    Ok(state.whole_standby(&operation.group).ok_or_else(no_standby)?.id)
}

/// Performs steps 2 and 3. Returns the time of the data, and that of the WAL if it is later.
pub async fn settle_for_promotion(
    node: &mut impl StandbyNode,
    state: &State,
    operation: &DataOperation,
) -> Result<(WallMs, Option<WallMs>), Fault> {
    let checks = PromotionChecks::of(state, operation);
    if checks.is_in_sync {
        node.store_fence(Fence::at(state)).await?;
    }
    // A server that cannot be given the settings for a new timeline stays on the old one.
    let wants_new_timeline = reads_own_settings(state, &operation.group);
    let settled = node.settle(wants_new_timeline).await?;
    if checks.is_in_sync && settled.has_short_wal {
        node.report(StandbyReport::WalDamaged).await?;
        return Err(short_wal());
    }
    let (as_of, wal_time) = match settled.state {
        StandbyState::Whole { time, wal_time, .. }
        | StandbyState::Diverged { time, wal_time, .. } => (time, wal_time),
        StandbyState::Filling => return Err(no_standby()),
        StandbyState::Damaged(reason) => return Err(damaged_copy(&reason)),
    };
    if checks.limits_age {
        let spec = state.group(&operation.group).and_then(|group| group.standby);
        let max_age = spec.map_or(StandbySpec::MAX_AGE, |spec| spec.max_age);
        node.recall_age(as_of).await;
        node.track(|tracker, now| {
            tracker.found(as_of);
            tracker.freshness.check_age_at_loss(max_age.std(), now)
        })?;
    }
    Ok((as_of, wal_time))
}

/// Returns true if PostgreSQL would read the `postgresql.auto.conf` of the copies. Otherwise it would
/// refuse to start with the signal for a new timeline.
pub(crate) fn reads_own_settings(state: &State, key: &GroupKey) -> bool {
    let Some(group) = state.group(key) else { return false };
    let Some(revision) = state.current(&group.key.deployment) else { return false };
    let mut services = group.services.iter().filter_map(|name| revision.spec.services.get(name));
    !services.any(|service| hides_settings(&service.container))
}

fn hides_settings(container: &ContainerSpec) -> bool {
    let mounts = container.mounts.iter().map(|mount| &mount.target);
    let files = container.files.iter().map(|file| &file.target);
    mounts.chain(files).any(|target| Path::new(target).ends_with(AUTO_SETTINGS))
}

pub fn damaged_copy(reason: &Fault) -> Fault {
    let message = format!("the copy is damaged, and cannot be promoted: {}", reason.message);
    Fault::new(ErrorCode::RestoreFailed, message)
        .with("hint", "`jaco volume restore` brings a backup back")
}

fn short_wal() -> Fault {
    Fault::new(
        ErrorCode::StorageFailed,
        "the WAL of the standby lacks commits that it has confirmed",
    )
    .with("hint", "wait for the primary's node, or give these commits up with `jaco promote`")
}

fn no_standby() -> Fault {
    Fault::new(ErrorCode::NotFound, "the service has no complete standby any more")
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_fixtures::{bind, project_file, service};
    use jaco_model::spec::Mount;

    #[test]
    fn only_a_mount_over_the_file_of_alter_system_hides_the_settings() {
        for (path, is_hidden) in [
            ("data/postgresql.auto.conf", true),
            ("data/postgresql.conf", false),
            ("data/old-postgresql.auto.conf", false),
            ("data", false),
        ] {
            let mut with_bind = service("db", &[]).container;
            with_bind.mounts.push(Mount { target: format!("/{path}"), ..bind("/srv/db") });
            assert_eq!(hides_settings(&with_bind), is_hidden, "{path}");
            let mut with_file = service("db", &[]).container;
            with_file.files.push(project_file(path, "v1"));
            assert_eq!(hides_settings(&with_file), is_hidden, "{path}");
        }
    }
}
