//! Backups of a cluster: one file with the state, the data keys and the content (ADR 0048).
//!
//! ```text
//! format, encryption   the file: tar, gzip and age
//! take, schedule       a running member writes one, on request or by itself
//! cluster_schedule     the leader stores one in a target
//! remote               its parts in a target
//! unpack               verifies a file, and fills a content store from it
//! restore, extract     make a data directory or projects out of that
//! ```

#![forbid(unsafe_code)]

mod cluster_schedule;
mod encryption;
mod extract;
mod format;
mod remote;
mod report;
mod restore;
mod schedule;
mod take;
mod unpack;

pub use encryption::{Identities, check_recipient};
pub use extract::extract;
pub use remote::Download;
pub use report::{Report, WaitingData};
pub use restore::{RestoreOptions, restore};
pub use schedule::{backup_directory, check_schedule};
pub use take::{Backups, Member, Parts, Source};
pub use unpack::check;

use jaco_model::{ErrorCode, Fault};
use std::path::Path;

/// Returns the error for a file that is no intact backup.
fn invalid(reason: &str, message: impl Into<String>) -> Fault {
    Fault::new(ErrorCode::BackupInvalid, message).with("reason", reason)
}

/// Converts the error of an operation on `path`.
fn failed_at(path: &Path) -> impl Fn(std::io::Error) -> Fault {
    move |error| {
        let code = match error.kind() {
            std::io::ErrorKind::PermissionDenied => ErrorCode::PermissionDenied,
            std::io::ErrorKind::StorageFull => ErrorCode::StorageLow,
            _ => ErrorCode::StorageFailed,
        };
        Fault::new(code, format!("{}: {error}", path.display()))
    }
}

fn internal(error: impl std::error::Error) -> Fault {
    Fault::new(ErrorCode::Internal, jaco_kit::error_chain(&error))
}

/// The target of each line in the log. `log_level` and the journal call this subsystem `backup`.
const LOG_TARGET: &str = "jaco_backup";
