//! Finds the directory of a part from which `pg_basebackup` has made its tar.
//!
//! The names in that tar begin at PostgreSQL's data directory, which may be below the mount.

use super::{CapturedFile, Tree, unreadable};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::{CONTROL, PID};
use rustix::fs::FileType;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

/// The first bytes of the control file, which each `initdb` chooses anew.
pub(super) type SystemId = [u8; 8];

/// Returns the directories from the root down to the one in which this database runs. Returns none
/// if it runs in the root, or outside the part.
pub(super) fn find(tree: &Arc<Tree>, system: SystemId) -> Result<Vec<CapturedFile>, Fault> {
    if runs_in(tree, &tree.path, system)? {
        return Ok(Vec::new());
    }
    let mut entered: Vec<CapturedFile> = Vec::new();
    let mut found: Vec<CapturedFile> = Vec::new();
    for entry in tree.walk() {
        let entry = entry?;
        if entry.stat.kind() != FileType::Directory {
            continue;
        }
        entered.retain(|above| entry.path.starts_with(&above.path));
        entered.push(entry.clone());
        if runs_in(tree, &entry.path, system)? {
            if let Some(first) = found.last() {
                return Err(several_servers(&first.path, &entry.path));
            }
            found.clone_from(&entered);
        }
    }
    Ok(found)
}

fn runs_in(tree: &Tree, directory: &Path, system: SystemId) -> Result<bool, Fault> {
    if tree.open_file(&directory.join(PID))?.is_none() {
        return Ok(false);
    }
    let path = directory.join(CONTROL);
    let Some((control, _)) = tree.open_file(&path)? else { return Ok(false) };
    let mut start = Vec::new();
    let read = control.take(system.len() as u64).read_to_end(&mut start);
    read.map_err(|error| unreadable(&path, error))?;
    Ok(start == system)
}

fn several_servers(first: &Path, second: &Path) -> Fault {
    let message =
        format!("the database of `capture.tar` seems to run in both {first:?} and {second:?}");
    Fault::new(ErrorCode::BackupFailed, message)
        .with("hint", "remove `postmaster.pid` from the directory that is only a copy")
}
