//! The data that local backups have, and the form in which a node joins it for one (ADR 0134).
//!
//! Services that share data are covered or left out together. The one exception is a mount of the
//! project's source code, which is left out alone. `ungrouped_data.rs` has the data outside all groups.
//!
//! Tested by `tests/state/data/local_backups.rs`.

use super::data_group::DataGroup;
use super::location::Location;
use crate::State;
use jaco_model::data::{DataSource, is_specific_data, keeps_anonymous_volumes};
use jaco_model::database::Database;
use jaco_model::entity::{GroupKey, Part, PartKind, RevisionRecord, Slot};
use jaco_model::local_backup::{LOCAL_MAX_PAUSE, Omission, OmissionReason};
use jaco_model::spec::{BackupSpec, Capture, DeploymentSpec, ServiceSpec, VolumeSpec};
use jaco_model::{DeploymentName, Millis, ServiceName, level};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The directories directly below the project's that have source code by convention. The state machine
/// reads this list, so a change needs a feature level.
const SOURCE_DIRECTORIES: [&str; 4] = ["app", "backend", "frontend", "src"];

/// A group, or a subgroup of a project's group, as local backups treat it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalData {
    pub group: DataGroup,
    /// The manifest's reason to leave it out.
    pub omission: Option<OmissionReason>,
}

impl LocalData {
    pub fn to_omission(&self) -> Option<Omission> {
        Some(Omission { services: self.group.services.clone(), reason: self.omission.clone()? })
    }
}

impl State {
    /// Returns the lasting data of a deployment. Each directory of source code has an entry of its own,
    /// before that of its group's other parts.
    pub fn local_data(&self, name: &DeploymentName) -> Vec<LocalData> {
        let Some((deployment, record)) = self.deployments.get(name).zip(self.current(name)) else {
            return Vec::new();
        };
        let groups = self.groups_of(name);
        let mut n_groups: BTreeMap<&ServiceName, usize> = BTreeMap::new();
        for group in &groups {
            *n_groups.entry(&group.key.service).or_default() += 1;
        }
        let mut all = Vec::new();
        for mut group in groups.iter().flat_map(|group| self.subgroups(group)) {
            let coverage = Coverage {
                state: self,
                record,
                applied_from: &deployment.origin.directory,
                has_siblings: n_groups.get(&group.key.service).is_some_and(|count| *count > 1),
            };
            let is_code =
                |(part, source): &mut (Part, DataSource)| coverage.is_source_code(part, source);
            for (part, source) in Vec::from_iter(group.parts.extract_if(.., is_code)) {
                let path = source.directory().unwrap_or_default().to_owned();
                let code = DataGroup { parts: vec![(part, source)], ..group.clone() };
                all.push(LocalData {
                    group: code,
                    omission: Some(OmissionReason::SourceCode(path)),
                });
            }
            if coverage.has_lasting_data(&group) {
                all.push(LocalData { omission: coverage.omission(&group), group });
            }
        }
        all
    }

    /// Returns the entries of [`State::local_data`] that belong to a group or subgroup.
    pub fn local_data_of(&self, group: &DataGroup) -> Vec<LocalData> {
        if self.feature_level() < level::LOCAL_BACKUPS {
            return Vec::new();
        }
        let mut all = self.local_data(&group.key.deployment);
        all.retain(|data| {
            data.group.key == group.key
                && data.group.services.iter().any(|service| group.services.contains(service))
        });
        all
    }

    /// Returns true if the manifest lets local backups have some data of a group or subgroup.
    pub fn gets_local_backups(&self, group: &DataGroup) -> bool {
        self.local_data_of(group).iter().any(|data| data.omission.is_none())
    }

    /// Returns the subgroups of a project's group, and any other group whole.
    fn subgroups(&self, group: &DataGroup) -> Vec<DataGroup> {
        let mut subgroups: Vec<DataGroup> = Vec::new();
        for service in &group.services {
            if subgroups.iter().all(|earlier| !earlier.services.contains(service)) {
                subgroups.push(self.subgroup(group, service));
            }
        }
        subgroups
    }

    /// Joins groups of [`State::local_data`] that are on one node, in the form of a project's group.
    pub fn joined_group(&self, name: &DeploymentName, groups: &[&DataGroup]) -> DataGroup {
        let first = groups.first();
        let node = first.and_then(|group| group.node.clone());
        let services = Vec::from_iter(groups.iter().flat_map(|group| &group.services).cloned());
        let all_parts = groups.iter().flat_map(|group| &group.parts);
        let mut parts =
            Vec::from_iter(all_parts.filter(|(_, source)| !source.is_anonymous()).cloned());
        let mut max_pause = LOCAL_MAX_PAUSE;
        if let Some(spec) = self.live_spec(name) {
            let members = Vec::from_iter(services.iter().filter_map(|own| spec.services.get(own)));
            let of_all_slots = self.project_parts(spec, &members, node.as_ref());
            parts.extend(of_all_slots.into_iter().filter(|(_, source)| source.is_anonymous()));
            max_pause = members.into_iter().filter_map(own_max_pause).fold(max_pause, Millis::min);
        }
        DataGroup {
            key: GroupKey::of_project(name.clone()),
            services,
            location: first.map_or(Location::Nowhere, |group| group.location.clone()),
            node,
            parts,
            capture: Capture::Pause { max_pause },
            backup: None,
            member_backups: BTreeMap::new(),
            standby: None,
        }
    }

    /// Returns true if only [`State::joined_group`] has made a service a member of the group.
    pub(super) fn is_joined_for_backup(&self, group: &DataGroup, member: &ServiceName) -> bool {
        self.feature_level() >= level::LOCAL_BACKUPS
            && group.backup.is_none()
            && group.standby.is_none()
            && !self.is_project_member(&group.key.deployment, member)
    }
}

fn own_max_pause(service: &ServiceSpec) -> Option<Millis> {
    let Some(Capture::Pause { max_pause }) = &service.capture else { return None };
    Some(*max_pause)
}

/// The facts that decide whether local backups have a group.
struct Coverage<'a> {
    state: &'a State,
    record: &'a RevisionRecord,
    /// The project's directory on the client of the last apply.
    applied_from: &'a str,
    has_siblings: bool,
}

impl Coverage<'_> {
    /// Returns false for scratch space, and for a service that has only a dump.
    fn has_lasting_data(&self, group: &DataGroup) -> bool {
        let has_anonymous_data = |service: &ServiceSpec| {
            let has_volumes = self.record.with_anonymous_volumes.contains(&service.name)
                || group.parts.iter().any(|(part, _)| part.service == service.name);
            has_volumes && keeps_anonymous_volumes(&self.record.spec, service)
        };
        !named_parts(group).is_empty() || self.services(group).into_iter().any(has_anonymous_data)
    }

    /// The harmless reasons come first, because they hold whatever else the group has.
    fn omission(&self, group: &DataGroup) -> Option<OmissionReason> {
        let spec = &self.record.spec;
        let parts = named_parts(group);
        let volumes = Vec::from_iter(parts.iter().filter_map(|(part, _)| volume_of(spec, part)));
        let mut directories = parts.iter().filter_map(|(_, source)| source.directory());
        let mut backups = group.backup.iter().chain(group.member_backups.values());
        if group.services.iter().any(|service| spec.without_local_backup.contains(service)) {
            Some(OmissionReason::TurnedOff)
        } else if matches!(group.key.slot, Slot::Node(_)) {
            Some(OmissionReason::Global)
        } else if self.is_disposable(group) {
            Some(OmissionReason::Disposable)
        } else if self.has_siblings || volumes.iter().any(|volume| volume.per_replica) {
            Some(OmissionReason::PerReplica)
        } else if volumes.into_iter().any(is_external) {
            Some(OmissionReason::External)
        } else if directories.any(|path| !self.is_in_project(Path::new(path))) {
            Some(OmissionReason::OutsideProject)
        } else if backups.any(has_hooks) {
            Some(OmissionReason::Hooks)
        } else {
            self.services(group).into_iter().find_map(unsuitable_capture)
        }
    }

    /// A `recreate` volume beside other data is backed up with that.
    fn is_disposable(&self, group: &DataGroup) -> bool {
        let spec = &self.record.spec;
        let is_database =
            |service: &ServiceName| self.state.has_anonymous_database(&spec.name, service);
        if group.services.iter().any(is_database) {
            return false;
        }
        let parts = named_parts(group);
        if parts.is_empty() {
            return self.has_siblings;
        }
        parts.iter().all(|(part, _)| {
            volume_of(spec, part).is_some_and(|volume| volume.recreate_after.is_some())
        })
    }

    fn is_in_project(&self, path: &Path) -> bool {
        let is_bound = self.record.spec.bound_paths().into_iter().any(|(relative, at)| {
            // A relative path may begin with `..`.
            path.starts_with(at.absolute(relative)) && path.starts_with(&at.directory)
        });
        let projects = project_directories(self.record, self.applied_from);
        is_bound || projects.iter().any(|project| path.starts_with(project))
    }

    fn is_source_code(&self, part: &Part, source: &DataSource) -> bool {
        let Some(path) = source.directory().map(Path::new) else { return false };
        let service = self.record.spec.services.get(&part.service);
        let projects = project_directories(self.record, self.applied_from);
        projects.iter().any(|project| has_source_code(project, path, service))
    }

    fn services(&self, group: &DataGroup) -> Vec<&ServiceSpec> {
        group.services.iter().filter_map(|name| self.record.spec.services.get(name)).collect()
    }
}

/// Leaves out a directory such as `/srv`, which has the files of other programs too.
pub(super) fn project_directories<'a>(
    record: &'a RevisionRecord,
    applied_from: &'a str,
) -> BTreeSet<&'a Path> {
    let bound = record.spec.bound_paths().into_values();
    let all = bound.map(|at| at.directory.as_str()).chain([applied_from]);
    let specific = all.filter(|directory| is_specific_data(directory));
    specific.map(Path::new).filter(|directory| directory.is_absolute()).collect()
}

/// A spec has no build contexts, so the name decides. A known database has no code in the project.
pub(super) fn has_source_code(project: &Path, path: &Path, service: Option<&ServiceSpec>) -> bool {
    let is_database = service.is_some_and(|own| Database::of_image(&own.container.image).is_some());
    let has_usual_name = SOURCE_DIRECTORIES.iter().any(|name| path == project.join(name));
    path == project || (has_usual_name && !is_database)
}

fn named_parts(group: &DataGroup) -> Vec<&(Part, DataSource)> {
    group.parts.iter().filter(|(_, source)| !source.is_anonymous()).collect()
}

fn volume_of<'a>(spec: &'a DeploymentSpec, part: &Part) -> Option<&'a VolumeSpec> {
    let PartKind::Volume(key) = &part.kind else { return None };
    spec.volumes.get(key)
}

/// A device is outside the engine too, and no restore can replace it.
fn is_external(volume: &VolumeSpec) -> bool {
    volume.external || (volume.has_device() && volume.bound_directory().is_none())
}

fn has_hooks(backup: &BackupSpec) -> bool {
    backup.before.is_some() || backup.after.is_some()
}

fn unsuitable_capture(service: &ServiceSpec) -> Option<OmissionReason> {
    let capture = service.capture.as_ref()?;
    match capture {
        Capture::Pause { .. } | Capture::Postgres => None,
        Capture::Stop { .. } | Capture::Live | Capture::Tar { .. } => {
            Some(OmissionReason::Capture(capture.as_str().to_owned()))
        }
    }
}
