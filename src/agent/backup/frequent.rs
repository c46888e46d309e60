//! Makes a backup for `backup.every`, whose cost does not grow with the number of earlier ones.
//!
//! It captures the files as a scheduled backup does, and differs in these steps:
//!
//! - It reads the repository through the node's [`DiskCache`].
//! - It lists the packs, and forgets and prunes, only when the daemon says that this is due.
//! - If the files equal those of the last backup, it writes nothing, and that one counts as current.
//! - It continues a running PostgreSQL by its WAL. If anything is in the way, it makes a full backup,
//!   which begins a new history. That is the only handling of gaps.

use super::archive::Archive;
use super::capture::{self, Earlier, Point};
use super::continued::{Continuation, Continued, Hindrance};
use super::maintenance::{self, Damage};
use super::server_wal::{Server, ServerWal};
use super::{clock, limit_processors, parent, restorable_contents, snapshot};
use crate::backend::{Backend, DiskCache};
use crate::daemon::Daemon;
use crate::point::Part;
use crate::repository::{Described, Description, Opened, SavedWal, describe};
use crate::{catalog, damage};
use jaco_model::catalog::{Catalog, History, Notes};
use jaco_model::entity::{Backup, Contents, Coverage};
use jaco_model::spec::Capture;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_wal::Obstacle;
use jaco_wire::agent::{BackUpTask, FrequentOptions, MaintenanceLevel, Request};
use rustic_core::repofile::SnapshotFile;
use std::collections::BTreeMap;

/// An error after [`Request::Covered`] is one of the maintenance, or of a full backup that was due.
pub(crate) fn run(
    daemon: &Daemon,
    task: &BackUpTask,
    options: &FrequentOptions,
) -> Result<(), Fault> {
    limit_processors();
    // A local repository is as near as a cache, which would only take more of the disk.
    let backend = match task.local_limits {
        Some(_) => Backend::new(daemon),
        None => Backend::with_disk_cache(daemon, DiskCache::new(&options.cache)),
    };
    let target = Opened::open_or_create(backend, &task.repository)?;
    let noted = damage::noted(&target.backend.files)?;
    // A new backup must not rely on a pack that a reader has found damaged.
    let archive = if options.maintenance == MaintenanceLevel::None && noted.is_empty() {
        Archive::open_without_repair(&target, task.search_limit)?
    } else {
        Archive::open(&target, &noted, task.search_limit)?
    };
    let mut run = Run {
        daemon,
        task,
        options,
        contents: restorable_contents(task, &Part::open_all(task)?)?,
        snapshots: target.snapshots()?.readable,
        catalog: catalog::read(&target, None)?,
        archive,
        covered_until: None,
    };
    let stored = run.store();
    let damage = Damage { noted, found: std::mem::take(&mut run.archive.lost_files) };
    let Some(now) = run.covered_until else { return stored };
    // The maintenance needs its memory.
    drop(run);
    target.backend.trim_disk_cache();
    maintenance::after_frequent(&target, options.maintenance, now, &damage).and(stored)
}

struct Run<'a> {
    daemon: &'a Daemon,
    task: &'a BackUpTask,
    options: &'a FrequentOptions,
    contents: Contents,
    snapshots: Vec<SnapshotFile>,
    catalog: Catalog,
    archive: Archive<'a>,
    /// Set once the daemon knows that the repository has the files.
    covered_until: Option<WallMs>,
}

impl Run<'_> {
    fn store(&mut self) -> Result<(), Fault> {
        // Files that were read live are no base for a recovery.
        if self.task.capture == Capture::Live {
            return self.store_without_wal(None);
        }
        let server = match Server::find(self.daemon, self.task) {
            Ok(server) => server,
            Err(Obstacle::NoDatabase | Obstacle::NotRunning) => {
                return self.store_without_wal(None);
            }
            Err(obstacle) => return self.store_without_wal(Some(&obstacle)),
        };
        let cause = match self.continue_history(&server) {
            Ok(()) => return Ok(()),
            Err(Hindrance::Fault(fault)) => return Err(fault),
            Err(Hindrance::Obstacle(obstacle)) => obstacle,
        };
        self.store_full(&server, &cause)
    }

    fn store_full(&mut self, server: &Server, cause: &Obstacle) -> Result<(), Fault> {
        match server.open_wal(&self.options.cache, None) {
            Ok(wal) => wal.during(|| self.begin_history(&wal, cause)),
            Err(obstacle) => self.store_without_wal(Some(&obstacle)),
        }
    }

    fn continue_history(&mut self, server: &Server) -> Result<(), Hindrance> {
        let Some((last, saved)) = self.last_with_wal() else {
            return Err(because("it was the first of this PostgreSQL").into());
        };
        let wal = server.open_wal(&self.options.cache, Some(&saved.span))?;
        wal.during(|| {
            let Continued { point, span, database_bytes } = self.continued(&wal, &last)?;
            let is_too_long = span.bytes() > database_bytes.max(self.options.wal_bytes_allowed);
            self.publish(&point, Some(&last), Some(SavedWal { span, ..saved.clone() }), None)?;
            if !is_too_long {
                return Ok(());
            }
            let cause = because("the WAL had outgrown the database");
            self.store_full(server, &cause)?;
            // Only the last snapshot of a local backup stays, and the next one must continue that.
            if self.task.local_limits.is_some() {
                return Ok(());
            }
            // The old history ends after the new one has begun, so that no second is between them.
            match self.continued(&wal, &last) {
                Ok(Continued { point, span, .. }) => Ok(self.publish(
                    &point,
                    None,
                    Some(SavedWal { span, ..saved }),
                    Some(&cause),
                )?),
                Err(Hindrance::Obstacle(_)) => Ok(()),
                Err(fault) => Err(fault),
            }
        })
    }

    /// Captures all files, and at once continues that tree. So the first backup of a history is like all
    /// others, and has the WAL of its whole upload.
    fn begin_history(&mut self, wal: &ServerWal<'_>, cause: &Obstacle) -> Result<(), Fault> {
        let last = self.last_that_can_stand();
        let (full, overrun) = match self.capture(last.as_ref()) {
            Err(overrun) if overrun.code == ErrorCode::PauseTooLong => {
                let earlier = self.earlier(None);
                match capture::capture_server(self.daemon, self.task, &mut self.archive, earlier) {
                    Ok(point) => (point, Some(overrun)),
                    Err(fault) => return Err(overrun.with("cause", fault.message)),
                }
            }
            captured => (captured?, None),
        };
        match (self.continued(wal, &full.pass.snapshot), overrun) {
            (Ok(Continued { point, span, .. }), _) => {
                let history = self.catalog.next_sequence();
                let Server { data, wal, .. } = wal.server;
                let saved = SavedWal { history, data: data.clone(), directory: wal.clone(), span };
                self.publish(&point, None, Some(saved), Some(cause))
            }
            (Err(Hindrance::Fault(fault)), _) => Err(fault),
            (Err(Hindrance::Obstacle(obstacle)), Some(overrun)) => {
                Err(overrun.with("cause", obstacle))
            }
            (Err(Hindrance::Obstacle(obstacle)), None) => {
                self.publish(&full, last.as_ref(), None, Some(&obstacle))
            }
        }
    }

    fn store_without_wal(&mut self, cause: Option<&Obstacle>) -> Result<(), Fault> {
        let last = self.last_that_can_stand();
        let point = self.capture(last.as_ref())?;
        self.publish(&point, last.as_ref(), None, cause)
    }

    fn capture(&mut self, last: Option<&SnapshotFile>) -> Result<Point, Fault> {
        let earlier = self.earlier(last);
        let parts = Part::open_all(self.task)?;
        capture::capture(self.daemon, self.task, &mut self.archive, Vec::new(), parts, earlier)
    }

    fn continued(
        &mut self,
        wal: &ServerWal<'_>,
        base: &SnapshotFile,
    ) -> Result<Continued, Hindrance> {
        Continuation { daemon: self.daemon, task: self.task, archive: &mut self.archive, wal }
            .of(base)
    }

    fn earlier(&self, last: Option<&SnapshotFile>) -> Earlier {
        let parent = parent(&self.snapshots, jaco_kit::boot_id().as_deref());
        Earlier { parent, current_tree: last.map(|last| last.tree) }
    }

    /// Writes a snapshot unless `last` can stand for the point, and tells the daemon.
    fn publish(
        &mut self,
        point: &Point,
        last: Option<&SnapshotFile>,
        wal: Option<SavedWal>,
        full_backup_cause: Option<&Obstacle>,
    ) -> Result<(), Fault> {
        let unchanged = last.filter(|last| point.pass.has_tree(last.tree)).map(describe);
        let newest = match unchanged {
            Some(last) if self.can_stand(&last) => last,
            Some(_) | None => self.write_snapshot(point, wal)?,
        };
        let oldest = self.catalog.oldest_lasting(point.time).unwrap_or(newest.time);
        let full_backup_cause = full_backup_cause.map(Obstacle::to_string);
        let coverage = Coverage { oldest, newest, until: point.time, full_backup_cause };
        self.daemon.call(&Request::Covered(Box::new(coverage)), &[])?;
        self.covered_until = Some(point.time);
        Ok(())
    }

    fn write_snapshot(&mut self, point: &Point, wal: Option<SavedWal>) -> Result<Backup, Fault> {
        let history = History { sequence: self.catalog.next_sequence(), ..History::default() };
        let description = Description {
            described: Described::Frequent(self.contents.clone()),
            paused: point.paused,
            boot_id: jaco_kit::boot_id(),
            history: Some(history),
            sizes: BTreeMap::new(),
            spares_postgres: true,
            wal,
            clock_offset_ms: clock::offset_ms(self.daemon)?,
        };
        let file = self.archive.publish(&point.pass, snapshot(self.task, point, &description))?;
        let new = describe(&file);
        self.snapshots.push(file);
        if let Some(wal) = &description.wal {
            wal.note(&new, &mut self.catalog);
        }
        let notes = Notes { history: Some(history), is_frequent: true, ..Notes::default() };
        self.catalog.insert(new.clone(), notes);
        Ok(new)
    }

    /// Returns the last snapshot, if it can stand for the present files as long as those are unchanged.
    fn last_that_can_stand(&self) -> Option<SnapshotFile> {
        let last =
            self.catalog.latest(self.task.now, |_| true).filter(|last| self.can_stand(last))?;
        self.file_of(last).cloned()
    }

    /// `--at` would not find a backup that a wrong clock has dated in the future.
    fn can_stand(&self, backup: &Backup) -> bool {
        backup.contents == self.contents && backup.time <= self.task.now
    }

    /// Returns the last snapshot of the last history.
    fn last_with_wal(&self) -> Option<(SnapshotFile, SavedWal)> {
        let (_, history) = self.catalog.histories.last_key_value()?;
        let last =
            self.catalog.latest(self.task.now, |backup| history.backups.contains(&backup.id))?;
        let file = self.file_of(last)?;
        Some((file.clone(), Description::of(file)?.wal?))
    }

    fn file_of(&self, backup: &Backup) -> Option<&SnapshotFile> {
        self.snapshots.iter().find(|snapshot| snapshot.id.to_hex().as_str() == backup.id)
    }
}

fn because(cause: &str) -> Obstacle {
    Obstacle::Failed(cause.to_owned())
}
