//! Ties the logs on a host to their cluster, so that the host's next cluster cannot read them.

use super::LogStore;
use crate::observe::saved_logs::SavedLogs;
use jaco_model::ClusterId;
use std::fs::{self, DirBuilder};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

/// Holds the cluster's id, which a rescue and a restore keep.
const OWNER_FILE: &str = "logs.cluster";

/// Removes the logs in `files` if they are another cluster's, and records `cluster` as the owner.
///
/// # Errors
/// Fails if the directory cannot be read or changed.
pub fn claim_logs(files: &Path, cluster: &ClusterId) -> io::Result<()> {
    let path = files.join(OWNER_FILE);
    let id = cluster.as_str().as_bytes();
    match fs::read(&path) {
        Ok(owner) if owner == id => return Ok(()),
        Ok(_) => remove_logs(files)?,
        // Releases before 0.8 have saved last lines without an owner.
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    DirBuilder::new().recursive(true).mode(0o700).create(files)?;
    jaco_kit::write_atomic(&path, id)
}

/// Removes the kept logs and the last lines in `files`. Their owner stays on record, because a log
/// may still be on its way.
///
/// # Errors
/// Returns the first failure, after it has tried each directory.
pub fn remove_logs(files: &Path) -> io::Result<()> {
    let last_lines = SavedLogs::below(files);
    let directories = [files.join(LogStore::DIRECTORY), last_lines.runs(), last_lines.0];
    let failures = directories.map(fs::remove_dir_all).map(Result::err);
    let failure = failures.into_iter().flatten().find(|error| error.kind() != ErrorKind::NotFound);
    failure.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_stay_until_another_cluster_claims_them() {
        let files = tempfile::tempdir().unwrap();
        let logs = ["kept-logs/a", "logs/a", "logs.runs/a"].map(|name| files.path().join(name));
        for (cluster, stays) in [("old", true), ("old", true), ("new", false), ("new", true)] {
            logs.iter().try_for_each(fs::create_dir_all).unwrap();
            claim_logs(files.path(), &ClusterId::new(cluster)).unwrap();
            assert!(logs.iter().all(|log| log.try_exists().unwrap() == stays), "{cluster}");
        }
    }
}
