//! The fingerprint of a volume copy: a digest of the files that the WAL does not cover (ADR 0103).
//!
//! After a failover in sync, the new primary has every acknowledged commit. The old one may still
//! have other changes, such as an edited configuration, or somebody may start a server on it. So it
//! is only reused or removed if its fingerprint equals that of the standby at the promotion.
//!
//! | file | counts by |
//! |---|---|
//! | `*.conf` of the server | its lines, without those of JACO |
//! | `postmaster.opts`, which each ordinary start writes | its size and its time |
//! | any file that is not the server's, also in its data directory | its size and its time |
//!
//! A copy has the times of its source, and they are only compared for equality. So no clock matters.

use crate::files::{below, read};
use crate::settings::{FILE_BYTES_MAX, parse_line};
use crate::sync_setting::without_sync_setting;
use crate::timeline::DRAFT_FILE;
use blake3::Hasher;
use jaco_model::Fault;
use jaco_postgres::files::{
    ARCHIVE_STATUS, BACKUP_LABEL, FIRST_START_SETTINGS, OPTIONS, RECOVERY_SIGNAL, RUN_FLAG,
    TABLESPACES, WAL, is_of_server, is_settings, is_tablespace,
};
use jaco_refresh::{EntryPath, Files, Kind, Listed, data_directory_of};
use std::collections::BTreeMap;

type Entries = BTreeMap<EntryPath, Listed>;

/// Returns `None` unless the last server in the copy has had a WAL receiver.
pub fn fingerprint(files: &dyn Files) -> Result<Option<u64>, Fault> {
    let mut entries = Entries::new();
    files.list(&mut |listed| {
        entries.insert(listed.path.clone(), listed);
        Ok(())
    })?;
    let Some(data) = last_started(&entries) else { return Ok(None) };
    // A base backup has the label in place of the flag, and each start renames it.
    if ![RUN_FLAG, BACKUP_LABEL].iter().any(|name| entries.contains_key(&below(&data, name))) {
        return Ok(None);
    }
    let of_server = server_paths(&entries, &data);
    let mut hasher = Hasher::new();
    for (path, listed) in &entries {
        let is_inside = of_server.iter().any(|own| path.is_within(own));
        let is_configuration = path.name().is_some_and(is_settings);
        if is_inside && !is_configuration {
            continue;
        }
        let content = match &listed.kind {
            Kind::File if is_configuration && listed.size < FILE_BYTES_MAX => {
                lines_of_user(&read(files, path, 0, FILE_BYTES_MAX)?)
            }
            Kind::File => {
                let (seconds, nanos) = modified_at(listed);
                format!("{} {seconds} {nanos}", listed.size).into_bytes()
            }
            Kind::Symlink(target) => target.to_vec(),
            _ => continue,
        };
        hasher.update(&(path.part() as u64).to_le_bytes());
        for field in [path.relative(), content] {
            hasher.update(&(field.len() as u64).to_le_bytes()).update(&field);
        }
    }
    Ok(hasher.finalize().as_bytes().first_chunk().copied().map(u64::from_le_bytes))
}

/// Returns the data directory that is in use. An upgrade or a base backup may have left others.
fn last_started(entries: &Entries) -> Option<EntryPath> {
    let directories = entries.keys().filter_map(data_directory_of);
    let options = directories.filter_map(|data| entries.get(&below(&data, OPTIONS)));
    options.max_by_key(|listed| modified_at(listed))?.path.parent()
}

fn modified_at(listed: &Listed) -> (i64, u32) {
    (listed.metadata.mtime_seconds, listed.metadata.mtime_nanos)
}

/// Finds the WAL and the tablespaces by their names, because links hold only in the replica.
fn server_paths(entries: &Entries, data: &EntryPath) -> Vec<EntryPath> {
    let has_own_wal = entries.contains_key(&below(&below(data, WAL), ARCHIVE_STATUS));
    let links = below(data, TABLESPACES);
    let has_tablespaces = entries.keys().any(|path| path.parent().as_ref() == Some(&links));
    let is_own = |path: &&EntryPath| {
        let name = path.name().unwrap_or_default();
        (is_of_server(name) || name == DRAFT_FILE.as_bytes())
            && path.parent().as_ref() == Some(data)
    };
    let mut paths = Vec::from_iter(entries.keys().filter(is_own).cloned());
    for listed in entries.values().filter(|listed| listed.kind == Kind::Directory) {
        let name = listed.path.name().unwrap_or_default();
        if name == ARCHIVE_STATUS.as_bytes() && !has_own_wal {
            paths.extend(listed.path.parent());
        } else if is_tablespace(name) && has_tablespaces {
            paths.push(listed.path.clone());
        }
    }
    paths
}

fn lines_of_user(text: &[u8]) -> Vec<u8> {
    let without_wal_receiver = without_sync_setting(text);
    let lines = without_wal_receiver.as_deref().unwrap_or(text).split(|byte| *byte == b'\n');
    Vec::from_iter(lines.filter(|line| !line.is_empty() && !is_of_promotion(line))).join(&b'\n')
}

fn is_of_promotion(line: &[u8]) -> bool {
    let setting = str::from_utf8(line).ok().and_then(parse_line);
    matches!(setting, Some(("include_if_exists", RECOVERY_SIGNAL | FIRST_START_SETTINGS)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_refresh::memory::Disk;
    use jaco_refresh::{Change, Metadata};

    const SERVER: [&str; 8] = [
        "data/base/5/1259",
        "data/global/pg_control",
        "data/pg_tblspc/16384",
        "data/postgresql.auto.conf",
        "data/postmaster.opts",
        "dump.sql",
        "fast/PG_15_202209061/5/16385",
        "log/archive_status/1.done",
    ];

    fn write(disk: &mut Disk, name: &str, text: &str, mtime_seconds: i64) {
        let root = EntryPath::root(0);
        for (end, _) in name.match_indices('/') {
            disk.change(&below(&root, &name[..end]), &Change::Create(Kind::Directory)).unwrap();
        }
        let path = below(&root, name);
        disk.change(&path, &Change::Create(Kind::File)).unwrap();
        disk.write(&path, 0, text.as_bytes()).unwrap();
        let metadata =
            Metadata { mtime_seconds, mtime_nanos: 0, ..disk.contents()[&path].metadata.clone() };
        disk.change(&path, &Change::Describe(metadata)).unwrap();
    }

    fn copy_on(host: u64, flag: &str) -> Disk {
        let mut disk = Disk::new(host, &["db"]);
        SERVER.iter().for_each(|name| write(&mut disk, name, "a = 1", 100));
        write(&mut disk, &format!("data/{flag}"), "", 100);
        disk
    }

    #[test]
    fn only_changes_that_the_wal_lacks_change_the_fingerprint() {
        let of_standby = fingerprint(&copy_on(1, BACKUP_LABEL)).unwrap();
        for (name, text, is_equal) in [
            ("data/base/5/1259", "rows", true),
            ("data/postmaster.pid", "1", true),
            ("data/pg_xact/0000", "commits", true),
            ("data/backup_label", "start", true),
            ("data/autoprewarm.blocks", "pages", true),
            ("fast/PG_15_202209061/5/16385", "rows", true),
            ("log/000000010000000000000002", "log", true),
            ("data/postgresql.auto.conf", "a = 1\n\ninclude_if_exists = 'recovery.signal'\n", true),
            (
                "data/postgresql.auto.conf",
                "a = 1\nsynchronous_standby_names = 'ANY 1 (jaco)'",
                true,
            ),
            ("data/postgresql.auto.conf", "a = 2", false),
            ("data/conf.d/new.conf", "a = 2", false),
            ("data/postmaster.opts", "a = 1", false),
            ("dump.sql", "a = 2", false),
            ("data/pg_dump.sql", "rows", false),
            ("data/dumps/base", "rows", false),
            ("backup/global/pg_control", "new", false),
        ] {
            // The clock of the old primary may have been set back.
            for time in [50, 150] {
                let mut old = copy_on(2, RUN_FLAG);
                write(&mut old, name, text, time);
                assert_eq!(fingerprint(&old).unwrap() == of_standby, is_equal, "{name}: {text}");
            }
        }
    }

    #[test]
    fn a_copy_without_a_server_or_with_a_later_one_has_no_fingerprint() {
        assert_eq!(fingerprint(&copy_on(1, "backup_label.old")), Ok(None));
        assert_eq!(fingerprint(&Disk::new(1, &["db"])), Ok(None));
    }
}
