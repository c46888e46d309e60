//! Finds the repositories that a request reads, and reads their lists.

use super::groups;
use crate::access::caller::Caller;
use crate::server::cluster_handle::Cluster;
use crate::server::response::{ApiResult, rfc3339};
use jaco_api_core::backups::{
    At, Listing, Listings, earlier_keys, find_target, local, replica_of, selection_of,
};
use jaco_endpoints::view::VolumeBackupView;
use jaco_model::catalog::{Catalog, Catalogs, Selection};
use jaco_model::entity::{Backup, GroupKey};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_queries::repositories_of;
use jaco_state::{DataGroup, State, host_of};
use std::sync::Arc;
use std::time::Duration;

/// A target, and the repositories in it that may have the data of one group.
#[derive(Debug)]
pub(crate) struct Source {
    target: String,
    key: GroupKey,
    /// The group or subgroup, if it is deployed.
    group: Option<DataGroup>,
    /// The keys that the group has while another of its services has `backup`.
    other_keys: Vec<GroupKey>,
    /// For a project's group the keys of its members, and for any other that of the project's.
    earlier_keys: Vec<GroupKey>,
    /// The data that is wanted of a project's backups, unless all is.
    pub(super) selection: Option<Selection>,
}

impl Source {
    /// Returns the source for a group, or in a project's group for the member `service`.
    fn of(state: &State, group: &DataGroup, service: &str, target: &str) -> Source {
        let group = state.subgroup(group, &service.into());
        let mut source = Source::of_services(&group.key, &group.services, target);
        if service != GroupKey::PROJECT {
            source.selection = Some(selection_of(&group));
        }
        source.group = Some(group);
        source
    }

    /// Returns the source for the group `key` of these services. Without any, it is only the
    /// repository of that key.
    pub(crate) fn of_services(key: &GroupKey, services: &[ServiceName], target: &str) -> Source {
        let mut source = Source {
            target: target.to_owned(),
            key: key.clone(),
            group: None,
            other_keys: Vec::new(),
            earlier_keys: earlier_keys(key, services),
            selection: None,
        };
        if key.is_project() {
            return source;
        }
        source.other_keys = key.with_other_services(services);
        let replica = replica_of(key);
        source.selection =
            Some(Selection { services: services.to_vec(), volumes: Vec::new(), replica });
        source
    }

    /// Returns the source for a name that need not be that of a deployed group.
    fn literal(
        deployment: &str,
        service: &str,
        replica: Option<&str>,
        target: &str,
    ) -> ApiResult<Source> {
        let key = groups::literal_key(deployment, service, replica)?;
        Ok(Source::of_services(&key, std::slice::from_ref(&key.service), target))
    }

    /// Returns the source for a service. With a `target`, the service need not be deployed. Without one,
    /// it is the group's own target, or else its local backups.
    pub(crate) fn named(
        cluster: &Cluster,
        deployment: &str,
        service: &str,
        replica: Option<&str>,
        target: Option<&str>,
    ) -> ApiResult<Source> {
        let state = cluster.state()?;
        match (groups::find(&state, deployment, service, replica), target) {
            (Ok(group), _) => {
                let own = group.backup.as_ref().map(|backup| backup.to.as_str());
                let target = match target.or(own) {
                    Some(target) => target,
                    None if local::has_backups(&state, &group) => LOCAL_TARGET,
                    None => return Err(with_target_hint(groups::no_backup(&state, &group)).into()),
                };
                if group.key.is_project() && replica.is_some() {
                    return Source::literal(deployment, service, replica, target);
                }
                Ok(Source::of(&state, &group, service, target))
            }
            // Without a replica, the first of several groups would pass for the only one.
            (Err(fault), _) if replica.is_none() && has_groups(&state, deployment, service) => {
                Err(fault.into())
            }
            (Err(fault), None) => Err(with_target_hint(fault).into()),
            (Err(_), Some(target)) => Source::literal(deployment, service, replica, target),
        }
    }

    /// Reads the backups for a request about `deployment`, unless the target is beyond the caller's
    /// reach. If `wanted` is the whole id of the group's last backup, the state answers with that one.
    pub(crate) async fn list(
        &self,
        cluster: &Cluster,
        caller: &Caller,
        deployment: &DeploymentName,
        wanted: Option<&str>,
    ) -> Result<Listings, Fault> {
        let state = cluster.states.unfiltered();
        if self.target == LOCAL_TARGET {
            let catalog = self.local_catalog(&state);
            let own = listing(cluster, self.target.clone(), self.key.clone(), catalog);
            return Ok(Listings { own, earlier: Vec::new() });
        }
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
            let own = listing(cluster, self.target.clone(), self.key.clone(), catalog);
            return Ok(Listings { own, earlier: Vec::new() });
        }
        let repositories = Repositories::read(cluster, &self.target, [self], None).await;
        let mut listings = self.listings(&repositories)?;
        let last_local = self.local_catalog(&state).backups.last().map(|backup| backup.time);
        listings.iter_mut().for_each(|listing| listing.last_local = last_local);
        Ok(listings)
    }

    fn local_catalog(&self, state: &State) -> Catalog {
        match &self.group {
            Some(group) => local::catalog_of_group(state, group),
            None => {
                local::catalog_of_services(state, &self.key.deployment, self.selection.as_ref())
            }
        }
    }

    /// Limits a source that is a whole project to some services. The earlier repositories of the
    /// others must not count, because their backups may have the same paths.
    pub(super) fn confine_to(&mut self, selection: Selection) {
        if self.selection.is_none() {
            self.earlier_keys.retain(|key| selection.services.contains(&key.service));
            self.selection = Some(selection);
        }
    }

    pub(super) fn key(&self) -> &GroupKey {
        &self.key
    }

    /// Leaves in the lists only the data that is wanted.
    pub(super) fn narrow(&self, mut listings: Listings) -> Listings {
        if let Some(selection) = &self.selection {
            listings.iter_mut().for_each(|listing| listing.narrow(selection));
        }
        listings.earlier.retain(|listing| !listing.is_empty());
        listings
    }

    /// Returns the list that has the backup with this id, or else the last one up to `at`.
    pub(crate) fn choose(
        &self,
        listings: Listings,
        id: Option<&str>,
        at: Option<At>,
    ) -> Result<Listing, Fault> {
        let listings = self.narrow(listings);
        if self.selection.is_some() {
            listings.choose(id, at)
        } else {
            listings.choose_whole(id, at)
        }
    }

    fn last_backup<'a>(&self, state: &'a State) -> Option<&'a Backup> {
        let backup = state.group(&self.key)?.backup?;
        if backup.to != self.target {
            return None;
        }
        state.data_groups.get(&self.key)?.last_backup.as_ref()
    }

    /// Returns the list with the latest files.
    pub(crate) fn latest_files(&self, repositories: &Repositories<'_>) -> Result<Listing, Fault> {
        Ok(self.narrow(self.listings(repositories)?).choose_latest_files())
    }

    fn keys(&self) -> impl Iterator<Item = &GroupKey> {
        std::iter::once(&self.key).chain(&self.other_keys).chain(&self.earlier_keys)
    }

    fn listings(&self, repositories: &Repositories<'_>) -> Result<Listings, Fault> {
        let mut own = self.own_listing(repositories)?;
        let mut earlier = Vec::new();
        for key in &self.earlier_keys {
            match repositories.listing(key) {
                Ok(listing) if listing.is_empty() => {}
                Ok(listing) => earlier.push(listing),
                Err(fault) if own.is_empty() => return Err(fault),
                // Nothing forgets in a repository that is out of use, so users delete it.
                Err(fault) if fault.code == ErrorCode::TargetMissing => {}
                // It must not keep anybody from the backups in the repository that is in use.
                Err(fault) => {
                    let message = format!("the backups of {key} were not read: {}", fault.message);
                    own.rivals.push(Fault { message, ..fault });
                }
            }
        }
        Ok(Listings { own, earlier })
    }

    fn own_listing(&self, repositories: &Repositories<'_>) -> Result<Listing, Fault> {
        for key in std::iter::once(&self.key).chain(&self.other_keys) {
            let listing = repositories.listing(key)?;
            if !listing.is_empty() {
                return Ok(listing);
            }
        }
        Ok(empty_listing(repositories.cluster, self.target.clone(), self.key.clone()))
    }
}

/// The repositories of some sources in one target. They are read together, because each request to a
/// target may cost a login or a container.
pub(crate) struct Repositories<'a> {
    cluster: &'a Cluster,
    target: String,
    /// The state before the reading. A later one could tell of a frequent backup that a list lacks.
    state: Arc<State>,
    catalogs: Result<Catalogs, Fault>,
}

impl<'a> Repositories<'a> {
    /// Reads from a target that has been checked, for at most `limit`.
    pub(crate) async fn read(
        cluster: &'a Cluster,
        target: &str,
        sources: impl IntoIterator<Item = &Source>,
        limit: Option<Duration>,
    ) -> Repositories<'a> {
        let state = cluster.states.unfiltered();
        let keys = sources.into_iter().flat_map(Source::keys).cloned().collect();
        let catalogs = cluster.backend.list_backups(target, keys, limit).await;
        Repositories { cluster, target: target.to_owned(), state, catalogs }
    }

    fn listing(&self, key: &GroupKey) -> Result<Listing, Fault> {
        let catalog = self.catalogs.as_ref().map_err(Fault::clone)?[key].clone()?;
        let now = self.cluster.backend.cluster_time();
        Ok(Listing::new(&self.state, now, self.target.clone(), key.clone(), catalog))
    }
}

/// Returns the listing of a group without backups, with the deployment's other repositories.
fn empty_listing(cluster: &Cluster, target: String, key: GroupKey) -> Listing {
    let state = cluster.states.unfiltered();
    let own_path = key.to_string();
    let mut repositories = repositories_of(&state, &target, &key.deployment);
    repositories.retain(|(path, _)| *path != own_path);
    let is_gone = |service: &str| {
        service != GroupKey::PROJECT && !has_groups(&state, key.deployment.as_str(), service)
    };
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

/// Like [`backup_view`], with the host and the cause of a local backup.
pub(super) fn listed_view(state: &State, listing: &Listing, backup: &Backup) -> VolumeBackupView {
    let Some(repository) = listing.local_repository(state, backup) else {
        return backup_view(backup);
    };
    let revision = state.revision_of_local_backup(&repository.key.deployment, backup);
    VolumeBackupView {
        host: Some(host_of(state, &repository.key.node)),
        cause: local::cause(state, repository, backup),
        revision: revision.map_or(0, |number| number.0),
        ..backup_view(backup)
    }
}

pub(super) fn backup_view(backup: &Backup) -> VolumeBackupView {
    let contents = &backup.contents;
    let dumps = contents.dumps();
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
        dump: if dumps.is_empty() { None } else { Some(dumps.join(",")) },
        damaged: false,
        kept: None,
        from: None,
        host: None,
        cause: None,
    }
}
