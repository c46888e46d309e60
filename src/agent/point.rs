//! Makes a point: the files of a group at one instant. ADR 0059 has the rule and its reasons.
//!
//! Nothing here uses the repository. The caller has stored the files with trusted stamps, and the
//! others are copied into a spool: first while the service runs, then under the pause.

mod blocks;
mod data_directory;
mod entry;
mod exclude;
mod pause;
mod postgres_files;
mod spool;
mod stamps;
mod sys;
mod tar;
mod tree;
mod trust;
mod walk;

use jaco_model::{ErrorCode, Fault};
use std::io;
use std::path::Path;

pub(crate) use blocks::is_hole;
pub(crate) use entry::{CapturedFile, SPECIAL_BITS, Stat};
pub(crate) use exclude::Excludes;
pub(crate) use pause::{Listed, Listing, Part, Rehearsed, Spooled};
pub(crate) use postgres_files::is_needed_by_postgres;
pub(crate) use spool::{Directory as ScratchDirectory, check_room};
pub(crate) use stamps::StampCheck;
pub(crate) use tar::list as list_tar;
pub(crate) use tree::{Tree, open_directory};
pub(crate) use trust::{may_have_stalled_write, reports_holes};
pub(crate) use walk::{names, xattrs};

/// Returns the fault for a file of a volume, which is named as in the backup.
pub(crate) fn unreadable(path: &Path, error: impl Into<io::Error>) -> Fault {
    Fault::new(ErrorCode::BackupFailed, format!("cannot read {path:?}: {}", error.into()))
        .with("hint", "make it readable, or omit it with `backup.exclude`")
}

/// Formats a size for a message.
fn mebibytes(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}
