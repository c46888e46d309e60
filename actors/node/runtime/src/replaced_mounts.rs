//! Finds the binds of a container whose host path now leads to another file or directory.
//!
//! A bind holds on to the inode that the path had when the container started. After `sed -i` or `mv`
//! on the host, the container goes on writing to that inode, which no copy of the path contains. The
//! container's mount table shows this, because it has the present name of each mounted inode.

use crate::engine::Engine;
use crate::processes;
use jaco_model::data::DataSource;
use jaco_model::entity::WritableMount;
use jaco_runtime_core::EngineFault;
use std::path::Path;
use std::{fs, io};

/// The kernel appends this to the root of a mount whose inode has no name any more.
const DELETED: &str = "//deleted";

/// One line of `proc_pid_mountinfo(5)`.
struct MountLine {
    /// The mounted file or directory, as a path within its file system.
    root: String,
    point: String,
}

impl Engine {
    /// Returns those of `mounts` that the container with this id has under an outdated inode. A
    /// container without a process has none.
    pub async fn replaced_mounts<'a>(
        &self,
        container: &str,
        mounts: &'a [WritableMount],
    ) -> Result<Vec<&'a WritableMount>, EngineFault> {
        let is_bind = |mount: &&WritableMount| DataSource::parse(&mount.source).is_directory();
        let binds = Vec::from_iter(mounts.iter().filter(is_bind));
        if binds.is_empty() {
            return Ok(Vec::new());
        }
        let (of_container, of_host) = read_tables(container.to_owned()).await?;
        let mut replaced = Vec::new();
        for bind in binds {
            let Some(root) = root_at(&of_container, &bind.target) else { continue };
            if !is_outdated(root, &bind.source, &of_host) {
                continue;
            }
            // A link has another name than the file to which it leads.
            let real = self.likely_paths([bind.source.clone()].into()).await?.remove(&bind.source);
            if real.is_some_and(|real| is_outdated(root, &real, &of_host)) {
                replaced.push(bind);
            }
        }
        Ok(replaced)
    }
}

/// Returns the mounts of the container, and those of the host.
async fn read_tables(container: String) -> Result<(Vec<MountLine>, Vec<MountLine>), EngineFault> {
    let failed = |reason| EngineFault { op: "read the mounts of a container", reason, retry: true };
    let read = move || -> io::Result<_> {
        // A process may end between the listing and the read.
        let of_container = processes::of(&container)
            .find_map(|pid| read_table(&pid.as_raw_nonzero().to_string()).ok())
            .unwrap_or_default();
        // The sandbox of the daemon may hide a mount, which the first process has.
        let mut of_host = read_table("self")?;
        of_host.extend(read_table("1")?);
        Ok((of_container, of_host))
    };
    let tables = tokio::task::spawn_blocking(read).await;
    tables.map_err(|error| failed(error.to_string()))?.map_err(|error| failed(error.to_string()))
}

fn read_table(process: &str) -> io::Result<Vec<MountLine>> {
    Ok(parse(&String::from_utf8_lossy(&fs::read(format!("/proc/{process}/mountinfo"))?)))
}

fn parse(table: &str) -> Vec<MountLine> {
    let unescape = |field: &str| field.replace(r"\040", " ").replace(r"\134", r"\");
    let parse_line = |line: &str| {
        let mut fields = line.split(' ').skip(3);
        Some(MountLine { root: unescape(fields.next()?), point: unescape(fields.next()?) })
    };
    table.lines().filter_map(parse_line).collect()
}

/// A later mount covers an earlier one at the same point.
fn root_at<'a>(table: &'a [MountLine], point: &str) -> Option<&'a str> {
    let line = table.iter().rfind(|line| Path::new(&line.point) == Path::new(point))?;
    Some(&line.root)
}

/// Returns true if the inode at `root` has been deleted, or has another name than `source`.
fn is_outdated(root: &str, source: &str, of_host: &[MountLine]) -> bool {
    if root.ends_with(DELETED) {
        return true;
    }
    // The name of a mount point says nothing about what is mounted there.
    root_at(of_host, source).is_none()
        && Path::new(root).file_name() != Path::new(source).file_name()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_or_renamed_inode_is_outdated() {
        let of_host = parse("30 1 8:2 /@data /srv/disk rw - btrfs /dev/sdb rw");
        for (root, source, expected) in [
            (r"/srv/my\040app.db", "/srv/my app.db", false),
            ("/srv/app.db//deleted", "/srv/app.db", true),
            ("/srv/app.db.old", "/srv/app.db", true),
            ("/@data", "/srv/disk", false),
            ("/@data/uploads", "/srv/disk/uploads/", false),
        ] {
            let of_container = parse(&format!("40 39 8:1 {root} /data rw - ext4 /dev/sda rw"));
            let root = root_at(&of_container, "/data").unwrap();
            assert_eq!(is_outdated(root, source, &of_host), expected, "{root}");
        }
    }
}
