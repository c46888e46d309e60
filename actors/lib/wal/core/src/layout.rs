//! Finds the data directory of a server in a listing, and the directories that its links name.

use crate::Obstacle;
use crate::files::{below, read};
use jaco_model::ServiceName;
use jaco_postgres::files::{CONTROL_NAME, PID, TABLESPACES, WAL};
use jaco_postgres::pid_file::{self, Line};
use jaco_refresh::{Database, EntryPath, Files, Kind, Listed, Stamp, data_directory_of};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Has room for the line with the path of the data directory.
const PID_FILE_BYTES_MAX: u64 = 8_192;

/// The place of a part in the replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The directory of the part that is mounted.
    pub directory: EntryPath,
    /// Its absolute path in the replica.
    pub target: String,
    /// The service whose replicas have it at that path.
    pub service: ServiceName,
}

/// The directories of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Layout {
    pub(crate) data: EntryPath,
    pub(crate) wal: EntryPath,
    tablespaces: Vec<EntryPath>,
    /// The stamp of `pg_tblspc`, which also shows a tablespace that came and went.
    pub(crate) tablespaces_stamp: Stamp,
    pub(crate) owner: Owner,
}

/// The owner and the mode of the server's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
}

type Entries<'a> = BTreeMap<&'a EntryPath, &'a Listed>;

impl Layout {
    /// Finds the one data directory with its own `postmaster.pid`. The WAL has no change of any other.
    pub fn find(files: &dyn Files, mounts: &[Mount]) -> Result<Layout, Obstacle> {
        let mut listing = Vec::new();
        files.list(&mut |listed| {
            let name = listed.path.name().unwrap_or_default();
            let is_sought = name == CONTROL_NAME.as_bytes() || name == PID.as_bytes();
            if is_sought || listed.kind != Kind::File {
                listing.push(listed);
            }
            Ok(())
        })?;
        let (data, control) = running_server(files, &listing, mounts)?;
        let mounts = &mounts_of_server(&data, mounts);
        let entries = Entries::from_iter(listing.iter().map(|listed| (&listed.path, listed)));
        let links = below(&data, TABLESPACES);
        let tablespaces_stamp = match entries.get(&links) {
            Some(listed) if listed.kind == Kind::Directory => listed.stamp,
            _ => return Err(outside(&links)),
        };
        let mut tablespaces = Vec::new();
        for listed in &listing {
            if listed.path.parent().as_ref() == Some(&links) {
                tablespaces.push(directory_at(&listed.path, &entries, mounts)?);
            }
        }
        let wal = directory_at(&below(&data, WAL), &entries, mounts)?;
        let metadata = &control.metadata;
        let owner = Owner { uid: metadata.uid, gid: metadata.gid, mode: metadata.mode & 0o660 };
        Ok(Layout { data, wal, tablespaces, tablespaces_stamp, owner })
    }

    /// Returns the directories that the WAL covers, with the exceptions of the comparison.
    pub fn directories(&self) -> impl Iterator<Item = &EntryPath> {
        [&self.data, &self.wal].into_iter().chain(&self.tablespaces)
    }

    pub fn database(&self) -> Database {
        let Layout { data, wal, tablespaces, .. } = self.clone();
        Database { data, wal, tablespaces }
    }

    /// Returns true if each part is one of these directories, so that no other files can exist.
    pub fn covers_all_parts(&self, files: &dyn Files) -> bool {
        let mut roots = (0..files.parts().len()).map(|part| EntryPath::root(part as u16));
        roots.all(|root| self.directories().any(|directory| *directory == root))
    }
}

/// Leaves out the parts that other services have at the server's own paths, such as `/data`. The rest
/// stay, because a part that the server shares has the name of only one of its services.
fn mounts_of_server(data: &EntryPath, mounts: &[Mount]) -> Vec<Mount> {
    let holder = mounts.iter().find(|mount| data.is_within(&mount.directory));
    let (Some(holder), Some(seen)) = (holder, in_replica(data, mounts)) else { return Vec::new() };
    let is_own = |mount: &Mount| mount.service == holder.service;
    let is_taken = |target: &str| {
        plain_names(&seen).starts_with(&plain_names(target))
            || mounts.iter().any(|mount| is_own(mount) && mount.target == target)
    };
    mounts.iter().filter(|mount| is_own(mount) || !is_taken(&mount.target)).cloned().collect()
}

/// Returns the data directory, and its file `global/pg_control`.
fn running_server<'a>(
    files: &dyn Files,
    listing: &'a [Listed],
    mounts: &[Mount],
) -> Result<(EntryPath, &'a Listed), Obstacle> {
    let with_data = |control: &'a Listed| Some((data_directory_of(&control.path)?, control));
    let mut servers = Vec::from_iter(listing.iter().filter_map(with_data));
    if servers.is_empty() {
        return Err(Obstacle::NoDatabase);
    }
    servers.retain(|(data, _)| {
        let pid_file = below(data, PID);
        listing.iter().any(|listed| listed.path == pid_file)
    });
    if servers.len() <= 1 {
        return servers.pop().ok_or(Obstacle::NotRunning);
    }
    // A `cp -a` of a running server has its pid file too, which names the directory of the original.
    let mut originals = Vec::new();
    for (data, control) in servers {
        let text = read(files, &below(&data, PID), 0, PID_FILE_BYTES_MAX)?;
        let text = String::from_utf8_lossy(&text);
        let named = pid_file::line(&text, Line::DataDirectory).map(plain_names);
        let seen = in_replica(&data, mounts);
        if named.is_none() || named == seen.as_deref().map(plain_names) {
            originals.push((data, control));
        }
    }
    match originals.pop() {
        Some(only) if originals.is_empty() => Ok(only),
        Some(_) | None => Err(Obstacle::SeveralServers),
    }
}

/// Returns the directory that is at this path, or to which one link at this path leads.
fn directory_at(
    path: &EntryPath,
    entries: &Entries<'_>,
    mounts: &[Mount],
) -> Result<EntryPath, Obstacle> {
    let kind = |path: &EntryPath| entries.get(path).map(|listed| &listed.kind);
    let mut seen = in_replica(path, mounts).ok_or_else(|| outside(path))?;
    if let Some(Kind::Symlink(target)) = kind(path) {
        let target = str::from_utf8(target).map_err(|_| outside(path))?;
        seen =
            if target.starts_with('/') { target.to_owned() } else { format!("{seen}/../{target}") };
    }
    // Another part may be mounted over the directory.
    match in_parts(&seen, mounts) {
        Some(directory) if kind(&directory) == Some(&Kind::Directory) => Ok(directory),
        _ => Err(outside(path)),
    }
}

fn in_replica(path: &EntryPath, mounts: &[Mount]) -> Option<String> {
    let mount = mounts.iter().find(|mount| path.is_within(&mount.directory))?;
    let mut seen = mount.target.clone();
    for name in path.names().skip(mount.directory.names().count()) {
        seen.push('/');
        seen.push_str(str::from_utf8(name).ok()?);
    }
    Some(seen)
}

/// Returns the entry that the replica has at an absolute path.
fn in_parts(seen: &str, mounts: &[Mount]) -> Option<EntryPath> {
    let wanted = plain_names(seen);
    let covering = mounts.iter().filter(|mount| wanted.starts_with(&plain_names(&mount.target)));
    let mount = covering.max_by_key(|mount| plain_names(&mount.target).len())?;
    let mut names = Vec::from_iter(mount.directory.names());
    names.extend(wanted[plain_names(&mount.target).len()..].iter().map(|name| name.as_bytes()));
    EntryPath::new(mount.directory.part() as u16, &names.join(&b'/'))
}

fn plain_names(path: &str) -> Vec<&str> {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => names.truncate(names.len().saturating_sub(1)),
            name => names.push(name),
        }
    }
    names
}

fn outside(path: &EntryPath) -> Obstacle {
    Obstacle::Outside(String::from_utf8_lossy(&path.relative()).into_owned())
}
