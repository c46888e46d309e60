//! Makes the tree of a backup that continues another by PostgreSQL's WAL (ADR 0108).
//!
//! The server's directories are not read. They keep the nodes of the earlier tree, and `pg_wal` gets the
//! new segments. That is the state after a power cut in which no data file had been written, so an
//! ordinary start recovers it. All other files are captured as usual, and the WAL ends at their instant.

use super::archive::{Archive, Pass};
use super::capture::Point;
use super::clock;
use super::digest::Digest;
use super::items;
use super::pause::{Paused, Pausing};
use super::server_wal::{Server, ServerWal};
use super::source::{Content, Item};
use crate::daemon::Daemon;
use crate::point::{CapturedFile, Listed, Listing, Part, Stat};
use jaco_model::{Fault, Millis, WallMs};
use jaco_postgres::files::{ARCHIVE_STATUS, CONTROL};
use jaco_wal::{Obstacle, WalSpan};
use jaco_wire::agent::{BackUpTask, Request};
use rustic_core::repofile::{Node, SnapshotFile, SnapshotId};
use rustix::fs::FileType;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The reason why a backup was not continued.
pub(super) enum Hindrance {
    /// A full backup can take its place.
    Obstacle(Obstacle),
    Fault(Fault),
}

/// A point whose server has the WAL of `span`.
pub(super) struct Continued {
    pub(super) point: Point,
    pub(super) span: WalSpan,
    /// The bytes of the server's files, without the WAL.
    pub(super) database_bytes: u64,
}

/// The earlier tree.
struct Base {
    snapshot: SnapshotId,
    /// The entries in the server's directories, in the order of a tree.
    database: BTreeMap<PathBuf, Node>,
    /// The digest of the other entries of each part.
    others: Vec<Digest>,
    /// The owner and the mode of the server's files. It has no times, so that equal WAL makes equal nodes.
    server_file: Stat,
}

/// The other files, and the end of the WAL at their instant.
struct Instant {
    listings: Vec<Listing>,
    end: u64,
    time: WallMs,
    paused: Option<Millis>,
    /// The snapshot that has the server's nodes, and each listed file that has no copy.
    parent: SnapshotId,
}

/// The making of one such tree.
pub(super) struct Continuation<'a, 'b> {
    pub(super) daemon: &'a Daemon,
    pub(super) task: &'a BackUpTask,
    pub(super) archive: &'a mut Archive<'b>,
    pub(super) wal: &'a ServerWal<'a>,
}

impl From<Obstacle> for Hindrance {
    fn from(obstacle: Obstacle) -> Hindrance {
        Hindrance::Obstacle(obstacle)
    }
}

impl From<Fault> for Hindrance {
    fn from(fault: Fault) -> Hindrance {
        Hindrance::Fault(fault)
    }
}

impl Continuation<'_, '_> {
    /// If nothing has changed, the result has the tree of `earlier`, and nothing was uploaded.
    pub(super) fn of(mut self, earlier: &SnapshotFile) -> Result<Continued, Hindrance> {
        let server = self.wal.server;
        let mut parts = Part::open_except(self.task, &server.directories)?;
        let mut base = Base::read(self.archive, earlier, server, &parts)?;
        let Instant { listings, end, time, paused, parent } = self.instant(&base, &mut parts)?;
        let span = self.wal.with(|copy, source| copy.span_up_to(source, end))?;

        let listings = Vec::from_iter(listings.into_iter().map(Arc::new));
        let others = parts.iter().zip(&listings);
        let others = others.map(|(part, listing)| (part.tree.path.clone(), items::listed(listing)));
        let others = items::joined(&[], others.collect());
        let database_bytes = base.bytes_without(Path::new(&server.wal));
        let database = self.database_items(&mut base, &span)?;
        let pass = self.archive.add(items::merged(others, database), &[parent])?;
        Ok(Continued { point: Point { pass, time, paused }, span, database_bytes })
    }

    fn instant(&mut self, base: &Base, parts: &mut [Part]) -> Result<Instant, Hindrance> {
        // Files that are still unchanged after this reading were so at its instant too.
        let (end, time) = self.end_of_wal()?;
        let listings = parts.iter().map(list_live).collect::<Result<Vec<_>, _>>()?;
        let mut changed = base.changed_parts(&listings);
        if changed.is_empty() {
            return Ok(Instant { listings, end, time, paused: None, parent: base.snapshot });
        }
        drop(listings);

        let first = self.first_pass(base, parts)?;
        let pausing = Pausing { daemon: self.daemon, capture: &self.task.capture, first: &first };
        loop {
            let request = Request::PauseForFiles(self.saved_parts(parts, &changed));
            let Paused { listings, observed, length: paused } =
                pausing.list(parts, &request, || self.end_of_wal())?;
            // The server runs unless it can write to a part that was named. So a part that has changed
            // since may have been written while it was read.
            let found = base.changed_parts(&listings);
            if found.is_subset(&changed) {
                let (end, time) = observed?;
                return Ok(Instant { listings, end, time, paused, parent: first.snapshot.id });
            }
            changed.extend(found);
        }
    }

    /// The time comes second, so that the WAL has no commit of a later one.
    fn end_of_wal(&self) -> Result<(u64, WallMs), Hindrance> {
        let end = self.wal.with(|copy, source| copy.present_end(source))?;
        Ok((end, clock::cluster_time(self.daemon)?))
    }

    /// Stores the other files with trusted stamps. The last pass must have no other parent than this,
    /// because a file with an untrusted stamp could match its node in the earlier tree.
    fn first_pass(&mut self, base: &Base, parts: &[Part]) -> Result<Pass, Fault> {
        let others = parts.iter().map(|part| (part.tree.path.clone(), items::settled(&part.tree)));
        let database = base.database.clone().into_iter().map(stored).collect();
        let all = items::merged(items::joined(&[], others.collect()), database);
        self.archive.add(all, &[base.snapshot])
    }

    fn saved_parts(
        &self,
        parts: &[Part],
        chosen: &BTreeSet<usize>,
    ) -> Vec<jaco_model::entity::Part> {
        let mut saved = Vec::from_iter(self.task.places.iter().map(|place| place.part.clone()));
        saved.retain(|saved| {
            chosen
                .iter()
                .any(|position| parts[*position].tree.path == Path::new(&saved.directory()))
        });
        saved
    }

    /// Returns the entries of the server's directories with the new segments, in the order of a tree.
    fn database_items(&self, base: &mut Base, span: &WalSpan) -> Result<Vec<Item>, Obstacle> {
        let directory = Path::new(&self.wal.server.wal);
        let marks = directory.join(ARCHIVE_STATUS);
        let mut nodes = std::mem::take(&mut base.database);
        let segments = self.wal.with(|copy, _| {
            nodes.retain(|path, _| {
                let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
                let is_inside =
                    path.parent().is_some_and(|above| above == directory || above == marks);
                !(is_inside && copy.replaces(name))
            });
            Ok(copy.segments(span))
        })?;
        let mut items = Vec::from_iter(nodes.into_iter().map(stored));
        for segment in segments {
            let path = directory.join(&segment.name);
            // The server archives the segment, and many commands refuse to do that twice.
            let done = marks.join(format!("{}.done", segment.name));
            let mark =
                CapturedFile { path: done, stat: base.server_file, ..CapturedFile::default() };
            items.push(Item::with_bytes(mark, Vec::new()));
            // The archiver reads no file whose stamp its parent has. So the length of the WAL takes the
            // place of the inode, and the stamp changes exactly if the segment has grown.
            let inode = segment.spooled.end - segment.spooled.start;
            let stat = Stat { inode, size: segment.size, ..base.server_file };
            let bytes = self.wal.spool.reader(segment.spooled).chain(io::repeat(0));
            let content = Content::sized(segment.size, move || Ok(Some(bytes)));
            items.push(Item::new(
                &CapturedFile { path, stat, ..CapturedFile::default() },
                false,
                content,
            ));
        }
        items.sort_by(|one, other| one.path.cmp(&other.path));
        Ok(items)
    }
}

impl Base {
    fn read(
        archive: &Archive<'_>,
        snapshot: &SnapshotFile,
        server: &Server,
        parts: &[Part],
    ) -> Result<Base, Hindrance> {
        let mut database = BTreeMap::new();
        let mut others = vec![Digest::default(); parts.len()];
        let is_whole = archive.visit_sound(snapshot, |path, node| {
            if server.directories.iter().any(|directory| path.starts_with(directory)) {
                database.insert(path, Node { content: None, subtree: None, ..node });
            } else if let Some(at) = parts.iter().position(|part| path.starts_with(&part.tree.path))
            {
                others[at].include(Digest::of(&path, &node));
            }
        })?;
        if !is_whole {
            return Err(Obstacle::Failed("the backup before is damaged".to_owned()).into());
        }
        let has_wal = database.contains_key(&Path::new(&server.wal).join(ARCHIVE_STATUS));
        let control = database.get(&Path::new(&server.data).join(CONTROL));
        let meta = match control {
            Some(control) if has_wal => &control.meta,
            _ => {
                return Err(Obstacle::Failed("`backup.exclude` omits PostgreSQL".to_owned()).into());
            }
        };
        let server_file = Stat {
            mode: FileType::RegularFile.as_raw_mode() | (meta.mode.unwrap_or_default() & 0o660),
            uid: meta.uid.unwrap_or_default(),
            gid: meta.gid.unwrap_or_default(),
            links: 1,
            ..Stat::default()
        };
        Ok(Base { snapshot: snapshot.id, database, others, server_file })
    }

    /// Returns the positions of the parts that differ from this tree, or have untrusted stamps in it.
    fn changed_parts(&self, listings: &[Listing]) -> BTreeSet<usize> {
        let has_changed = |position: &usize| {
            let mut digest = Digest::default();
            for Listed { entry, .. } in &listings[*position] {
                digest.include(Digest::of(&entry.path, &entry.node(true)));
            }
            digest != self.others[*position]
        };
        (0..listings.len()).filter(has_changed).collect()
    }

    fn bytes_without(&self, directory: &Path) -> u64 {
        let counted = self.database.iter().filter(|(path, _)| !path.starts_with(directory));
        counted.map(|(_, node)| node.meta.size).sum()
    }
}

fn list_live(part: &Part) -> Result<Listing, Fault> {
    part.tree.walk().map(|entry| Ok(Listed { entry: entry?, copy: None })).collect()
}

fn stored((path, node): (PathBuf, Node)) -> Item {
    Item { path, node, content: Content::Stored }
}
