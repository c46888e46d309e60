//! [`Listing`]: selects a backup among those of a repository, and says what speaks against it.

use super::frequent::next_due_at;
use super::times::At;
use jaco_endpoints::view::Warning;
use jaco_endpoints::{invalid_field, not_found};
use jaco_model::catalog::{Catalog, Selection, shrinkage};
use jaco_model::entity::{Backup, Coverage, GroupKey, PartKind};
use jaco_model::prose::list;
use jaco_model::{ErrorCode, Fault, ServiceName, WallMs};
use jaco_queries::accepted_backup;
use jaco_state::{DataGroup, State};

/// The backups of a data group in a target.
#[derive(Debug)]
pub struct Listing {
    pub target: String,
    pub group: GroupKey,
    pub catalog: Catalog,
    /// The id of a backup up to which no size is in doubt.
    pub accepted: Option<String>,
    pub now: WallMs,
    /// The time up to which the group's node has found a backup of this list current.
    pub saved_until: Option<WallMs>,
    /// The time of the next frequent backup, unless something keeps it from being made.
    pub next_due_at: Option<WallMs>,
    /// The services whose data [`Listing::narrow`] has left, if that has removed backups.
    pub narrowed_to: Vec<ServiceName>,
    /// Without backups, the other groups of the deployment that the target is known to have.
    pub others: Vec<String>,
    /// The name of this group or of one of `others` is not deployed, as after a renaming.
    pub may_be_misnamed: bool,
    /// Names the further repositories that have later backups, or cannot be read.
    pub rivals: Vec<Warning>,
    /// In the list of a target, the time of the newest local backup of the same data.
    pub last_local: Option<WallMs>,
}

impl Listing {
    pub fn new(
        state: &State,
        now: WallMs,
        target: String,
        group: GroupKey,
        catalog: Catalog,
    ) -> Listing {
        let frequent = state.data_groups.get(&group).and_then(|record| record.frequent.as_ref());
        // The state describes the present target, and this may be one that the group has left.
        let is_listed = |coverage: &&Coverage| {
            catalog.backups.iter().any(|backup| backup.id == coverage.newest.id)
        };
        let coverage = frequent.and_then(|frequent| frequent.coverage.as_ref()).filter(is_listed);
        Listing {
            saved_until: coverage.map(|coverage| coverage.until),
            next_due_at: next_due_at(state, &group, &target, now),
            narrowed_to: Vec::new(),
            accepted: accepted_backup(state, &group, &target).map(str::to_owned),
            now,
            target,
            group,
            catalog,
            others: Vec::new(),
            may_be_misnamed: false,
            rivals: Vec::new(),
            last_local: None,
        }
    }

    /// Returns true if the repository has no snapshot, not even a damaged one.
    pub fn is_empty(&self) -> bool {
        self.catalog.backups.is_empty() && self.catalog.unreadable.is_empty()
    }

    /// Leaves of the backups of a project's group those with data of the selected services, and of
    /// each only that data.
    pub fn narrow(&mut self, selection: &Selection) {
        if !self.group.is_project() {
            return;
        }
        let n_before = self.catalog.backups.len();
        self.catalog.backups.retain_mut(|backup| {
            backup.contents.narrow(selection);
            !backup.contents.parts.is_empty() || !backup.contents.dumps().is_empty()
        });
        if self.catalog.backups.len() < n_before {
            self.narrowed_to.clone_from(&selection.services);
        }
    }

    /// Fails if an empty list might hide the group's backups under another name.
    pub fn check_name(&self) -> Result<(), Fault> {
        if self.may_be_misnamed { self.select(None, None).map(drop) } else { Ok(()) }
    }

    /// Returns the backup that was made last.
    pub fn latest(&self) -> Option<&Backup> {
        self.catalog.latest(self.now, |_| true)
    }

    /// Like [`Listing::latest`], without those of `backup.every`.
    pub fn latest_scheduled(&self) -> Option<&Backup> {
        self.catalog.latest_scheduled(self.now)
    }

    /// Like [`Listing::latest`], among those that have more than a dump.
    pub fn latest_with_files(&self) -> Option<&Backup> {
        self.catalog.latest(self.now, |backup| !backup.contents.parts.is_empty())
    }

    /// Returns the backup whose id begins with `id`, or else the last one up to `at`. Without
    /// both, it is the latest.
    pub fn select(&self, id: Option<&str>, at: Option<At>) -> Result<&Backup, Fault> {
        if let Some(id) = id {
            let matches = self.catalog.backups.iter().filter(|backup| backup.id.starts_with(id));
            match Vec::from_iter(matches).as_slice() {
                // Local backups of unchanged files have one id.
                same @ [first, ..] if same.iter().all(|other| other.id == first.id) => {
                    let is_in_time = |backup: &&Backup| {
                        at.is_none_or(|at| backup.time.0 / 1_000 <= at.time.0 / 1_000)
                    };
                    return Ok(same.iter().copied().rfind(is_in_time).unwrap_or(*first));
                }
                [] if at.is_some() => {}
                [] => return Err(self.missing(&format!(" whose id begins with {id}"))),
                several => return Err(ambiguous(id, several.len())),
            }
        }
        let (Some(at), Some(oldest)) = (at, self.catalog.usable().next()) else {
            return self.latest().ok_or_else(|| self.missing(""));
        };
        let time_of = |backup: &Backup| {
            if at.is_cluster_time { backup.time } else { self.catalog.latest_time(backup) }
        };
        // Times are shown in seconds, and a backup's own time must select it.
        let is_in_time = |backup: &&Backup| time_of(backup).0 / 1_000 <= at.time.0 / 1_000;
        self.catalog.usable().rfind(is_in_time).ok_or_else(|| {
            let time = time_of(oldest);
            let clock = if time == oldest.time { "" } else { " by the clock of its host" };
            self.missing(&format!(" at or before {}; the oldest is of {time}{clock}", at.time))
        })
    }

    fn missing(&self, which: &str) -> Fault {
        // A repository that was not read may have the backup.
        if let Some(unread) = self.rivals.first() {
            return unread.clone();
        }
        let Listing { target, group, others, .. } = self;
        let subject = if self.narrowed_to.is_empty() {
            group.to_string()
        } else {
            format!("{group} with data of {}", list(&self.narrowed_to))
        };
        let mut message = if self.is_local() {
            format!("{subject} has no local backup{which}")
        } else {
            format!("target {target} has no backup of {subject}{which}{}", instead(others))
        };
        if let Some(time) = self.last_local {
            message += &format!("; `--target @local` reads its local backups, the last of {time}");
        }
        let listed = others.first().cloned().unwrap_or_else(|| group.to_string());
        let hint = format!("jaco volume backups {listed} --target {target}");
        not_found("backup", &group.to_string(), message).with("hint", hint)
    }

    /// Returns a backup of this list with parts that match those of the group to restore. The tree
    /// of a foreign snapshot lacks the paths of volumes, and calls each other mount a host directory.
    /// The caller's access must have been checked before.
    pub fn fitted_to(&self, backup: &Backup, group: &DataGroup) -> Backup {
        let mut fitted = backup.clone();
        // Only the group of a project has members.
        if !group.key.is_project() {
            fitted.contents.members.clear();
        }
        if !self.catalog.notes_of(backup).is_foreign {
            return fitted;
        }
        for part in &mut fitted.contents.parts {
            let mut own = group.parts.iter().map(|(own, _)| own);
            if let Some(own) = own.find(|own| own.directory() == part.directory()) {
                *part = own.clone();
            } else if part.kind == PartKind::Directory {
                // No manifest names the volumes that an image declares.
                part.kind = PartKind::Anonymous;
            }
        }
        fitted
    }

    /// Warns about a backup that is about to be read. `is_default` means that no user has chosen it.
    pub fn doubts(&self, backup: &Backup, is_default: bool) -> Vec<Warning> {
        let mut warnings = Vec::from_iter(self.shrunk(backup));
        warnings.extend(self.damaged(backup));
        warnings.extend(self.rivals.iter().cloned());
        if is_default {
            warnings.extend(self.passed_over(backup));
            warnings.extend(self.unreadable());
        }
        warnings
    }

    /// Warns if `group` has a later backup than all of this list, as after a change of its target.
    /// `chosen` was selected by default or by a time.
    pub fn outdated(&self, state: &State, group: &GroupKey, chosen: &Backup) -> Option<Warning> {
        let time = state.data_groups.get(group)?.newest_backup()?.time;
        if time <= chosen.time || self.catalog.usable().any(|other| other.time > chosen.time) {
            return None;
        }
        let target = &self.target;
        let message =
            format!("target {target} lacks the last backup of {group}, which is of {time}");
        let hint = "this one is older; `jaco volume restore --target NAME` reads another target";
        Some(Fault::new(ErrorCode::NotFound, message).with("hint", hint))
    }

    pub fn shrunk(&self, backup: &Backup) -> Option<Warning> {
        let before = self.catalog.shrank_from(backup, self.accepted.as_deref())?;
        if self.group.is_project() {
            return Some(self.partly_shrunk(backup));
        }
        shrinkage(before, backup.size)?;
        let whole = self.catalog.latest(self.now, |other| shrinkage(before, other.size).is_none());
        let message = format!(
            "backup {:.8} of {} has shrunk to {} bytes from {before}{}",
            backup.id,
            self.group,
            backup.size,
            alternative("the last of that size", whole)
        );
        Some(Fault::new(ErrorCode::BackupIncomplete, message))
    }

    /// The size of a project's backup does not tell whether each of its parts is whole.
    fn partly_shrunk(&self, backup: &Backup) -> Warning {
        let whole = self.catalog.latest(self.now, |other| {
            other.time < backup.time
                && !self.catalog.is_frequent(other)
                && self.catalog.shrank_from(other, self.accepted.as_deref()).is_none()
        });
        let message = format!(
            "a volume or dump of {} has shrunk to less than half, in or before backup {:.8}{}",
            self.group,
            backup.id,
            alternative("the last backup before that", whole)
        );
        Fault::new(ErrorCode::BackupIncomplete, message)
    }

    fn damaged(&self, backup: &Backup) -> Option<Warning> {
        if !self.catalog.notes_of(backup).is_damaged {
            return None;
        }
        let sound = self.catalog.latest(self.now, |other| !self.catalog.notes_of(other).is_damaged);
        let message = format!(
            "backup {:.8} of {} needs a file that the target has lost or damaged{}",
            backup.id,
            self.group,
            alternative("the last without known damage", sound)
        );
        Some(Fault::new(ErrorCode::BackupInvalid, message))
    }

    pub fn passed_over(&self, chosen: &Backup) -> Option<Warning> {
        let has_files = |backup: &Backup| !backup.contents.parts.is_empty();
        let later = self.catalog.usable().rfind(|other| other.time > chosen.time)?;
        let reason = if has_files(chosen) && !has_files(later) {
            "has only a dump"
        } else {
            "was dated by a clock that is ahead of this cluster's"
        };
        let message = format!(
            "backup {:.8} of {} counts as the latest of {}, because {:.8} of {} {reason}",
            chosen.id, chosen.time, self.group, later.id, later.time
        );
        Some(Fault::new(ErrorCode::ValidationFailed, message))
    }

    /// Warns a group that gets no backup, if the target may have one that cannot be read.
    pub(super) fn unreadable_start(&self, group: &GroupKey) -> Option<Warning> {
        let id = self.catalog.unreadable.first()?;
        let message = format!(
            "{group} starts without the data of snapshot {id:.8} in target {}, which is damaged",
            self.target
        );
        Some(Fault::new(ErrorCode::BackupInvalid, message))
    }

    fn unreadable(&self) -> Option<Warning> {
        let id = self.catalog.unreadable.first()?;
        let message =
            format!("snapshot {id:.8} of {} is damaged, and may be the latest", self.group);
        Some(Fault::new(ErrorCode::BackupInvalid, message))
    }
}

/// Returns the end of a sentence that a target has no backup, which names the groups that it has.
pub(super) fn instead(others: &[String]) -> String {
    if others.is_empty() {
        return String::new();
    }
    format!("; it has those of {}, which `jaco volume restore --from` takes", others.join(", "))
}

/// Returns the end of a sentence that names a better backup, if there is one.
fn alternative(description: &str, backup: Option<&Backup>) -> String {
    let Some(Backup { id, time, .. }) = backup else { return String::new() };
    format!("; {description} is of {time}, and `jaco volume restore --at {id:.8}` takes it")
}

pub(super) fn ambiguous(id: &str, count: usize) -> Fault {
    let message = format!("the ids of {count} backups begin with {id}");
    invalid_field("backup", "ambiguous", message).with("hint", "give more digits")
}
