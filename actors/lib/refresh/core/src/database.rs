//! The entries of a running PostgreSQL, and those that a base backup omits (ADR 0101).

use crate::{EntryPath, Files, Listed, OpenFile};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::files::{self, InBackup};

/// The limits of [`read_untorn`].
const UNTORN_BYTES_MAX: usize = 4 << 20;
const UNTORN_ATTEMPTS: usize = 10;

/// The directories of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Database {
    pub data: EntryPath,
    /// `pg_wal`, or the target of that link.
    pub wal: EntryPath,
    pub tablespaces: Vec<EntryPath>,
}

impl Database {
    pub(crate) fn directories(&self) -> impl Iterator<Item = &EntryPath> {
        [&self.data, &self.wal].into_iter().chain(&self.tablespaces)
    }

    pub fn contains(&self, path: &EntryPath) -> bool {
        self.directories().any(|directory| path.is_within(directory))
    }

    /// Returns the path of a name in the data directory.
    pub fn entry(&self, name: &'static str) -> EntryPath {
        self.data.child(name.as_bytes()).expect("the name is plain")
    }

    /// Returns true for an entry that a base backup omits with all below it, as `pg_basebackup` does.
    pub fn is_transient(&self, path: &EntryPath) -> bool {
        let (Some(parent), Some(name)) = (path.parent(), path.name()) else { return false };
        if parent == self.wal {
            return !files::is_copied_from_wal(name);
        }
        if parent == self.data {
            return files::in_backup(name) == InBackup::Omitted;
        }
        let is_emptied = parent.parent().as_ref() == Some(&self.data)
            && parent.name().map(files::in_backup) == Some(InBackup::Emptied);
        let is_temporary = files::is_temporary(name)
            || (files::is_temporary_relation(name) && has_relations(&parent));
        is_emptied || parent.is_within(&self.wal) || (is_temporary && self.contains(&parent))
    }

    /// Returns the file whose existence shows that this one has data of an unlogged relation, which
    /// a base backup omits.
    pub fn init_fork(&self, path: &EntryPath) -> Option<EntryPath> {
        let init_fork = files::init_fork_of(path.name()?)?;
        let parent = path.parent()?;
        if !has_relations(&parent) || !self.contains(&parent) {
            return None;
        }
        parent.child(&init_fork)
    }

    pub(crate) fn is_configuration(&self, path: &EntryPath) -> bool {
        let (Some(parent), Some(name)) = (path.parent(), path.name()) else { return false };
        // A file such as PGroonga's `base/5/pgrn.conf` is data, and must stay with its neighbours.
        files::is_configuration(name) && self.contains(path) && !has_relations(&parent)
    }

    /// Returns true for a file in the server's directories whose changes no recovery repeats, and that is
    /// not just a log or a cache: a setting, the data of an extension, or a file of a user.
    pub fn is_beyond_wal(&self, path: &EntryPath) -> bool {
        let (Some(parent), Some(name)) = (path.parent(), path.name()) else { return false };
        if path.is_within(&self.wal) || !self.contains(path) {
            return false;
        }
        if has_relations(&parent) {
            return files::is_of_extension(name);
        }
        if files::is_collected_log(name) || (parent == self.data && files::is_log_or_socket(name)) {
            return false;
        }
        let is_foreign = |entry: EntryPath| {
            let (Some(parent), Some(name)) = (entry.parent(), entry.name()) else { return false };
            (parent == self.data && !files::is_of_server(name))
                || (self.tablespaces.contains(&parent) && !files::is_tablespace(name))
                || (has_relations(&parent) && files::is_of_extension(name))
        };
        self.is_configuration(path) || path.ancestors().any(is_foreign)
    }

    /// Returns true for a file that no recovery repairs if it changes while it is read.
    pub fn must_be_untorn(&self, path: &EntryPath) -> bool {
        let has_checksum = path.name().is_some_and(files::has_checksum);
        self.is_configuration(path) || (has_checksum && self.contains(path))
    }
}

/// Returns true for a directory such as `base/5`, or `PG_16_202307071/5` in a tablespace.
pub(crate) fn has_relations(directory: &EntryPath) -> bool {
    let names = Vec::from_iter(directory.names());
    let [.., tablespace, database] = names[..] else { return false };
    files::is_database(tablespace, database)
}

/// Returns the data directory that has this path as its control file.
pub fn data_directory_of(control: &EntryPath) -> Option<EntryPath> {
    if control.name()? != files::CONTROL_NAME.as_bytes() {
        return None;
    }
    let global = control.parent()?;
    if global.name()? != files::GLOBAL.as_bytes() {
        return None;
    }
    global.parent()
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
    /// Selects all that a base backup can have.
    pub fn for_base_backup(files: &'a dyn Files, database: &'a Database) -> Selection<'a> {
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
            // After `pg_upgrade --link`, a recovery point of the other files would write through such
            // a link.
            listed.has_several_names &= !database.contains(&listed.path);
            visit(listed)
        })
    }

    fn changed(&self, entries: &[&Listed]) -> Result<Vec<EntryPath>, Fault> {
        self.files.changed(entries)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_and_caches_that_a_server_rewrites_are_not_beyond_the_wal() {
        let path = |text: &str| EntryPath::new(0, text.as_bytes()).unwrap();
        let database =
            Database { data: path("data"), wal: path("data/pg_wal"), tablespaces: Vec::new() };
        for (name, is_beyond) in [
            ("autoprewarm.blocks", false),
            ("autoprewarm.blocks.tmp", false),
            ("pgroonga.log", false),
            ("logfile", false),
            (".s.PGSQL.5432.lock", false),
            ("logs/postgresql-2027-01-31_120000.csv", false),
            ("pg_stat_tmp/pgss_query_texts.stat", false),
            ("pg_stash_advice.tsv", true),
            ("queue/00000001.log", true),
            ("base/5/pgrn.log", true),
            ("postgresql-dump.sql", true),
            ("postgresql.conf", true),
        ] {
            assert_eq!(database.is_beyond_wal(&path(&format!("data/{name}"))), is_beyond, "{name}");
        }
    }
}
