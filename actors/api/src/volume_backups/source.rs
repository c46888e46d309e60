//! Finds the repository that a request reads, and selects a backup in it.

use super::{groups, targets};
use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::response::{ApiResult, invalid_field, not_found, rfc3339};
use jaco_model::entity::{Backup, GroupKey};
use jaco_model::view::VolumeBackupView;
use jaco_model::{DeploymentName, Fault, WallMs};
use jaco_state::{DataGroup, State};

/// A target, and the repository of one data group in it.
#[derive(Debug)]
pub(crate) struct Source {
    target: String,
    key: GroupKey,
    /// The keys that the group has while another of its services has `backup`.
    other_keys: Vec<GroupKey>,
}

/// The backups of a data group in a target.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) target: String,
    pub(crate) group: GroupKey,
    /// Oldest first.
    pub(crate) backups: Vec<Backup>,
    /// Without `backups`, the other groups of the deployment that the target is known to have.
    others: Vec<String>,
    /// The name of this group or of one of `others` is not deployed, as after a renaming.
    may_be_misnamed: bool,
}

impl Source {
    pub(crate) fn of(group: &DataGroup, target: &str) -> Source {
        let key = group.key.clone();
        let others = group.services.iter().filter(|service| **service != key.service);
        let other_keys = others.map(|it| GroupKey { service: it.clone(), ..key.clone() }).collect();
        Source { target: target.to_owned(), key, other_keys }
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
        targets::find(&state, &self.target)?;
        state.check_target_reach(
            &caller.rights,
            [deployment, &self.key.deployment],
            &self.target,
        )?;
        match self.last_backup(&state).filter(|it| Some(&*it.id) == wanted) {
            Some(last) => Ok(Listing::new(self.target, self.key, vec![last.clone()])),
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
            let backups = cluster.backend.list_backups(&target, &group).await?;
            if !backups.is_empty() {
                return Ok(Listing::new(target, group, backups));
            }
        }
        let (state, own) = (cluster.states.unfiltered(), key.to_string());
        let mut seen = state.repositories_of(&target, &key.deployment);
        seen.retain(|(path, _)| *path != own);
        let is_gone = |service: &str| !has_groups(&state, key.deployment.as_str(), service);
        let may_be_misnamed = seen.iter().any(|it| is_gone(it.1) || is_gone(key.service.as_str()));
        let others = seen.iter().map(|it| it.0.to_owned()).collect();
        Ok(Listing { target, group: key, backups: Vec::new(), others, may_be_misnamed })
    }
}

fn has_groups(state: &State, deployment: &str, service: &str) -> bool {
    let groups = state.groups_of(&deployment.into());
    groups.iter().any(|group| group.services.iter().any(|it| it.as_str() == service))
}

fn with_target_hint(fault: Fault) -> Fault {
    fault.with("hint", "--target NAME reads the backups that a target has from earlier")
}

/// Returns the end of a sentence that a target has no backup, which names the groups that it has.
pub(crate) fn instead(others: &[String]) -> String {
    match others.join(", ") {
        names if names.is_empty() => names,
        names => format!("; it has those of {names}, which `jaco volume restore --from` takes"),
    }
}

impl Listing {
    fn new(target: String, group: GroupKey, backups: Vec<Backup>) -> Listing {
        Listing { target, group, backups, others: Vec::new(), may_be_misnamed: false }
    }

    /// Fails if an empty list might hide the group's backups under another name.
    pub(super) fn check_name(&self) -> Result<(), Fault> {
        if self.may_be_misnamed { self.select(None, None).map(drop) } else { Ok(()) }
    }

    /// Returns the backup whose id begins with `id`, or else the last one up to `at` in
    /// milliseconds. Without both, it is the newest.
    pub(super) fn select(&self, id: Option<&str>, at: Option<u64>) -> Result<&Backup, Fault> {
        let Listing { target, group, backups, others, .. } = self;
        let missing = |which: String| {
            let message =
                format!("target {target} has no backup of {group}{which}{}", instead(others));
            let listed = others.first().cloned().unwrap_or_else(|| group.to_string());
            let hint = format!("jaco volume backups {listed} --target {target}");
            not_found("backup", &group.to_string(), message).with("hint", hint)
        };
        if let Some(id) = id {
            match Vec::from_iter(backups.iter().filter(|it| it.id.starts_with(id))).as_slice() {
                [only] => return Ok(only),
                [] if at.is_some() => {}
                [] => return Err(missing(format!(" whose id begins with {id}"))),
                several => {
                    let message = format!("the ids of {} backups begin with {id}", several.len());
                    let fault = invalid_field("backup", "ambiguous", message);
                    return Err(fault.with("hint", "give more digits"));
                }
            }
        }
        // Times are shown in seconds, and a backup's own time must select it.
        let is_early = |it: &&Backup| at.is_none_or(|at| it.time.0 / 1_000 <= at / 1_000);
        backups.iter().rfind(is_early).ok_or_else(|| match at.zip(backups.first()) {
            Some((at, oldest)) => {
                missing(format!(" at or before {}; the oldest is of {}", WallMs(at), oldest.time))
            }
            None => missing(String::new()),
        })
    }
}

pub(super) fn backup_view(backup: &Backup) -> VolumeBackupView {
    let contents = &backup.contents;
    VolumeBackupView {
        id: backup.id.clone(),
        time: rfc3339(backup.time),
        size: backup.size,
        added: backup.added,
        paused_ms: backup.paused.map(|it| it.0),
        capture: contents.capture.clone(),
        revision: contents.revision,
        verified: backup.is_verified,
        image: contents.image.clone(),
        dump: contents.dump.clone(),
    }
}
