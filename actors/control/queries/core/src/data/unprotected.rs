//! Compares the inventory of a deployment with what its standbys and last backups really contain.
//!
//! Each mount is in them, was kept out by the user, or is listed here. The verdict, `doctor`, the
//! results of backups, restores and promotions, and the alert `data_unprotected` all use this list.
//!
//! Tested by the scheduler's `tests/scheduler/project_groups/inventory.rs`.

use jaco_model::data::{CopyObstacle, DataSource, Declaration, Storage};
use jaco_model::entity::{Backup, Instance, Part, PartKind, Role};
use jaco_model::spec::DeploymentSpec;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_state::{DataGroup, MountedData, State};
use std::path::Path;

/// One of the two things that a user can ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protection {
    Standby,
    Backup,
}

/// Data that lacks a protection which was asked for it.
#[derive(Clone, Debug)]
pub struct Unprotected<'a> {
    pub instance: &'a Instance,
    /// Such as `/data of db`.
    pub subject: String,
    pub protection: Protection,
    pub cause: GapCause,
    /// An earlier standby or backup has had it.
    pub was_protected: bool,
}

/// The reason why a standby or backup lacks some data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// A file that was uploaded with the project, and that a container has changed.
    WrittenUpload,
    CommonFile,
    /// A host path under the name of a file, about which no apply has asked the nodes.
    UnexaminedPath,
    /// The container still writes to the file or directory that its host path had at its start.
    ReplacedPath,
    /// An obstacle keeps the service out of the project's group.
    LeftOut,
    /// An anonymous volume of a further replica, outside a project's group.
    FurtherReplica,
    /// The container was started after the last backup.
    Newer,
    /// The plan has no explanation.
    Unknown,
}

impl Unprotected<'_> {
    /// Returns the finding as a warning, with the remedy as its hint.
    pub fn warning(&self) -> Fault {
        let holder = match self.protection {
            Protection::Standby => "no standby has",
            Protection::Backup => "the last backup lacks",
        };
        let (cause, remedy) = self.cause.explain();
        let message = format!("{holder} {}{cause}", self.subject);
        Fault::new(ErrorCode::BackupIncomplete, message).with("hint", remedy)
    }
}

impl GapCause {
    pub const fn remedy(self) -> &'static str {
        self.explain().1
    }

    /// Returns the end of the sentence about the data, and the remedy.
    const fn explain(self) -> (&'static str, &'static str) {
        match self {
            GapCause::WrittenUpload => (
                ", which is an uploaded file that a container has changed",
                "keep the file in a volume, or in a directory that is mounted",
            ),
            GapCause::CommonFile => (
                ", because each node may have its own file there",
                "mount the directory above it, or add `:ro` if the service only reads it",
            ),
            GapCause::UnexaminedPath => (
                ", because no apply has asked the nodes what that path is",
                "run `jaco apply` again, with the privileged right",
            ),
            GapCause::ReplacedPath => (
                ", because it has been replaced on the host, and the container still has the old one",
                "read what you need from the old one with `jaco exec`, and then `jaco restart` the \
                 service, which mounts the new one",
            ),
            GapCause::LeftOut => (
                ", because that service stays out of the project's data",
                "`jaco plan` says why; `data: separate` confirms it",
            ),
            GapCause::FurtherReplica => (
                ", which is an anonymous volume of a further replica",
                "give the volume a name, or set `standby` and `backup` at the top level",
            ),
            GapCause::Newer => (", which is newer", "`jaco volume backup` takes a backup now"),
            GapCause::Unknown => (
                "",
                "declare that path under `volumes` and save its files with `jaco cp` first; \
                 `jaco volume ls` shows the copies",
            ),
        }
    }
}

/// Returns the mounts of a deployment that a standby or backup should have, and does not.
///
/// A group without a complete standby or a first backup is left out, because all its data waits for
/// that, and its own status says so.
pub fn unprotected_data<'a>(state: &'a State, name: &DeploymentName) -> Vec<Unprotected<'a>> {
    let Some(spec) = state.live_spec(name) else { return Vec::new() };
    let has_keys = spec.project_data.is_some()
        || spec.services.values().any(|own| own.standby.is_some() || own.backup.is_some());
    if !has_keys {
        return Vec::new();
    }
    let groups = state.groups_of(name);
    let users = Vec::from_iter(groups.iter().map(|group| (group, state.group_instances(group))));
    let inventory = state.inventory(name);
    let mut found = Vec::new();
    for mounted in inventory.iter().filter(|mounted| may_hold_data(state, mounted)) {
        let instance = mounted.instance;
        let is_own = |(group, users): &&(&DataGroup, Vec<&Instance>)| {
            group.services.contains(&instance.service)
                && (group.key.covers(&instance.slot)
                    || users.iter().any(|user| user.id.replica == instance.id.replica))
        };
        let group = users.iter().find(is_own).map(|(group, _)| *group);
        let check = Check { state, spec, inventory: &inventory, mounted, group };
        for protection in [Protection::Standby, Protection::Backup] {
            let Some(cause) = check.gap(protection) else { continue };
            let subject = format!("{} of {}", mounted.target, instance.service);
            let was_protected = check.was_protected(protection);
            let is_listed = |known: &Unprotected<'_>| {
                known.subject == subject && known.protection == protection
            };
            if !found.iter().any(is_listed) {
                found.push(Unprotected { instance, subject, protection, cause, was_protected });
            }
        }
    }
    found
}

/// Returns false for sockets, memory and network storage, and for an upload that nobody has changed.
fn may_hold_data(state: &State, mounted: &MountedData<'_>) -> bool {
    let Some(used) = &mounted.declared else { return true };
    match (used.storage, &used.source) {
        (Storage::Upload, DataSource::File(name)) => {
            state.written_files().any(|copy| copy.name == *name)
        }
        (Storage::System, _) => CopyObstacle::of_mount(used, &[]).is_some(),
        (Storage::SingleFile | Storage::CommonFile, _) => used.service.has_local_binds(),
        (Storage::Node, _) => true,
        (Storage::Remote | Storage::Memory | Storage::ReadOnly | Storage::Upload, _) => false,
    }
}

/// The examination of one mount.
struct Check<'a> {
    state: &'a State,
    spec: &'a DeploymentSpec,
    inventory: &'a [MountedData<'a>],
    mounted: &'a MountedData<'a>,
    /// The group of its replica.
    group: Option<&'a DataGroup>,
}

impl Check<'_> {
    /// Returns `None` if the protection has the mount, or was not asked for it.
    fn gap(&self, protection: Protection) -> Option<GapCause> {
        let Some(group) = self.group.filter(|group| group_has(group, protection)) else {
            let is_asked = project_has(self.spec, &self.mounted.instance.service, protection);
            return is_asked.then(|| self.cause_in_plan().unwrap_or(GapCause::LeftOut));
        };
        let replaced = &self.mounted.instance.status.replaced_mounts;
        if self.mounted.is_part() && replaced.iter().any(|target| target == self.mounted.target) {
            return Some(GapCause::ReplacedPath);
        }
        match protection {
            Protection::Standby => {
                if self.mounted.is_in_any(&self.state.whole_standby(&group.key)?.copies) {
                    return None;
                }
                Some(self.cause_in_plan().unwrap_or(GapCause::Unknown))
            }
            Protection::Backup => {
                let has_files = group.backup.as_ref().is_some_and(|backup| backup.files);
                let last = self.state.data_groups.get(&group.key)?.last_backup.as_ref()?;
                if !has_files || self.is_in(last, group) {
                    return None;
                }
                let Instance { status, revision, .. } = self.mounted.instance;
                let has_seen_container = last.contents.revision >= revision.0
                    && status.started_at.is_some_and(|start| start < last.time);
                let by_time = if has_seen_container { GapCause::Unknown } else { GapCause::Newer };
                Some(self.cause_in_plan().unwrap_or(by_time))
            }
        }
    }

    /// Returns the reason if the plan leaves the mount out on purpose.
    fn cause_in_plan(&self) -> Option<GapCause> {
        let is_further =
            self.group.is_some_and(|group| !group.key.covers(&self.mounted.instance.slot));
        if is_further && self.mounted.is_anonymous() {
            return Some(GapCause::FurtherReplica);
        }
        match self.mounted.declared.as_ref()?.storage {
            Storage::Upload => Some(GapCause::WrittenUpload),
            Storage::CommonFile => Some(GapCause::CommonFile),
            Storage::SingleFile => Some(GapCause::UnexaminedPath),
            Storage::System => Some(GapCause::LeftOut),
            Storage::Node | Storage::Remote | Storage::Memory | Storage::ReadOnly => None,
        }
    }

    fn is_in(&self, backup: &Backup, group: &DataGroup) -> bool {
        backup.contents.parts.iter().any(|part| self.is_saved_by(part, group))
    }

    /// A backup names a part by its key, or by a service and a path in it.
    fn is_saved_by(&self, part: &Part, group: &DataGroup) -> bool {
        let is_at_part = |mounted: &MountedData<'_>| {
            mounted.instance.service == part.service
                && Path::new(mounted.target) == Path::new(&part.target)
        };
        let declaration = self.mounted.declared.as_ref().map(|used| used.declaration);
        if let (PartKind::Volume(saved), Some(Declaration::Volume(key, _))) =
            (&part.kind, declaration)
            && saved == key
        {
            return true;
        }
        if part.kind == PartKind::Anonymous {
            return is_at_part(self.mounted)
                && group.key.slot_of(part.replica) == self.mounted.instance.slot;
        }
        // Several services may mount one host directory, or directories inside it.
        let mut saved = self.inventory.iter().filter(|other| is_at_part(other));
        let mut planned = group.parts.iter().filter(|(own, _)| own == part);
        saved.any(|other| self.mounted.is_within(&other.name))
            || planned.any(|(_, source)| {
                source.directory().is_some_and(|path| self.mounted.is_within(path))
            })
    }

    fn was_protected(&self, protection: Protection) -> bool {
        let Instance { deployment, service, .. } = self.mounted.instance;
        let is_same = |part: &Part| {
            part.service == *service && Path::new(&part.target) == Path::new(self.mounted.target)
        };
        match protection {
            Protection::Standby => self.state.volume_copies.values().any(|copy| {
                let is_of_standby = copy.is_former_standby() || copy.role == Role::Standby;
                is_of_standby && copy.group.deployment == *deployment && is_same(&copy.part)
            }),
            Protection::Backup => {
                let records = self.state.data_groups.values();
                let own = records.filter(|record| record.key.deployment == *deployment);
                let mut backups = own.filter_map(|record| record.last_backup.as_ref());
                backups.any(|backup| backup.contents.parts.iter().any(is_same))
            }
        }
    }
}

fn group_has(group: &DataGroup, protection: Protection) -> bool {
    match protection {
        Protection::Standby => group.standby.is_some(),
        Protection::Backup => group.backup.is_some(),
    }
}

fn project_has(spec: &DeploymentSpec, service: &ServiceName, protection: Protection) -> bool {
    let Some(project) = &spec.project_data else { return false };
    let is_asked = match protection {
        Protection::Standby => project.standby.is_some(),
        Protection::Backup => project.backup.as_ref().is_some_and(|backup| backup.files),
    };
    is_asked && !project.kept_out.contains(service)
}
