//! [`FeedTerms`]: the facts of a revision that a stream to a standby depends on.

use crate::standby_at;
use jaco_model::data::DataSource;
use jaco_model::entity::{GroupKey, Part};
use jaco_model::spec::{Capture, MountKind, StandbySpec};
use jaco_model::{Millis, ServiceName};
use jaco_state::State;

/// A stream lasts while these are equal. Each new stream interrupts the WAL and costs a pause, so
/// images, environments and other services are not among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedTerms {
    key: GroupKey,
    services: Vec<ServiceName>,
    /// The services that have the host's user ids.
    unshifted: Vec<ServiceName>,
    parts: Vec<(Part, DataSource)>,
    /// The mount of each part, with its subpath.
    mounts: Vec<Option<MountKind>>,
    capture: Capture,
    every: Option<Millis>,
    wal: bool,
    is_sync: bool,
    pub exclude: Vec<String>,
    /// As in [`cut_wal_within`].
    pub cut_wal_within: Option<Millis>,
}

impl FeedTerms {
    /// Returns `None` if no group wants the standby whose place has this id.
    pub fn of(state: &State, id: u64) -> Option<FeedTerms> {
        let (standby, _) = standby_at(state, id)?;
        let group = state.group(&standby.group)?;
        let spec = group.standby?;
        let services = &state.current(&group.key.deployment)?.spec.services;
        let is_unshifted = |name: &&ServiceName| {
            services.get(*name).is_some_and(|service| service.container.security.userns_host)
        };
        let mount_of = |part: &Part| {
            let mounts = &services.get(&part.service)?.container.mounts;
            mounts.iter().find(|mount| mount.target == part.target).map(|mount| mount.kind.clone())
        };
        Some(FeedTerms {
            unshifted: group.services.iter().filter(is_unshifted).cloned().collect(),
            mounts: group.parts.iter().map(|(part, _)| mount_of(part)).collect(),
            cut_wal_within: cut_wal_within(&group.key, &spec),
            key: group.key,
            services: group.services,
            parts: group.parts,
            capture: group.capture.for_standby(),
            is_sync: spec.is_sync(),
            every: spec.every,
            wal: spec.log,
            exclude: spec.exclude,
        })
    }
}

/// Returns how many milliseconds of WAL a promotion may discard, so that the database is of the same
/// instant as the other files. With `None` it replays all WAL.
pub fn cut_wal_within(group: &GroupKey, spec: &StandbySpec) -> Option<Millis> {
    group.is_project().then_some(spec.max_age)
}
