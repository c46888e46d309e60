//! Checks `backup`, `capture` and `max_pause` against the data of their services.
//!
//! The groups, and the rule that each has one backup, are those of the state machine.

use super::backup::Backup;
use super::capture::Tar;
use super::{exclude, postgres_checks};
use crate::Reason;
use crate::compile::decode::context::{Context, Location, Spanned};
use crate::compile::deploy::service::Draft;
use crate::compile::deploy::service_index::Services;
use jaco_model::data::{self, DataUse, Declaration, Storage, declared_data, rivals_of_backup};
use jaco_model::entity::Slot;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceSpec};
use jaco_model::template::Task;
use std::path::Path;

/// Reports the keys that cannot work. A service without data gets backups of only its dump.
pub(crate) fn check(cx: &mut Context, spec: &mut DeploymentSpec, services: &Services<'_>) {
    if services.iter().all(|draft| first_key(draft).is_none()) {
        return;
    }
    let groups = data::groups(spec);
    for members in &groups {
        postgres_checks::check_capture(cx, spec, members, services);
    }
    let mut without_data = Vec::new();
    for draft in services.iter() {
        let Some(location) = first_key(draft) else { continue };
        let Some(service) = spec.services.get(&draft.name) else { continue };
        let Some(members) = groups.iter().find(|group| has_member(group, service)) else {
            continue;
        };
        let group = Group { spec, draft, service, members };
        if has_member(&rivals_of_backup(members), service) {
            group.reject_second_backup(cx, location);
            continue;
        }
        check_commands(cx, spec, draft, service);
        match &draft.options.backup {
            None => group.check_capture_alone(cx, location),
            Some(backup) if group.has_files(&backup.value) => group.check_files(cx, backup),
            Some(backup) => {
                group.check_dump_alone(cx, backup);
                without_data.push(&draft.name);
            }
        }
    }
    for name in without_data {
        if let Some(backup) = spec.services.get_mut(name).and_then(|own| own.backup.as_mut()) {
            backup.files = false;
        }
    }
}

fn first_key(draft: &Draft) -> Option<&Location> {
    let backup = draft.options.backup.as_ref();
    backup.map(|backup| &backup.location).or(draft.options.capture.location())
}

fn has_member(group: &[&ServiceSpec], service: &ServiceSpec) -> bool {
    group.iter().any(|member| member.name == service.name)
}

/// Returns the mounts of a service that count as files to back up: its parts, and two kinds of
/// volumes that get another message. An undeclared one has an error, and one that binds a part of the
/// system a warning.
fn saved_mounts<'a>(spec: &DeploymentSpec, service: &'a ServiceSpec) -> Vec<&'a Mount> {
    let task = Task::of_slot(spec, service, &Slot::Index(0));
    let is_saved = |mount: &&Mount| {
        let is_volume = matches!(mount.kind, MountKind::Volume { .. });
        match DataUse::of_mount(spec, task, mount) {
            Some(used) => used.is_part() || (is_volume && used.storage == Storage::System),
            None => is_volume,
        }
    };
    service.container.mounts.iter().filter(is_saved).collect()
}

/// Returns the paths in the containers that a backup or a standby of these services has.
pub(super) fn saved_targets<'a>(
    spec: &DeploymentSpec,
    members: &[&'a ServiceSpec],
) -> Vec<&'a Path> {
    let mounts = members.iter().copied().flat_map(|member| saved_mounts(spec, member));
    mounts.map(|mount| Path::new(&mount.target)).collect()
}

/// Rejects the commands of a job.
pub(super) fn check_commands(
    cx: &mut Context,
    spec: &DeploymentSpec,
    draft: &Draft,
    service: &ServiceSpec,
) {
    if spec.job(service).is_none() {
        return;
    }
    let options = &draft.options;
    let tar = options.capture.tar().map(|tar| &tar.command.location);
    for location in options.backup.iter().flat_map(|backup| backup.value.commands()).chain(tar) {
        let message = format!(
            "{} is a job, so it has no running replica for this command; move backup to a \
             service that lasts",
            service.name
        );
        cx.fail(location, Reason::Conflict, message);
    }
}

/// Checks the patterns of a group's backup, and warns of the mounts that it lacks.
pub(super) fn check_contents(
    cx: &mut Context,
    spec: &DeploymentSpec,
    members: &[&ServiceSpec],
    backup: &Spanned<Backup>,
) {
    let targets = saved_targets(spec, members);
    for pattern in &backup.value.exclude {
        exclude::check(cx, &pattern.value, &pattern.location, &targets, exclude::EMPTY_BACKUP);
    }
    for used in members.iter().flat_map(|member| declared_data(spec, member)) {
        if let Some(reason) = omission(&used) {
            cx.warn(&backup.location, format!("omits {}: {reason}", used.target));
        }
    }
}

/// Returns the reason why a backup lacks a mount that may have data.
fn omission(used: &DataUse<'_>) -> Option<&'static str> {
    match (used.declaration, used.storage) {
        (_, Storage::Remote) => Some("that storage does not belong to a node"),
        (_, Storage::SingleFile) => {
            Some("it is a single file; mount the directory above it, or mount it read-only")
        }
        (_, Storage::CommonFile) => Some(
            "each node may have its own file there; mount the directory above it, or mount it \
             read-only",
        ),
        (Declaration::Volume(..), Storage::System) => Some("its device is a part of the system"),
        (Declaration::Anonymous, _) if used.service.has_explicit_start_first() => {
            Some("with start-first, an anonymous volume ends with its container; give it a name")
        }
        _ => None,
    }
}

/// A service that has one of the keys, and its data group.
struct Group<'a> {
    spec: &'a DeploymentSpec,
    draft: &'a Draft,
    service: &'a ServiceSpec,
    /// Includes `service`. The first one names the group.
    members: &'a [&'a ServiceSpec],
}

impl Group<'_> {
    /// Returns false if the backup can have only a dump. A service that only reads the files of
    /// others also gets that if it has a dump, and settings that cannot work for those files.
    fn has_files(&self, backup: &Backup) -> bool {
        if !saved_mounts(self.spec, self.service).is_empty() {
            return true;
        }
        let is_unworkable = self.draft.options.capture.tar().is_some()
            || backup.exclude.iter().any(|pattern| self.omits_all(&pattern.value));
        let falls_back = is_unworkable && backup.dump.is_some() && backup.files.is_none();
        !saved_targets(self.spec, self.members).is_empty() && !falls_back
    }

    fn omits_all(&self, pattern: &str) -> bool {
        saved_targets(self.spec, self.members).iter().all(|target| target.starts_with(pattern))
    }

    fn reject_second_backup(&self, cx: &mut Context, location: &Location) {
        let message = format!(
            "{} shares its data with {}, and one backup covers both; set backup, capture and \
             max_pause on only one of them",
            self.service.name, self.members[0].name
        );
        cx.fail(location, Reason::Conflict, message);
    }

    fn has_standby(&self) -> bool {
        self.members.iter().any(|member| member.standby.is_some())
    }

    /// The backup and the standby of a group use the `capture` of the first member that has one.
    fn check_capture_alone(&self, cx: &mut Context, location: &Location) {
        if self.members[0].backup.is_none() && !self.has_standby() {
            return cx.warn(location, "ignored: the service has no backup");
        }
        match self.draft.options.capture.tar() {
            // The project has given the service its backup.
            Some(tar) if self.service.backup.is_some() => self.check_tar(cx, tar),
            Some(_) | None => self.check_tar_of_standby(cx),
        }
        let deciding = self.members.iter().find(|member| member.capture.is_some());
        if let Some(other) = deciding.filter(|member| member.name != self.service.name) {
            let message =
                format!("ignored: {} sets the capture of the data they share", other.name);
            cx.warn(location, message);
        }
    }

    /// A standby gets files from `capture.tar` also where no backup does.
    fn check_tar_of_standby(&self, cx: &mut Context) {
        let Some(tar) = self.draft.options.capture.tar() else { return };
        if !self.has_standby() {
            return;
        }
        self.check_tar(cx, tar);
        let first = &self.members[0].name;
        if *first != self.service.name {
            let message = format!("the command runs in {first}, so set capture there");
            cx.fail(&tar.command.location, Reason::Conflict, message);
        }
    }

    fn check_files(&self, cx: &mut Context, backup: &Spanned<Backup>) {
        if backup.value.files.as_ref().is_some_and(|files| !files.value) {
            return self.check_without_files(cx, &backup.value);
        }
        if let Some(tar) = self.draft.options.capture.tar() {
            self.check_tar(cx, tar);
        }
        check_contents(cx, self.spec, self.members, backup);
    }

    fn check_dump_alone(&self, cx: &mut Context, backup: &Spanned<Backup>) {
        let asks_for_files = backup.value.files.as_ref().is_some_and(|files| files.value);
        if backup.value.dump.is_some() && !asks_for_files {
            return self.check_without_files(cx, &backup.value);
        }
        // `files: false` without a dump has its own error.
        if backup.value.files.is_some() && !asks_for_files {
            return;
        }
        let message = format!(
            "{} mounts no files to back up; mount a local volume or a writable host directory, list \
             the path of its image's VOLUME under `volumes`, or back up only a dump",
            self.service.name
        );
        cx.fail(&backup.location, Reason::Required, message);
    }

    fn check_without_files(&self, cx: &mut Context, backup: &Backup) {
        let exclude = backup.exclude.first().map(|pattern| &pattern.location);
        self.check_tar_of_standby(cx);
        let capture = if self.has_standby() { None } else { self.draft.options.capture.location() };
        for location in capture.into_iter().chain(exclude) {
            cx.warn(location, "ignored: the backup has only the dump");
        }
    }

    fn check_tar(&self, cx: &mut Context, Tar { into, .. }: &Tar) {
        // A restore puts the tar in place of the whole volume.
        let is_whole =
            |mount: &&Mount| !matches!(mount.kind, MountKind::Volume { subpath: Some(_), .. });
        let mounts = saved_mounts(self.spec, self.service).into_iter().filter(is_whole);
        let targets: Vec<&str> = mounts.map(|mount| mount.target.as_str()).collect();
        if targets.contains(&into.value.as_str()) {
            return;
        }
        let known = if targets.is_empty() { "none".to_owned() } else { targets.join(", ") };
        let message = format!(
            "must be the path at which {} mounts a whole local volume or host directory; it has: \
             {known}",
            self.service.name
        );
        cx.fail(&into.location, Reason::Unknown, message);
    }
}
