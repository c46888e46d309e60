//! Makes any number of new files on one file system durable.
//!
//! Each sync waits for the disk, so many files share one sync of their file system. A few files do
//! not, because that sync also waits for the writes of all other programs.

use std::fs::File;
use std::io;

/// The most files that are synced one by one.
pub(crate) const SINGLE_SYNCS_MAX: usize = 128;

/// Written files and directories that are not durable yet.
pub(crate) struct Unsynced {
    /// The first of them.
    files: Vec<File>,
    may_share_sync: bool,
}

impl Unsynced {
    pub(crate) fn new() -> Unsynced {
        let release = rustix::system::uname().release().to_string_lossy().into_owned();
        Unsynced { files: Vec::new(), may_share_sync: syncfs_reports_errors(&release) }
    }

    pub(crate) fn add(&mut self, file: File) -> io::Result<()> {
        if !self.may_share_sync {
            return file.sync_all();
        }
        if self.files.len() <= SINGLE_SYNCS_MAX {
            self.files.push(file);
        }
        Ok(())
    }

    pub(crate) fn sync(mut self) -> io::Result<()> {
        if self.files.len() > SINGLE_SYNCS_MAX {
            // It reports the failed writes since its file was opened, so it takes the first.
            rustix::fs::syncfs(&self.files[0])?;
            // Without a journal, its last writes may still be in the disk's cache.
            self.files.truncate(1);
        }
        self.files.iter().try_for_each(File::sync_all)
    }
}

/// Before Linux 5.8, `syncfs` succeeds even if a write has failed.
fn syncfs_reports_errors(release: &str) -> bool {
    let mut numbers = release.split(['.', '-']).map(|number| number.parse::<u32>().ok());
    (numbers.next().flatten(), numbers.next().flatten()) >= (Some(5), Some(8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_kernel_that_reports_errors_shares_a_sync() {
        let releases = ["4.18.0-553.el8", "5.4.0-216-generic", "odd", "5.8-rc1", "5.10.0", "6.1.0"];
        assert_eq!(releases.map(syncfs_reports_errors), [false, false, false, true, true, true]);
    }
}
