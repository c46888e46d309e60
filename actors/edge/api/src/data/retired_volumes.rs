//! The volumes of retired deployments, as `volume ls` and `volume rm` show them.
//!
//! Each row has the name of the volume in which its files are set aside, so it is never taken for a
//! volume of a later deployment. The view of a token below the scope `deploy` has none.

use crate::data::volumes::select;
use jaco_endpoints::view::{CopyRole, RemovedVolumeView, VolumeView};
use jaco_model::command::{Command, DataChange};
use jaco_model::entity::{Part, PartKind, Volume};
use jaco_model::local_backup::RepositoryKey;
use jaco_model::retired_deployment::{RetiredDeployment, RetiredVolume};
use jaco_model::{Fault, NodeId, name};
use jaco_state::{State, host_of};

pub(crate) fn listed(state: &State) -> impl Iterator<Item = VolumeView> {
    all(state).map(move |(retired, volume)| view(state, retired, volume))
}

fn all(state: &State) -> impl Iterator<Item = (&RetiredDeployment, &RetiredVolume)> {
    let records = state.retired_deployments.values().map(|retired| &**retired);
    records.flat_map(|retired| retired.volumes.iter().map(move |volume| (retired, volume)))
}

fn named<'a>(state: &'a State, name: &str) -> Vec<(&'a RetiredDeployment, &'a RetiredVolume)> {
    all(state).filter(|(retired, own)| retired.key.location_of(&own.name) == name).collect()
}

fn view(state: &State, retired: &RetiredDeployment, volume: &RetiredVolume) -> VolumeView {
    let mut view = VolumeView {
        name: retired.key.location_of(&volume.name),
        deployment: retired.key.deployment.to_string(),
        host: host_of(state, &volume.node),
        driver: "local".to_owned(),
        role: CopyRole::Removing,
        removing: volume.is_erasing,
        data_as_of: Some(retired.retired_at.to_string()),
        ..VolumeView::default()
    };
    if !volume.is_erasing {
        view.role = CopyRole::Retired;
        view.expires_at = Some(retired.expires_at.to_string());
        view.restore_from = Some(retired.key.source());
    }
    view
}

/// Returns the command that erases a listed volume, and its response. Returns `None` for any other name.
pub(crate) fn removal(
    state: &State,
    name: &str,
    host: Option<&str>,
) -> Result<Option<(Command, RemovedVolumeView)>, Fault> {
    let meant = named(state, name);
    let Some((retired, volume)) = meant.first() else { return Ok(None) };
    let rows = meant.iter().map(|(retired, own)| (own.node.clone(), view(state, retired, own)));
    let (node, VolumeView { name, host, .. }) = select(rows, name, host, "node")?;
    let in_local_backups =
        has_local_backup(state, &node, volume.record.as_ref(), &volume.name, |key| {
            key.deployment == retired.key.deployment && key.incarnation == retired.key.incarnation
        });
    let key = retired.key.clone();
    let change = DataChange::RemoveRetiredVolume { key, name: volume.name.clone(), node };
    let view = RemovedVolumeView { name, host, in_local_backups, ..RemovedVolumeView::default() };
    Ok(Some((crate::data::volume_backups::command(change), view)))
}

/// Returns true if a local backup has the data of a volume that is not retired.
pub(crate) fn is_in_local_backups(state: &State, name: &str, node: &NodeId) -> bool {
    let record = state.volumes.get(&(name.to_owned(), node.clone())).map(|volume| &**volume);
    has_local_backup(state, node, record, name, |key| {
        state.incarnation_of(&key.deployment) == Some(key.incarnation)
    })
}

/// An anonymous volume has no `record`, and its name starts with that of its replica.
fn has_local_backup(
    state: &State,
    node: &NodeId,
    record: Option<&Volume>,
    volume: &str,
    is_own: impl Fn(&RepositoryKey) -> bool,
) -> bool {
    let is_its_part = |key: &RepositoryKey, part: &Part| match &part.kind {
        PartKind::Volume(saved) => {
            record.is_some_and(|record| record.deployment == key.deployment && record.key == *saved)
        }
        PartKind::Anonymous => {
            let replica = name::replica_id(&key.deployment, &part.service, part.replica);
            volume.starts_with(name::anonymous_volumes(&replica).trim_end_matches('*'))
        }
        PartKind::Directory => false,
    };
    state.local_repositories.iter().any(|(key, repository)| {
        let mut parts = repository.backups.iter().flat_map(|own| &own.backup.contents.parts);
        key.node == *node
            && !repository.is_erased
            && is_own(key)
            && parts.any(|part| is_its_part(key, part))
    })
}
