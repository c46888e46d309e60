//! The items of a base backup of PostgreSQL, for `capture: postgres` (ADR 0101).
//!
//! One pass reads the files between the start and the stop of the server's backup. The label and the
//! WAL exist only after that, so a last pass adds them to the same nodes.

use super::archive::StoredFiles;
use super::items;
use super::source::{Content, Item, Items};
use crate::backend::locked;
use crate::daemon::Daemon;
use crate::point::{CapturedFile, Part, Stat, Tree};
use crate::refresh::Replica;
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::{ARCHIVE_STATUS, BACKUP_LABEL};
use jaco_refresh::{Database, DatabaseStamps, EntryPath, read_untorn};
use jaco_wal::{Obstacle, Source, segment_names};
use jaco_wire::agent::{BaseBackupWal, Place};
use rustic_core::repofile::Node;
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

/// The files of a server that seems to run.
pub(super) struct ServerFiles {
    replica: Replica,
    database: Database,
    stamps: DatabaseStamps,
    /// The parts that are directories, by [`EntryPath::part`].
    trees: Vec<Arc<Tree>>,
    /// The nodes of the last live pass over each part.
    nodes: Mutex<BTreeMap<PathBuf, BTreeMap<PathBuf, Node>>>,
}

impl ServerFiles {
    /// Returns `None` if the server has stopped.
    pub(super) fn find(
        daemon: &Daemon,
        places: &[Place],
        parts: &[Part],
    ) -> Result<Option<Arc<ServerFiles>>, Fault> {
        let mut trees = Vec::from_iter(parts.iter().map(|part| Arc::clone(&part.tree)));
        trees.retain(|tree| tree.is_directory());
        let mut places = places.to_vec();
        places.retain(|place| {
            trees.iter().any(|tree| tree.path == Path::new(&place.part.directory()))
        });
        let replica = Replica::open(daemon, &places)?;
        let database = match replica.layout() {
            Ok(layout) => layout.database(),
            Err(Obstacle::NotRunning) => return Ok(None),
            Err(obstacle) => return Err(no_base_backup(&obstacle)),
        };
        let stamps = DatabaseStamps::of(replica.files(), &database)?;
        Ok(Some(Arc::new(ServerFiles {
            replica,
            database,
            stamps,
            trees,
            nodes: Mutex::default(),
        })))
    }

    /// Like [`items::settled`], without the entries that a base backup omits.
    pub(super) fn settled(self: &Arc<Self>, tree: &Arc<Tree>) -> Items {
        let server = Arc::clone(self);
        let of_tree = Arc::clone(tree);
        let kept = move |item: Item| Ok((!server.omits(&of_tree, &item.path)?).then_some(item));
        Box::new(items::settled(tree).filter_map(move |item| item.and_then(&kept).transpose()))
    }

    /// Like [`items::live`], and remembers the nodes.
    pub(super) fn live(self: &Arc<Self>, tree: &Arc<Tree>, stored: &Arc<StoredFiles>) -> Items {
        locked(&self.nodes).remove(&tree.path);
        let entries = tree.walk();
        let server = Arc::clone(self);
        let tree = Arc::clone(tree);
        let stored = Arc::clone(stored);
        let item = move |entry| {
            let Some(item) = server.live_item(&tree, &stored, entry)? else { return Ok(None) };
            let mut nodes = locked(&server.nodes);
            nodes
                .entry(tree.path.clone())
                .or_default()
                .insert(item.path.clone(), item.node.clone());
            Ok(Some(item))
        };
        Box::new(entries.filter_map(move |entry| entry.and_then(&item).transpose()))
    }

    fn live_item(
        &self,
        tree: &Tree,
        stored: &StoredFiles,
        entry: CapturedFile,
    ) -> Result<Option<Item>, Fault> {
        if self.omits(tree, &entry.path)? {
            return Ok(None);
        }
        let path = match self.in_database(tree, &entry.path) {
            Some(path) if entry.stat.is_file() && !stored.has(&entry) => path,
            _ => return items::live_item(tree, stored, entry),
        };
        if self.database.must_be_untorn(&path) {
            let bytes = read_untorn(self.replica.files(), &path)?;
            return Ok(bytes.map(|bytes| Item::with_bytes(entry, bytes)));
        }
        let Some((file, stat)) = tree.open_file(&entry.path)? else { return Ok(None) };
        // The WAL has the truncation of a file that shrinks while it is read.
        let content = Content::sized(stat.size, move || Ok(Some(file.chain(io::repeat(0)))));
        Ok(Some(Item::new(&CapturedFile { stat, ..entry }, false, content)))
    }

    /// Returns the items of each part in the live pass, with the label and the WAL.
    pub(super) fn completed(&self, wal: &BaseBackupWal) -> Result<Vec<(PathBuf, Items)>, Fault> {
        let mut added = self.label_and_wal(wal)?;
        let mut parts = Vec::new();
        for (root, nodes) in std::mem::take(&mut *locked(&self.nodes)) {
            let is_inside =
                |item: &mut Item| item.path.parent().is_some_and(|above| nodes.contains_key(above));
            let mut items = Vec::from_iter(added.extract_if(.., is_inside));
            let stored = |(path, node)| Item { path, node, content: Content::Stored };
            items.extend(nodes.into_iter().map(stored));
            items.sort_by(|one, other| one.path.cmp(&other.path));
            parts.push((root, Box::new(items.into_iter().map(Ok)) as Items));
        }
        added.first().map_or(Ok(parts), |item| Err(omitted(&item.path)))
    }

    fn label_and_wal(&self, wal: &BaseBackupWal) -> Result<Vec<Item>, Fault> {
        let (tree, directory) = self.in_backup(&self.database.wal);
        let (_, label) = self.in_backup(&self.database.entry(BACKUP_LABEL));
        let mut items = Vec::new();
        let mut last_segment = None;
        for name in segment_names(wal) {
            let path = directory.join(&name);
            let (_, stat) = tree.open_file(&path)?.ok_or_else(wal_reused)?;
            // An archive may consist of hard links, which a restore must not join with other files.
            let entry =
                CapturedFile { path, stat: Stat { links: 1, ..stat }, ..CapturedFile::default() };
            // The source archives the segment, and many commands refuse to do that twice.
            let done = directory.join(ARCHIVE_STATUS).join(name + ".done");
            items.push(Item::with_bytes(CapturedFile { path: done, ..entry.clone() }, Vec::new()));
            let tree = Arc::clone(tree);
            let path = entry.path.clone();
            let open = move || Ok(tree.open_file(&path)?.map(|(file, _)| file));
            items.push(Item::new(&entry, false, Content::sized(stat.size, open)));
            last_segment = Some(entry);
        }
        // The label needs the owner and the mode of the server's files.
        let entry = CapturedFile { path: label, ..last_segment.ok_or_else(wal_reused)? };
        items.push(Item::with_bytes(entry, wal.label.clone().into_bytes()));
        Ok(items)
    }

    /// Fails unless all that was read has stayed in its place. A server renames a segment before it
    /// reuses it.
    pub(super) fn check_in_place(&self, wal: &BaseBackupWal) -> Result<(), Fault> {
        let (tree, directory) = self.in_backup(&self.database.wal);
        for name in segment_names(wal) {
            tree.open_file(&directory.join(name))?.ok_or_else(wal_reused)?;
        }
        self.stamps.check_unmoved(self.replica.files(), &self.database)?;
        match self.replica.layout() {
            Ok(layout) if layout.database() == self.database => Ok(()),
            Ok(_) => Err(no_base_backup(&Obstacle::TablespacesChanged)),
            Err(obstacle) => Err(no_base_backup(&obstacle)),
        }
    }

    fn omits(&self, tree: &Tree, path: &Path) -> Result<bool, Fault> {
        let Some(path) = self.in_database(tree, path) else { return Ok(false) };
        if path.ancestors().any(|above| self.database.is_transient(&above)) {
            return Ok(true);
        }
        let Some(init_fork) = self.database.init_fork(&path) else { return Ok(false) };
        Ok(self.replica.files().open(&init_fork)?.is_some())
    }

    fn in_database(&self, tree: &Tree, path: &Path) -> Option<EntryPath> {
        let part = self.trees.iter().position(|known| known.path == tree.path)?;
        let path = EntryPath::new(part as u16, tree.below_root(path).as_os_str().as_bytes())?;
        self.database.contains(&path).then_some(path)
    }

    fn in_backup(&self, path: &EntryPath) -> (&Arc<Tree>, PathBuf) {
        let tree = &self.trees[path.part()];
        (tree, tree.path.join(OsStr::from_bytes(&path.relative())))
    }
}

fn no_base_backup(obstacle: &Obstacle) -> Fault {
    let hint = match obstacle {
        Obstacle::NoDatabase | Obstacle::SeveralServers => "use `capture: pause` for such data",
        Obstacle::Outside(_) => "keep `pg_wal` and each tablespace on a volume",
        _ => "try again",
    };
    let message = format!("`capture: postgres` has failed, because {obstacle}");
    Fault::new(ErrorCode::BackupFailed, message).with("hint", hint)
}

fn omitted(path: &Path) -> Fault {
    let message = format!("PostgreSQL needs {path:?}, but the backup omits its directory");
    Fault::new(ErrorCode::BackupFailed, message).with("hint", "check `backup.exclude`")
}

fn wal_reused() -> Fault {
    let message = "PostgreSQL has reused a part of its WAL before the backup had it";
    Fault::new(ErrorCode::BackupFailed, message).with("hint", "raise `max_slot_wal_keep_size`")
}
