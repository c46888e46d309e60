//! Checks `backup`, `capture` and `max_pause` against the data of their services.

use super::Input;
use super::backup::Backup;
use super::capture::Tar;
use super::context::{Context, Location, Spanned};
use super::data_groups::{Storage, members, mounts_on, omitted};
use super::service::Draft;
use super::service_index::Services;
use crate::Reason;
use jaco_model::level;
use jaco_model::spec::{DeploymentSpec, Mount, MountKind, ServiceSpec};
use std::path::Path;

/// Reports the keys that cannot work. A service without data gets backups of only its dump.
pub(super) fn check(
    cx: &mut Context,
    input: &Input<'_>,
    spec: &mut DeploymentSpec,
    services: &Services<'_>,
) {
    let mut without_data = Vec::new();
    for draft in services.iter() {
        let Some(location) = first_key(draft) else { continue };
        let Some(service) = spec.services.get(&draft.name) else { continue };
        input.cluster.require(cx, location, "a backup of volumes", level::VOLUME_BACKUPS);
        let group = Group { spec, draft, service, members: members(spec, service) };
        if !group.check_single(cx, services, location) {
            continue;
        }
        group.check_commands(cx);
        match &draft.options.backup {
            None => cx.warn(location, "ignored: the service has no backup"),
            Some(backup) if group.mounts().next().is_some() => group.check_files(cx, backup),
            Some(backup) => {
                group.check_dump_alone(cx, backup);
                without_data.push(&draft.name);
            }
        }
    }
    for name in without_data {
        if let Some(backup) = spec.services.get_mut(name).and_then(|it| it.backup.as_mut()) {
            backup.files = false;
        }
    }
}

fn first_key(draft: &Draft) -> Option<&Location> {
    draft.options.backup.as_ref().map(|it| &it.location).or(draft.options.capture.location())
}

/// A service that has one of the keys, and its data group.
struct Group<'a> {
    spec: &'a DeploymentSpec,
    draft: &'a Draft,
    service: &'a ServiceSpec,
    /// Includes `service`.
    members: Vec<&'a ServiceSpec>,
}

impl Group<'_> {
    /// Returns the mounts that a backup of files has.
    fn mounts(&self) -> impl Iterator<Item = &Mount> {
        self.members.iter().flat_map(|it| mounts_on(self.spec, it, Storage::Local))
    }

    /// Returns false if another member has one of the keys. The first by name gets no error.
    fn check_single(&self, cx: &mut Context, services: &Services<'_>, location: &Location) -> bool {
        let name = &self.service.name;
        let others = self.members.iter().map(|it| &it.name).filter(|it| *it != name);
        let has_key = |other: &_| services.enabled(other).and_then(first_key).is_some();
        let Some(other) = others.filter(|it| has_key(it)).min() else { return true };
        if other < name {
            let message = format!(
                "{name} shares its data with {other}, and one backup covers both; set backup, \
                 capture and max_pause on only one of them"
            );
            cx.fail(location, Reason::Conflict, message);
        }
        false
    }

    fn check_commands(&self, cx: &mut Context) {
        if self.spec.job(self.service).is_none() {
            return;
        }
        let options = &self.draft.options;
        let tar = options.capture.tar().map(|it| &it.command.location);
        for location in options.backup.iter().flat_map(|it| it.value.commands()).chain(tar) {
            let message = format!(
                "{} is a job, so it has no running replica for this command; move backup to a \
                 service that lasts",
                self.service.name
            );
            cx.fail(location, Reason::Conflict, message);
        }
    }

    fn check_files(&self, cx: &mut Context, backup: &Spanned<Backup>) {
        if backup.value.files.as_ref().is_some_and(|it| !it.value) {
            return self.warn_without_files(cx, &backup.value);
        }
        if let Some(tar) = self.draft.options.capture.tar() {
            self.check_tar(cx, tar);
        }
        for pattern in &backup.value.exclude {
            self.check_pattern(cx, pattern);
        }
        for (mount, reason) in self.members.iter().flat_map(|it| omitted(self.spec, it)) {
            cx.warn(&backup.location, format!("omits {}: {reason}", mount.target));
        }
    }

    fn check_dump_alone(&self, cx: &mut Context, backup: &Spanned<Backup>) {
        let asks_for_files = backup.value.files.as_ref().is_some_and(|it| it.value);
        if backup.value.dump.is_some() && !asks_for_files {
            return self.warn_without_files(cx, &backup.value);
        }
        // `files: false` without a dump has its own error.
        if backup.value.files.is_some() && !asks_for_files {
            return;
        }
        let message = format!(
            "{} has no files to back up; mount a local volume or a writable host directory, or \
             back up only a dump",
            self.service.name
        );
        cx.fail(&backup.location, Reason::Required, message);
    }

    fn warn_without_files(&self, cx: &mut Context, backup: &Backup) {
        let exclude = backup.exclude.first().map(|it| &it.location);
        for location in self.draft.options.capture.location().into_iter().chain(exclude) {
            cx.warn(location, "ignored: the backup has only the dump");
        }
    }

    fn check_tar(&self, cx: &mut Context, Tar { into, .. }: &Tar) {
        // A restore puts the tar in place of the whole volume.
        let is_whole = |it: &&Mount| !matches!(it.kind, MountKind::Volume { subpath: Some(_), .. });
        let mounts = mounts_on(self.spec, self.service, Storage::Local).filter(is_whole);
        let targets: Vec<&str> = mounts.map(|it| it.target.as_str()).collect();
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

    /// Compares the part of an absolute pattern before its first wildcard with the mounts.
    fn check_pattern(&self, cx: &mut Context, pattern: &Spanned<String>) {
        let whole = Path::new(&pattern.value);
        let is_literal = |it: &&Path| !it.to_string_lossy().contains(['*', '?', '[']);
        let Some(start) = whole.ancestors().find(is_literal).filter(|it| it.has_root()) else {
            return;
        };
        let targets = || self.mounts().map(|it| Path::new(&it.target));
        if targets().all(|it| it.starts_with(whole)) {
            let message = "omits every file; for a backup of only a dump, set files: false";
            cx.fail(&pattern.location, Reason::Conflict, message);
        } else if !targets().any(|it| it.starts_with(start) || start.starts_with(it)) {
            let message =
                "matches nothing: a pattern that starts with / is a path in the container";
            cx.warn(&pattern.location, message);
        }
    }
}
