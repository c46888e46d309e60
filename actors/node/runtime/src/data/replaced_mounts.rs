//! Finds the binds of a container whose host path now leads to another file or directory.
//!
//! A bind holds on to the inode that the path had when the container started. After `sed -i` or `mv`
//! on the host, the container goes on writing to that inode, which no copy of the path contains. The
//! container's mount table shows this, because it has the present name of each mounted inode.
//!
//! The same happens if a disk is mounted over the path, or unmounted from it. The container's table
//! then has another device than the host's.

use crate::data::host_paths::{look_up, real_path};
use crate::data::mount_table::MountTable;
use crate::processes;
use jaco_kit::task;
use jaco_model::data::DataSource;
use jaco_model::entity::WritableMount;
use jaco_runtime_core::EngineFault;
use std::io;
use std::path::Path;

/// The kernel appends this to the root of a mount whose inode has no name any more.
const DELETED: &str = "//deleted";

/// The inode that a container has at the target of a bind, according to its mount table.
struct Mounted<'a> {
    /// The present path of the inode within its file system.
    root: &'a str,
    device: Option<&'a str>,
}

/// Returns those of `mounts` that the container with this id has under an outdated inode. A
/// container without a process has none.
pub async fn replaced_mounts<'a>(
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
        let Some(root) = of_container.root_at(&bind.target) else { continue };
        let mounted = Mounted { root, device: of_container.device_of(&bind.target) };
        if leads_elsewhere(&bind.source, &mounted, &of_host).await {
            replaced.push(bind);
        }
    }
    Ok(replaced)
}

/// Returns the mounts of the container, and the tables that show those of the host.
async fn read_tables(container: String) -> Result<(MountTable, Vec<MountTable>), EngineFault> {
    let read = move || -> io::Result<_> {
        // A process may end between the listing and the read.
        let of_container = processes::of(&container)
            .find_map(|pid| {
                MountTable::read(format!("/proc/{}/mountinfo", pid.as_raw_nonzero())).ok()
            })
            .unwrap_or_default();
        Ok((of_container, tables_of_host(Path::new("/proc"))?))
    };
    task::blocking(read).await.map_err(|error| EngineFault {
        op: "read the mounts of a container",
        reason: error.to_string(),
        retry: true,
    })
}

fn tables_of_host(proc: &Path) -> io::Result<Vec<MountTable>> {
    let mut tables = vec![MountTable::read(proc.join("self/mountinfo"))?];
    // The sandbox of the daemon may hide a mount, which the first process has. With `hidepid`, that
    // process is hidden in turn, and so are most of those in containers.
    tables.extend(MountTable::read(proc.join("1/mountinfo")).ok());
    Ok(tables)
}

/// Returns true if `source` is known to lead to another inode than the mounted one.
async fn leads_elsewhere(source: &str, mounted: &Mounted<'_>, of_host: &[MountTable]) -> bool {
    let has_other_name = |path: &str| is_outdated(mounted.root, path, of_host);
    let has_other_device =
        |path: &str| mounted.device.is_some_and(|device| is_on_other_device(path, device, of_host));
    // The usual bind needs no lookup, which a dead network mount would hold up.
    if !has_other_name(source) && !has_other_device(source) {
        return false;
    }
    // A link has another name than the file to which it leads, and may be on another device.
    let real = real_path(source).await.unwrap_or_else(|_| Some(source.to_owned()));
    let Some(real) = real else { return false };
    if has_other_name(&real) {
        return true;
    }
    // The part of a path that the daemon cannot see may contain a link to the mounted device.
    has_other_device(&real) && matches!(look_up(&real, Path::try_exists).await, Some(Ok(true)))
}

fn is_on_other_device(path: &str, device: &str, of_host: &[MountTable]) -> bool {
    of_host.iter().all(|table| table.device_of(path).is_some_and(|found| found != device))
}

/// Returns true if the inode at `root` has been deleted, or has another name than `source`.
fn is_outdated(root: &str, source: &str, of_host: &[MountTable]) -> bool {
    if root.ends_with(DELETED) {
        return true;
    }
    // The name of a mount point says nothing about what is mounted there.
    of_host.iter().all(|table| table.root_at(source).is_none())
        && Path::new(root).file_name() != Path::new(source).file_name()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_or_renamed_inode_is_outdated() {
        let of_host = [MountTable::parse("30 1 8:2 /@data /srv/disk rw - btrfs /dev/sdb rw")];
        for (root, source, expected) in [
            (r"/srv/my\040app.db", "/srv/my app.db", false),
            ("/srv/app.db//deleted", "/srv/app.db", true),
            ("/srv/app.db.old", "/srv/app.db", true),
            ("/@data", "/srv/disk", false),
            ("/@data/uploads", "/srv/disk/uploads/", false),
        ] {
            let of_container =
                MountTable::parse(&format!("40 39 8:1 {root} /data rw - ext4 /dev/sda rw"));
            let root = of_container.root_at("/data").unwrap();
            assert_eq!(is_outdated(root, source, &of_host), expected, "{root}");
        }
    }

    #[tokio::test]
    async fn a_path_leaves_its_device_only_if_it_visibly_leads_to_another() {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().canonicalize().unwrap();
        for name in ["plain", "covered", "idle"] {
            std::fs::create_dir(root.join(name)).unwrap();
        }
        std::os::unix::fs::symlink("covered", root.join("link")).unwrap();
        let root = root.display();
        let of_host = [MountTable::parse(&format!(
            "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 / {root}/covered rw - ext4 b rw\n\
             3 1 0:9 / {root}/idle rw - autofs systemd-1 rw\n"
        ))];
        for (name, device, expected) in [
            ("plain", "8:1", false),
            ("plain", "8:2", true),
            ("covered", "8:1", true),
            ("covered", "8:2", false),
            ("link", "8:2", false),
            ("link", "8:1", true),
            ("idle", "8:2", false),
            ("unseen", "8:2", false),
        ] {
            let inode = if name == "link" { "covered" } else { name };
            let mounted = Mounted { root: inode, device: Some(device) };
            let has_left = leads_elsewhere(&format!("{root}/{name}"), &mounted, &of_host).await;
            assert_eq!(has_left, expected, "{name} on {device}");
        }
    }

    #[test]
    fn a_hidden_first_process_is_no_error() {
        let proc = tempfile::tempdir().unwrap();
        tables_of_host(proc.path()).unwrap_err();

        std::fs::create_dir(proc.path().join("self")).unwrap();
        std::fs::write(proc.path().join("self/mountinfo"), "1 0 8:1 / / rw\n").unwrap();
        assert_eq!(tables_of_host(proc.path()).unwrap()[0].root_at("/"), Some("/"));
    }
}
