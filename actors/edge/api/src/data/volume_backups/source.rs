//! Finds the repository that a request reads, and reads its list.

use super::groups;
use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::response::{ApiResult, rfc3339};
use jaco_api_core::backups::{Listing, find_target};
use jaco_endpoints::view::VolumeBackupView;
use jaco_model::catalog::Catalog;
use jaco_model::entity::{Backup, GroupKey};
use jaco_model::{DeploymentName, Fault, ServiceName};
use jaco_queries::repositories_of;
use jaco_state::{DataGroup, State};

/// A target, and the repository of one data group in it.
#[derive(Debug)]
pub(crate) struct Source {
    target: String,
    key: GroupKey,
    /// The keys that the group has while another of its services has `backup`.
    other_keys: Vec<GroupKey>,
}

impl Source {
    pub(crate) fn of(group: &DataGroup, target: &str) -> Source {
        Source::of_services(&group.key, &group.services, target)
    }

    /// Returns the source for the group `key` of these services.
    pub(crate) fn of_services(key: &GroupKey, services: &[ServiceName], target: &str) -> Source {
        let others = services.iter().filter(|service| **service != key.service);
        let other_keys = others.map(|service| GroupKey { service: service.clone(), ..key.clone() });
        Source { target: target.to_owned(), key: key.clone(), other_keys: other_keys.collect() }
    }

    /// Returns the source for a service. With a `target`, the service need not be deployed.
    pub(super) fn named(
        cluster: &Cluster,
        deployment: &str,
        service: &str,
        replica: Option<&str>,
        target: Option<&str>,
    ) -> ApiResult<Source> {
        let state = cluster.state()?;
        match (groups::find(&state, deployment, service, replica), target) {
            (Ok(group), Some(target)) => Ok(Source::of(&group, target)),
            (Ok(group), None) => match &group.backup {
                Some(backup) => Ok(Source::of(&group, &backup.to)),
                None => Err(with_target_hint(groups::no_backup(&group.key)).into()),
            },
            // Without a replica, the first of several groups would pass for the only one.
            (Err(fault), _) if replica.is_none() && has_groups(&state, deployment, service) => {
                Err(fault.into())
            }
            (Err(fault), None) => Err(with_target_hint(fault).into()),
            (Err(_), Some(target)) => {
                let key = groups::literal_key(deployment, service, replica)?;
                Ok(Source { target: target.to_owned(), key, other_keys: Vec::new() })
            }
        }
    }

    /// Reads the backups for a request about `deployment`, unless the target is beyond the caller's
    /// reach. If `wanted` is the whole id of the group's last backup, the state answers with that one.
    pub(super) async fn list(
        self,
        cluster: &Cluster,
        caller: &Caller,
        deployment: &DeploymentName,
        wanted: Option<&str>,
    ) -> Result<Listing, Fault> {
        let state = cluster.states.unfiltered();
        find_target(&state, &self.target)?;
        state.check_target_reach(
            &caller.rights,
            [deployment, &self.key.deployment],
            &self.target,
        )?;
        if let Some(last) = self.last_backup(&state)
            && wanted == Some(&*last.id)
        {
            let catalog = Catalog::of(vec![last.clone()]);
            return Ok(listing(cluster, self.target, self.key, catalog));
        }
        self.read(cluster).await
    }

    fn last_backup<'a>(&self, state: &'a State) -> Option<&'a Backup> {
        let backup = state.group(&self.key)?.backup?;
        if backup.to != self.target {
            return None;
        }
        state.data_groups.get(&self.key)?.last_backup.as_ref()
    }

    /// Like [`Source::list`], for a target that has been checked.
    pub(crate) async fn read(self, cluster: &Cluster) -> Result<Listing, Fault> {
        let Source { target, key, other_keys } = self;
        for group in [key.clone()].into_iter().chain(other_keys) {
            let catalog = cluster.backend.list_backups(&target, &group).await?;
            if !catalog.backups.is_empty() || !catalog.unreadable.is_empty() {
                return Ok(listing(cluster, target, group, catalog));
            }
        }
        Ok(empty_listing(cluster, target, key))
    }
}

/// Returns the listing of a group without backups, with the deployment's other repositories.
fn empty_listing(cluster: &Cluster, target: String, key: GroupKey) -> Listing {
    let state = cluster.states.unfiltered();
    let own_path = key.to_string();
    let mut repositories = repositories_of(&state, &target, &key.deployment);
    repositories.retain(|(path, _)| *path != own_path);
    let is_gone = |service: &str| !has_groups(&state, key.deployment.as_str(), service);
    let may_be_misnamed =
        repositories.iter().any(|&(_, service)| is_gone(service) || is_gone(key.service.as_str()));
    let others = repositories.iter().map(|&(path, _)| path.to_owned()).collect();
    Listing { others, may_be_misnamed, ..listing(cluster, target, key, Catalog::default()) }
}

fn listing(cluster: &Cluster, target: String, group: GroupKey, catalog: Catalog) -> Listing {
    let state = cluster.states.unfiltered();
    Listing::new(&state, cluster.backend.cluster_time(), target, group, catalog)
}

fn has_groups(state: &State, deployment: &str, service: &str) -> bool {
    let groups = state.groups_of(&deployment.into());
    groups.iter().any(|group| group.services.iter().any(|member| member.as_str() == service))
}

fn with_target_hint(fault: Fault) -> Fault {
    fault.with("hint", "--target NAME reads the backups that a target has from earlier")
}

pub(super) fn backup_view(backup: &Backup) -> VolumeBackupView {
    let contents = &backup.contents;
    VolumeBackupView {
        id: backup.id.clone(),
        time: rfc3339(backup.time),
        size: backup.size,
        added: backup.added,
        paused_ms: backup.paused.map(|pause| pause.0),
        capture: contents.capture.as_str().into(),
        revision: contents.revision,
        verified: backup.is_verified,
        image: contents.image.clone(),
        dump: contents.dump.clone(),
        damaged: false,
        kept: None,
    }
}
