//! Lists the local backups of a group from the state, and judges a request for one (ADR 0134).
//!
//! All lookups go through [`State::local_repositories_of`], so none finds a backup of another
//! deployment that has had the same name.

use super::listing::Listing;
use jaco_model::catalog::{Catalog, History, Notes, Selection};
use jaco_model::entity::{Backup, GroupKey, Slot};
use jaco_model::local_backup::{
    LOCAL_TARGET, LocalBackup, LocalBackupRequest, LocalRepository, Omission,
};
use jaco_model::{DeploymentName, ErrorCode, Fault, Millis, WallMs};
use jaco_state::{DataGroup, State, host_of};

/// The time after a request in which the next backup counts as its answer.
const ANSWER_WITHIN: Millis = Millis::secs(3_600);

/// Returns the local backups that have data of a group or subgroup, each with only that data.
pub fn catalog_of_group(state: &State, group: &DataGroup) -> Catalog {
    catalog(state, &group.key.deployment, |backup| narrow(state, group, backup))
}

/// Like [`catalog_of_group`], for services that need not be deployed. `None` selects all.
pub fn catalog_of_services(
    state: &State,
    name: &DeploymentName,
    selection: Option<&Selection>,
) -> Catalog {
    catalog(state, name, |backup| {
        let mut narrowed = backup.clone();
        if let Some(selection) = selection {
            narrowed.contents.narrow(selection);
        }
        (!narrowed.contents.parts.is_empty()).then_some(narrowed)
    })
}

pub fn last_time(state: &State, group: &DataGroup) -> Option<WallMs> {
    catalog_of_group(state, group).backups.last().map(|backup| backup.time)
}

/// Returns true if a group gets local backups, or still has some.
pub fn has_backups(state: &State, group: &DataGroup) -> bool {
    state.gets_local_backups(group) || last_time(state, group).is_some()
}

fn narrow(state: &State, group: &DataGroup, backup: &Backup) -> Option<Backup> {
    let mut narrowed = state.local_backup_of(group, backup)?;
    // A backup from before the service was scaled has only the data of the replica that it had then.
    if state.has_sibling_groups(&group.key) {
        narrowed.contents.parts.retain(|part| group.key.slot == Slot::Index(part.replica));
    }
    (!narrowed.contents.parts.is_empty()).then_some(narrowed)
}

fn catalog(
    state: &State,
    name: &DeploymentName,
    narrow: impl Fn(&Backup) -> Option<Backup>,
) -> Catalog {
    let all = state.local_repositories_of(name).flat_map(|repository| &repository.backups);
    let mut catalog = Catalog::default();
    for backup in all.filter_map(|local| narrow(&local.backup)) {
        // The size is that of all groups that fitted, so a smaller one must not pass for a loss of data.
        let history = History { sequence: backup.time.0, ..History::default() };
        catalog.insert(backup, Notes { history: Some(history), ..Notes::default() });
    }
    catalog
}

impl Listing {
    pub fn is_local(&self) -> bool {
        self.target == LOCAL_TARGET
    }

    /// Returns the key by which nodes know the repository. A local one has the form of a project's.
    pub fn repository(&self) -> GroupKey {
        if self.is_local() {
            return GroupKey::of_project(self.group.deployment.clone());
        }
        self.group.clone()
    }

    /// Returns the repository of a backup of this list, unless that is a target's.
    pub fn local_repository<'a>(
        &self,
        state: &'a State,
        backup: &Backup,
    ) -> Option<&'a LocalRepository> {
        if !self.is_local() {
            return None;
        }
        state
            .local_repositories_of(&self.group.deployment)
            .find(|repository| repository.backups.iter().any(|local| local.backup.id == backup.id))
    }

    /// Fails for a local backup whose node is down. No other backup takes its place.
    pub fn check_readable(&self, state: &State, backup: &Backup) -> Result<(), Fault> {
        match self.local_repository(state, backup) {
            Some(repository) => state.check_local_readable(repository),
            None => Ok(()),
        }
    }

    /// Takes over the damage that a check of a repository has found in its backups of this list.
    pub fn note_damage(&mut self, repository: &LocalRepository, checked: &Catalog) {
        for LocalBackup { backup, .. } in &repository.backups {
            let is_present = checked.backups.iter().any(|found| found.id == backup.id);
            if let Some(notes) = self.catalog.notes.get_mut(&backup.id) {
                notes.is_damaged = !is_present || checked.notes_of(backup).is_damaged;
            }
        }
        self.catalog.damaged_files += checked.damaged_files;
    }
}

/// Names the occasion of a backup in a repository, if the state still tells it.
pub fn cause(state: &State, repository: &LocalRepository, backup: &Backup) -> Option<String> {
    let name = &repository.key.deployment;
    let times = || repository.backups.iter().map(|local| local.backup.time);
    let own = repository.backups.iter().rfind(|local| local.backup.time == backup.time);
    if let Some(request) = own.and_then(|local| local.request) {
        let found = state.revisions.values().find(|record| {
            record.spec.name == *name
                && record.new_code.as_ref().is_some_and(|code| code.request == request)
        });
        return Some(match found {
            Some(record) => format!("before revision {}", record.number),
            None => "before a deploy".to_owned(),
        });
    }
    // A deletion has dropped the requests for earlier backups.
    state.revision_of_local_backup(name, backup)?;
    let requests = &state.deployments.get(name)?.backup_requests;
    let first_since = |at: WallMs| times().find(|time| *time >= at);
    let answered = requests.iter().rfind(|request| {
        request.node == repository.key.node && first_since(request.at) == Some(backup.time)
    });
    if let Some(request) = answered {
        // A much later one may only follow an answer that has failed or expired.
        return (backup.time <= request.at.after(ANSWER_WITHIN)).then(|| "requested".to_owned());
    }
    let may_answer_dropped_request = requests.len() >= State::LOCAL_REQUESTS_KEPT
        && first_since(requests[0].at).is_none_or(|first| backup.time <= first);
    (!may_answer_dropped_request).then(|| "scheduled".to_owned())
}

/// The end of a request for a local backup.
#[derive(Debug)]
pub struct Answer {
    /// The backup, with only the data of the requested group.
    pub result: Result<Backup, Fault>,
    /// The data of that node which a stored backup lacks.
    pub omissions: Vec<Omission>,
}

pub fn find_request(state: &State, id: u64) -> Option<&LocalBackupRequest> {
    let mut requests = state.deployments.values().flat_map(|own| &own.backup_requests);
    requests.find(|request| request.id == id)
}

/// Returns `None` while the node has yet to answer.
pub fn answer(state: &State, request: &LocalBackupRequest) -> Option<Answer> {
    let failure = |fault: Fault| Some(Answer { result: Err(fault), omissions: Vec::new() });
    let is_in_place = |group: &DataGroup| {
        group.node.as_ref() == Some(&request.node) && state.gets_local_backups(group)
    };
    let Some(group) = state.group(&request.group).filter(is_in_place) else {
        return failure(failed("its data or its manifest has changed meanwhile"));
    };
    let answered = state.local_repositories_of(&group.key.deployment).find(|repository| {
        repository.key.node == request.node && repository.attempted_at >= request.at
    });
    let Some(repository) = answered else {
        if state.is_alive(&request.node) {
            return None;
        }
        let host = host_of(state, &request.node);
        return failure(Fault::new(ErrorCode::NodeLost, format!("{host} is down")).with_host(host));
    };
    let last = repository.backups.last().filter(|local| local.backup.time >= request.at);
    if let Some(backup) = last.and_then(|local| narrow(state, &group, &local.backup)) {
        return Some(Answer { result: Ok(backup), omissions: repository.omissions.clone() });
    }
    let own = repository
        .omissions
        .iter()
        .find(|omission| omission.services.iter().any(|service| group.services.contains(service)));
    failure(match own {
        Some(omission) => failed(&format!("it was left out, because {}", omission.reason)),
        None => failed("its host has no data of it yet"),
    })
}

fn failed(message: &str) -> Fault {
    Fault::new(ErrorCode::BackupFailed, message)
}
