//! The entries of a running PostgreSQL, and those that a live point omits (ADR 0101).

use crate::{EntryPath, Files, Listed, OpenFile};
use jaco_model::{ErrorCode, Fault};

/// The entries of a data directory that describe one run or one backup. `postmaster.opts` stays,
/// because it shows whether an old primary was started again (ADR 0103).
const OMITTED: [&[u8]; 6] = [
    b"backup_label",
    b"backup_manifest",
    b"current_logfiles.tmp",
    b"postgresql.auto.conf.tmp",
    b"postmaster.pid",
    b"tablespace_map",
];

/// The directories that must exist, and whose entries no recovery uses.
const EMPTIED: [&[u8]; 7] = [
    b"pg_dynshmem",
    b"pg_notify",
    b"pg_replslot",
    b"pg_serial",
    b"pg_snapshots",
    b"pg_stat_tmp",
    b"pg_subtrans",
];

/// The endings of settings, and of the files for TLS without which they keep a server from starting.
const CONFIGURATION: [&[u8]; 5] = [b".conf", b".crl", b".crt", b".key", b".pem"];

/// The files that each checkpoint rewrites, and whose checksums a server verifies before it recovers.
const CHECKSUMMED: [&[u8]; 2] = [b"pg_control", b"replorigin_checkpoint"];

/// The limits of [`read_untorn`].
const UNTORN_BYTES_MAX: usize = 4 << 20;
const UNTORN_ATTEMPTS: usize = 10;

/// The directories of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Database {
    pub data: EntryPath,
    /// `pg_wal`, or the target of that link.
    pub log: EntryPath,
    pub tablespaces: Vec<EntryPath>,
}

impl Database {
    pub(crate) fn directories(&self) -> impl Iterator<Item = &EntryPath> {
        [&self.data, &self.log].into_iter().chain(&self.tablespaces)
    }

    pub fn contains(&self, path: &EntryPath) -> bool {
        self.directories().any(|directory| path.is_within(directory))
    }

    /// Returns the path of a name in the data directory.
    pub fn entry(&self, name: &'static str) -> EntryPath {
        self.data.child(name.as_bytes()).expect("the name is plain")
    }

    /// Returns true for an entry that a live point omits with all below it, as `pg_basebackup` does.
    pub fn is_transient(&self, path: &EntryPath) -> bool {
        let (Some(parent), Some(name)) = (path.parent(), path.name()) else { return false };
        if parent == self.log {
            // A server that archives needs the history of its timeline to begin another.
            return name != b"archive_status" && !name.ends_with(b".history");
        }
        if parent == self.data {
            return OMITTED.contains(&name);
        }
        let is_emptied = parent.name().is_some_and(|name| EMPTIED.contains(&name))
            && parent.parent().as_ref() == Some(&self.data);
        let is_temporary = name.starts_with(b"pgsql_tmp")
            || name.starts_with(b"pg_internal.init")
            || (matches!(name, [b't', b'0'..=b'9', ..]) && has_relations(&parent));
        is_emptied || parent.is_within(&self.log) || (is_temporary && self.contains(&parent))
    }

    /// Returns the file whose existence shows that this one has data of an unlogged relation, which
    /// a live point omits.
    pub fn init_fork(&self, path: &EntryPath) -> Option<EntryPath> {
        let name = path.name()?;
        let parent = path.parent()?;
        let n_digits = name.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let (relation, fork) = name.split_at(n_digits);
        let is_data = n_digits > 0 && !fork.starts_with(b"_init");
        if !is_data || !has_relations(&parent) || !self.contains(&parent) {
            return None;
        }
        parent.child(&[relation, b"_init"].concat())
    }

    pub(crate) fn is_configuration(&self, path: &EntryPath) -> bool {
        let (Some(parent), Some(name)) = (path.parent(), path.name()) else { return false };
        let has_ending = CONFIGURATION.iter().any(|ending| name.ends_with(ending));
        // A file such as PGroonga's `base/5/pgrn.conf` is data, and must stay with its neighbours.
        has_ending && self.contains(path) && !has_relations(&parent)
    }

    /// Returns true for a file that no recovery repairs if it changes while it is read.
    pub fn must_be_untorn(&self, path: &EntryPath) -> bool {
        let has_checksum = path.name().is_some_and(|name| CHECKSUMMED.contains(&name));
        self.is_configuration(path) || (has_checksum && self.contains(path))
    }
}

/// Returns true for a directory such as `base/5`, or `PG_16_202307071/5` in a tablespace.
pub(crate) fn has_relations(directory: &EntryPath) -> bool {
    let names = Vec::from_iter(directory.names());
    let [.., tablespace, database] = names[..] else { return false };
    (tablespace == b"base" || tablespace.starts_with(b"PG_"))
        && database.iter().all(u8::is_ascii_digit)
}

/// Reads a small file until two readings are equal. Returns `None` if it is gone.
pub fn read_untorn(files: &dyn Files, path: &EntryPath) -> Result<Option<Vec<u8>>, Fault> {
    let mut earlier = None;
    for _ in 0..UNTORN_ATTEMPTS {
        let Some(file) = files.open(path)? else { return Ok(None) };
        let mut bytes = vec![0; UNTORN_BYTES_MAX];
        let length = file.read(0, &mut bytes)?;
        bytes.truncate(length);
        if length < UNTORN_BYTES_MAX && earlier.as_ref() == Some(&bytes) {
            return Ok(earlier);
        }
        earlier = Some(bytes);
    }
    let shown = path.shown(files.parts());
    let message = format!("{shown} keeps changing, or has 4 MiB or more");
    Err(Fault::new(ErrorCode::StorageFailed, message)
        .with("hint", "move it out of the data directory of PostgreSQL"))
}

/// Some of the entries of a source.
pub struct Selection<'a> {
    files: &'a dyn Files,
    database: Option<&'a Database>,
    is_omitted: fn(&Database, &EntryPath) -> bool,
}

impl<'a> Selection<'a> {
    /// Selects all that a live point can have.
    pub fn lasting(files: &'a dyn Files, database: &'a Database) -> Selection<'a> {
        Selection { files, database: Some(database), is_omitted: Database::is_transient }
    }

    /// Selects all outside the database, if there is one.
    pub fn outside(files: &'a dyn Files, database: Option<&'a Database>) -> Selection<'a> {
        Selection { files, database, is_omitted: Database::contains }
    }
}

impl Files for Selection<'_> {
    fn parts(&self) -> &[String] {
        self.files.parts()
    }

    fn list(&self, visit: &mut dyn FnMut(Listed) -> Result<(), Fault>) -> Result<(), Fault> {
        match self.database {
            Some(_) => self.list_except(&|_| false, visit),
            None => self.files.list(visit),
        }
    }

    fn list_except(
        &self,
        is_skipped: &dyn Fn(&EntryPath) -> bool,
        visit: &mut dyn FnMut(Listed) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let Some(database) = self.database else {
            return self.files.list_except(is_skipped, visit);
        };
        let is_skipped = |path: &EntryPath| is_skipped(path) || (self.is_omitted)(database, path);
        self.files.list_except(&is_skipped, &mut |mut listed| {
            // After `pg_upgrade --link`, a point of the other files would write through such a link.
            listed.has_several_names &= !database.contains(&listed.path);
            visit(listed)
        })
    }

    fn open(&self, path: &EntryPath) -> Result<Option<Box<dyn OpenFile + '_>>, Fault> {
        self.files.open(path)
    }

    fn in_parallel(&self, work: &(dyn Fn() -> Result<(), Fault> + Sync)) -> Result<(), Fault> {
        self.files.in_parallel(work)
    }
}

impl std::fmt::Debug for Selection<'_> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Selection").field(&self.database).finish_non_exhaustive()
    }
}
