//! The notes of damage in a repository, by which a reader tells the next backup and list.
//!
//! A note is the file `jaco-damage/<id>`, named after a lost or damaged file. restic ignores the
//! directory. A note stays for as long as a backup lacks data, and is only a suspicion: a backup
//! reads the pack again before it acts. Failing to write or remove one fails nothing.

mod survey;

use crate::backend::Files;
use crate::daemon::Daemon;
use jaco_model::{ErrorCode, Fault};
use jaco_wire::agent::{DAMAGE_DIRECTORY, Repository, StoreRequest};
use rustic_core::Id;
use std::collections::BTreeSet;

pub(crate) use survey::{Survey, is_sound};

const TEXT: &[u8] = b"JACO has found the file with this name lost or damaged.\n";

/// Returns the ids in all notes.
pub(crate) fn noted(files: &Files) -> Result<BTreeSet<Id>, Fault> {
    let entries = files.list_directory(DAMAGE_DIRECTORY)?;
    Ok(entries.iter().filter_map(|entry| entry.path.parse().ok()).collect())
}

pub(crate) fn note<'a>(files: &Files, ids: impl IntoIterator<Item = &'a Id>) {
    for id in ids {
        let _ = files.call(StoreRequest::Write { path: path(id) }, &[TEXT]);
    }
}

pub(crate) fn withdraw<'a>(files: &Files, ids: impl IntoIterator<Item = &'a Id>) {
    for id in ids {
        let _ = files.call(StoreRequest::Remove { path: path(id) }, &[]);
    }
}

/// Notes the damage that has ended a restore or an export, which then fails with `backup_invalid`.
/// Any other fault is returned as it is.
pub(crate) fn note_cause(daemon: &Daemon, repository: &Repository, fault: Fault) -> Fault {
    let is_cut = fault.has_damaged_file();
    if fault.code != ErrorCode::BackupInvalid && !is_cut {
        return fault;
    }
    if repository.is_owned {
        // A survey finds a missing or cut file and a damaged index, so any note will do for them.
        let pack = fault.damaged_pack().and_then(|id| id.parse().ok());
        note(&Files::new(daemon), [&pack.unwrap_or_default()]);
    }
    Fault { code: ErrorCode::BackupInvalid, ..fault }
}

fn path(id: &Id) -> String {
    format!("{DAMAGE_DIRECTORY}/{}", id.to_hex().as_str())
}
