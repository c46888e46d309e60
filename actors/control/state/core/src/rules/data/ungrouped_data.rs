//! The writable data that is no part of any group, and so is in no local backup.
//!
//! | mount | an undo of code that could write to it |
//! |---|---|
//! | network storage, or a volume of another driver | is refused |
//! | an upload that a container has changed | is refused |
//! | a single file of the host | is refused, unless it has the name of a configuration |
//!
//! As in a group, source code, `backup: false`, a global service and `recreate` let the data stay.
//!
//! Tested by `tests/state/data/local_backups.rs`.

use super::local_data::{has_source_code, project_directories};
use crate::State;
use jaco_model::DeploymentName;
use jaco_model::data::{DataSource, DataUse, Declaration, Storage, declared_data};
use jaco_model::local_backup::{Omission, OmissionReason};
use jaco_model::spec::{DeploymentSpec, ServiceMode};
use std::collections::BTreeSet;
use std::path::Path;

/// Compose files often mount such files without `:ro`. The state machine reads this list, so a change
/// needs a feature level.
const CONFIG_EXTENSIONS: [&str; 22] = [
    "cfg",
    "cnf",
    "conf",
    "config",
    "crt",
    "env",
    "html",
    "ini",
    "js",
    "json",
    "key",
    "pem",
    "php",
    "properties",
    "py",
    "sh",
    "sql",
    "template",
    "toml",
    "xml",
    "yaml",
    "yml",
];

/// One service's mount of such data.
#[derive(Debug)]
pub(crate) struct UngroupedData {
    pub(crate) source: DataSource,
    pub(crate) omission: Omission,
}

impl State {
    /// Returns the writable mounts of a deployment that [`State::local_data`] lacks.
    pub fn ungrouped_omissions(&self, name: &DeploymentName) -> Vec<Omission> {
        self.ungrouped_data(name).into_iter().map(|data| data.omission).collect()
    }

    pub(crate) fn ungrouped_data(&self, name: &DeploymentName) -> Vec<UngroupedData> {
        let Some((deployment, record)) = self.deployments.get(name).zip(self.current(name)) else {
            return Vec::new();
        };
        let Some(spec) = self.live_spec(name) else { return Vec::new() };
        let projects = project_directories(record, &deployment.origin.directory);
        let mounts = spec.services.values().flat_map(|service| declared_data(spec, service));
        let mut all = Vec::new();
        for used in mounts.filter(|used| used.is_writable) {
            let Some(reason) = reason_of_storage(self, &used, &projects) else { continue };
            if !is_within_part(self, name, &used.source) {
                let reason = reason_of_setting(spec, &used).unwrap_or(reason);
                let omission = Omission { services: vec![used.service.name.clone()], reason };
                all.push(UngroupedData { source: used.source, omission });
            }
        }
        all
    }
}

/// Returns `None` for a part of a group, and for a mount without data.
fn reason_of_storage(
    state: &State,
    used: &DataUse<'_>,
    projects: &BTreeSet<&Path>,
) -> Option<OmissionReason> {
    let service = Some(used.service);
    match (used.storage, used.declaration, &used.source) {
        (Storage::Remote, Declaration::Volume(key, _), _) => {
            Some(OmissionReason::RemoteStorage(format!("volume {key}")))
        }
        (Storage::Remote, _, DataSource::Directory(path)) => {
            if projects.iter().any(|project| has_source_code(project, Path::new(path), service)) {
                return Some(OmissionReason::SourceCode(path.clone()));
            }
            Some(OmissionReason::RemoteStorage(path.clone()))
        }
        (Storage::SingleFile | Storage::CommonFile, _, DataSource::Directory(path)) => {
            let extension = used.target.rsplit('.').next().unwrap_or_default();
            if CONFIG_EXTENSIONS.contains(&extension) {
                return Some(OmissionReason::ConfigFile(path.clone()));
            }
            Some(OmissionReason::SingleFile(path.clone()))
        }
        (Storage::Upload, _, DataSource::File(name)) => {
            let path = &state.written_files().find(|copy| copy.name == *name)?.key;
            if has_source_code(Path::new("."), Path::new(path), service) {
                return Some(OmissionReason::SourceCode(path.clone()));
            }
            Some(OmissionReason::WrittenUpload(path.clone()))
        }
        _ => None,
    }
}

/// Returns the reason if the manifest says that the data needs no backup.
fn reason_of_setting(spec: &DeploymentSpec, used: &DataUse<'_>) -> Option<OmissionReason> {
    if spec.without_local_backup.contains(&used.service.name) {
        Some(OmissionReason::TurnedOff)
    } else if used.service.mode == ServiceMode::Global {
        Some(OmissionReason::Global)
    } else if let Declaration::Volume(_, volume) = used.declaration
        && volume.recreate_after.is_some()
    {
        Some(OmissionReason::Disposable)
    } else {
        None
    }
}

/// Returns true for a host path in a directory that has a backup, or an omission of its own. Source
/// code does not count, because a database beside it must not pass for code.
fn is_within_part(state: &State, name: &DeploymentName, source: &DataSource) -> bool {
    let Some(path) = source.directory().map(Path::new) else { return false };
    let mut data = state.local_data(name);
    data.retain(|own| !matches!(own.omission, Some(OmissionReason::SourceCode(_))));
    let parts = data.iter().flat_map(|own| &own.group.parts);
    parts.filter_map(|(_, part)| part.directory()).any(|outer| path.starts_with(outer))
}
