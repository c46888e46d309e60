//! Hosts in a user namespace, as in an unprivileged LXC: their root has no rights on the machine.

use std::fs;
use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::child_guard::ChildGuard;
use crate::hosts::host::enter;
use crate::layout::HostLayout;
use crate::process;
use crate::run::run;
use crate::until_true;

/// The machine's id of the host's root, and the number of ids that follow it, as in Proxmox.
const ROOT_ID: u32 = 100_000;
const IDS: u32 = 65_536;

const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the id that a user of the host has on the machine.
pub(crate) fn machine_id(host: &HostLayout, id: u32) -> u32 {
    if host.user_namespace().is_file() { ROOT_ID + id } else { id }
}

/// Replaces the namespaces of a new host with ones that belong to a user namespace.
pub(crate) fn confine(host: &HostLayout) -> Result<()> {
    delegate_control_groups(host)?;
    let owner = format!("{ROOT_ID}:{ROOT_ID}");
    run(Command::new("chown").args(["--recursive", &owner]).arg(&host.data_dir))?;
    chown(&host.run_dir, Some(ROOT_ID), Some(ROOT_ID))?;
    // The engine keeps sockets there whatever its settings are.
    for directory in ["/run/docker", "/run/containerd"] {
        let options = format!("X-mount.mkdir,uid={ROOT_ID},gid={ROOT_ID}");
        run(enter(host, "mount").args(["-t", "tmpfs", "-o", &options, "tmpfs", directory]))?;
    }

    let mut unshare = enter(host, "unshare");
    unshare.args(["--user", "--net", "--uts", "--mount", "sleep", "infinity"]);
    let holder = ChildGuard(unshare.spawn()?);
    let holder_dir = PathBuf::from(format!("/proc/{}", holder.id()));
    until_true("the namespaces", TIMEOUT, || {
        Ok(fs::read_to_string(holder_dir.join("comm"))? == "sleep\n")
    })?;
    for map in ["uid_map", "gid_map"] {
        fs::write(holder_dir.join(map), format!("0 {ROOT_ID} {IDS}"))?;
    }
    fs::write(host.user_namespace(), "")?;
    for (kind, file) in [
        ("user", host.user_namespace()),
        ("net", host.net_namespace()),
        ("uts", host.uts_namespace()),
        ("mnt", host.mount_namespace()),
    ] {
        run(Command::new("mount").arg("--bind").args([holder_dir.join("ns").join(kind), file]))?;
    }
    Ok(())
}

/// Gives the host's root the lab's group in each hierarchy, as LXC does.
fn delegate_control_groups(host: &HostLayout) -> Result<()> {
    let root = Path::new("/sys/fs/cgroup");
    // Under cgroup v2, the engine would have to be started inside the delegated group.
    ensure!(root.join("freezer").is_dir(), "a host in a user namespace needs cgroup v1");
    for hierarchy in process::directories_in(root) {
        let group = hierarchy.join(&host.cgroup);
        fs::create_dir_all(&group)?;
        // A new cpuset has neither processors nor memory.
        for name in ["cpuset.cpus", "cpuset.mems"] {
            if let Ok(all) = fs::read(hierarchy.join(name)) {
                fs::write(group.join(name), all)?;
            }
        }
        run(Command::new("chown")
            .args(["--recursive", &format!("{ROOT_ID}:{ROOT_ID}")])
            .arg(group))?;
    }
    Ok(())
}
