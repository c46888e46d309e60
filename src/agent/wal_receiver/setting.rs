//! The file in the server's container that makes commits wait, and its include in `postgresql.auto.conf`.
//!
//! The file is the only state that a WAL receiver leaves to its successor. Any process there
//! can remove it, so the daemon also tells a new WAL receiver whether commits may wait.
//!
//! | the file | meaning |
//! |---|---|
//! | is absent | No commit waits, unless something else has removed the file. |
//! | has the setting | The setting has not been lifted since it was written. |
//! | is empty | The setting is lifted, but the server may still have it. |

use super::failed;
use super::server::{Server, read};
use crate::backend::locked;
use crate::entry::defect;
use jaco_model::Fault;
use jaco_postgres::files::{AUTO_SETTINGS, AUTO_SETTINGS_DRAFT};
use jaco_wal::{sync_setting, without_sync_setting};
use jaco_wire::agent::{WalReceiverObstacle, WalReceiverTask};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;
use std::fs::{self, File, FileTimes, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::UNIX_EPOCH;

/// The setting of one server.
pub(super) struct Setting {
    server: Server,
    /// The path of the file in the replica.
    file: String,
    /// False once the include is removed. It is held while [`AUTO_SETTINGS`] is changed.
    keeps_line: Mutex<bool>,
    /// True if the file may have had the setting since the last release.
    was_written: AtomicBool,
}

impl Setting {
    /// Returns `None` for the WAL receiver of a backup. Refuses a file whose include would pass for the
    /// user's, because nothing would take that out of the data again.
    pub(super) fn of(server: &Server, task: &WalReceiverTask) -> Result<Option<Setting>, Fault> {
        let Some(file) = task.setting_file.clone() else { return Ok(None) };
        let include = sync_setting::with_include(b"", &file);
        if without_sync_setting(&include) != Some(Vec::new()) {
            return Err(defect(&format!("{file:?} is not the name of a WAL receiver's file")));
        }
        Ok(Some(Setting {
            server: server.clone(),
            file,
            keeps_line: Mutex::new(true),
            was_written: AtomicBool::new(task.may_commits_wait),
        }))
    }

    /// A server keeps the setting of a file that is gone until its next reload.
    pub(super) fn may_be_in_force(&self) -> Result<bool, WalReceiverObstacle> {
        Ok(self.was_written.load(SeqCst) || self.exists()?)
    }

    fn exists(&self) -> Result<bool, WalReceiverObstacle> {
        Ok(self.metadata()?.is_some())
    }

    pub(super) fn is_written(&self) -> Result<bool, WalReceiverObstacle> {
        let is_written = self.metadata()?.is_some_and(|file| file.len() > 0);
        self.was_written.fetch_or(is_written, SeqCst);
        Ok(is_written)
    }

    /// Returns true if no process has read the file since [`Setting::lift`].
    pub(super) fn is_unread(&self) -> bool {
        matches!(self.metadata(), Ok(Some(file)) if file.atime() == 0)
    }

    pub(super) fn write(&self) -> Result<(), WalReceiverObstacle> {
        *locked(&self.keeps_line) = true;
        self.mend()?;
        // Commits would not wait if the server read the file while it is written again.
        if self.is_written()? {
            return Ok(());
        }
        self.was_written.store(true, SeqCst);
        self.with_file(|path| fs::write(path, sync_setting::line() + "\n"))
    }

    /// Empties the file, which also works on a full disk. One that is absent has no setting, and is
    /// created only for [`Setting::is_unread`].
    pub(super) fn lift(&self) -> Result<(), WalReceiverObstacle> {
        let unread = FileTimes::new().set_accessed(UNIX_EPOCH);
        let emptied = self.with_file(|path| File::create(path)?.set_times(unread));
        if self.exists()? { emptied } else { Ok(()) }
    }

    pub(super) fn remove(&self) -> Result<(), WalReceiverObstacle> {
        self.was_written.store(false, SeqCst);
        if !self.exists()? {
            return Ok(());
        }
        self.with_file(|path| fs::remove_file(path))
    }

    pub(super) fn remove_line(&self) -> Result<(), WalReceiverObstacle> {
        *locked(&self.keeps_line) = false;
        self.mend()
    }

    /// Gives [`AUTO_SETTINGS`] the include, and takes out the setting that `ALTER SYSTEM` has copied.
    pub(super) fn mend(&self) -> Result<(), WalReceiverObstacle> {
        let keeps_line = locked(&self.keeps_line);
        let unchangeable = |error| failed(&format!("change {AUTO_SETTINGS}"), error);
        loop {
            let old = self.read_auto_file().map_err(unchangeable)?;
            let cleaned = without_sync_setting(&old);
            if cleaned.is_none() && self.is_written()? {
                // The user has reset the setting, so some commits may not have waited.
                self.lift()?;
            }
            let new = if *keeps_line {
                sync_setting::with_include(&old, &self.file)
            } else {
                cleaned.unwrap_or_else(|| old.clone())
            };
            if new == old {
                return Ok(());
            }
            if !self.replace_auto_file(&old, &new).map_err(unchangeable)? {
                continue;
            }
            if sync_setting::is_copied_into(&old) && !self.exists()? {
                // The server may have started with that copy, and would wait for ever.
                self.server.reload()?;
            }
            return Ok(());
        }
    }

    fn read_auto_file(&self) -> io::Result<Vec<u8>> {
        match read(&self.server.in_data(AUTO_SETTINGS)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            result => result,
        }
    }

    /// Returns false if another `ALTER SYSTEM` has come between, whose change must not be lost.
    fn replace_auto_file(&self, old: &[u8], new: &[u8]) -> io::Result<bool> {
        let directory = File::open(self.server.in_data("."))?;
        let mode = directory.metadata()?.mode() & 0o640;
        let path = self.server.in_data(AUTO_SETTINGS_DRAFT);
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(mode).open(&path)?;
        file.write_all(new)?;
        file.sync_all()?;
        let is_replaced = self.read_auto_file()? == old
            && replace_if_unchanged(&self.server.in_data(AUTO_SETTINGS), old, &path)?;
        match fs::remove_file(path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        directory.sync_all()?;
        Ok(is_replaced)
    }

    fn metadata(&self) -> Result<Option<Metadata>, WalReceiverObstacle> {
        self.with_file(|path| match fs::metadata(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            result => result.map(Some),
        })
    }

    fn with_file<T>(
        &self,
        call: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, WalReceiverObstacle> {
        let result = self.server.in_replica(Path::new(&self.file)).and_then(|path| call(&path));
        result.map_err(|error| failed(&format!("use {}", self.file), error))
    }
}

/// Puts the file `draft` in place of `file`, and returns false if that no longer had the content `old`.
///
/// `ALTER SYSTEM` may rename its new version into place after any comparison, and a plain rename would
/// then destroy that version. An exchange keeps the file that it displaces, so the comparison can come
/// afterwards, and a second exchange undoes the first.
fn replace_if_unchanged(file: &Path, old: &[u8], draft: &Path) -> io::Result<bool> {
    let exchange = || renameat_with(CWD, draft, CWD, file, RenameFlags::EXCHANGE);
    match exchange() {
        Ok(()) => {}
        // There is no such file yet, or its file system cannot exchange.
        Err(Errno::NOENT | Errno::INVAL | Errno::NOSYS) => {
            return fs::rename(draft, file).map(|()| true);
        }
        Err(error) => return Err(error.into()),
    }
    if read(draft).is_ok_and(|displaced| displaced == old) {
        return Ok(true);
    }
    exchange()?;
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_that_has_arrived_after_the_last_comparison_stays() {
        let directory = tempfile::tempdir().unwrap();
        let [file, draft] = ["file", "draft"].map(|name| directory.path().join(name));
        for (present, expected) in [("of the user", "of the user"), ("old", "mended")] {
            fs::write(&file, present).unwrap();
            fs::write(&draft, "mended").unwrap();
            assert_eq!(replace_if_unchanged(&file, b"old", &draft).unwrap(), present == "old");
            assert_eq!(fs::read_to_string(&file).unwrap(), expected);
        }
    }

    #[test]
    fn a_file_whose_include_would_stay_in_the_data_is_refused() {
        let is_accepted = |file: &str| {
            let task = WalReceiverTask {
                pid: std::process::id(),
                user: String::new(),
                user_file: None,
                setting_file: Some(file.to_owned()),
                may_commits_wait: false,
            };
            Setting::of(&Server::reach(&task).unwrap(), &task).is_ok()
        };
        assert!(is_accepted(&sync_setting::file_of(&"db.g1".parse().unwrap())));
        assert!(!is_accepted("/dev/shm/other.conf"));
        assert!(!is_accepted("/dev/shm/jaco-sync-1'\n.conf"));
    }
}
