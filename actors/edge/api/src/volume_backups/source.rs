//! Finds the repository that a request reads, and reads its list.

use super::groups;
use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::response::{ApiResult, rfc3339};
use jaco_apply_core::backups::{Listing, find_target};
use jaco_endpoints::view::VolumeBackupView;
use jaco_model::catalog::Catalog;
use jaco_model::entity::{Backup, GroupKey};
use jaco_model::{DeploymentName, Fault, ServiceName};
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
        match self.last_backup(&state).filter(|it| Some(&*it.id) == wanted) {
            Some(last) => {
                Ok(listing(cluster, self.target, self.key, Catalog::of(vec![last.clone()])))
            }
            None => self.read(cluster).await,
        }
    }

    fn last_backup<'a>(&self, state: &'a State) -> Option<&'a Backup> {
        state.group(&self.key)?.backup.filter(|it| it.to == self.target)?;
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
        let (state, own) = (cluster.states.unfiltered(), key.to_string());
        let mut seen = state.repositories_of(&target, &key.deployment);
        seen.retain(|(path, _)| *path != own);
        let is_gone = |service: &str| !has_groups(&state, key.deployment.as_str(), service);
        let may_be_misnamed = seen.iter().any(|it| is_gone(it.1) || is_gone(key.service.as_str()));
        let others = seen.iter().map(|it| it.0.to_owned()).collect();
        Ok(Listing { others, may_be_misnamed, ..listing(cluster, target, key, Catalog::default()) })
    }
}

fn listing(cluster: &Cluster, target: String, group: GroupKey, catalog: Catalog) -> Listing {
    let state = cluster.states.unfiltered();
    Listing::new(&state, cluster.backend.cluster_time(), target, group, catalog)
}

fn has_groups(state: &State, deployment: &str, service: &str) -> bool {
    let groups = state.groups_of(&deployment.into());
    groups.iter().any(|group| group.services.iter().any(|it| it.as_str() == service))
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
        paused_ms: backup.paused.map(|it| it.0),
        capture: contents.capture.as_str().into(),
        revision: contents.revision,
        verified: backup.is_verified,
        image: contents.image.clone(),
        dump: contents.dump.clone(),
        damaged: false,
        kept: None,
    }
}
