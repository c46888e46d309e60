//! Gives each host a mount namespace with its own `/home`, `/root`, `/srv` and `/dev/shm`.
//!
//! The first three are stored in the host's data directory. All other paths are the machine's, so a
//! temporary directory is the same on every host. Mounts made inside, such as the engine's, are not
//! visible outside. A host that runs sshd also has its own system directories.

use std::env;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::binaries::artifacts::WORKSPACE;
use crate::hosts::host::{Host, enter};
use crate::hosts::system_disk;
use crate::layout::{DATA_ROOT, HostLayout, LAB_DIRECTORIES};
use crate::run::{output, run};

/// The directories that each host has for itself.
const PRIVATE: [&str; 3] = ["home", "root", "srv"];

/// The further directories of a host that runs sshd, in which users and programs are installed.
const SYSTEM: [&str; 4] = ["etc", "run", "usr/local", "var/log"];

/// The further directories of a bare host.
const STATE: [&str; 2] = ["var/tmp", "var/lib"];

/// Unmounts everything below the given directories. Errors are ignored because nested mounts
/// disappear with their parent.
const UNMOUNT_BELOW: &str = r#"
points=
while read -r _ point _; do
    for parent; do
        case $point in "$parent" | "$parent"/*) points="$point $points" ;; esac
    done
done </proc/self/mounts
test -z "$points" || umount --lazy $points 2>/dev/null || true
"#;

/// Mounts `$2` over the directory `$3`, by way of the empty directory `$1`. The remaining arguments
/// are directories below `$3` that stay visible.
const COVER: &str = r#"
stage=$1 source=$2 target=$3; shift 3
mkdir -p "$stage" "$target"
mount --bind "$source" "$stage"
for kept; do
    mkdir -p "$stage${kept#"$target"}"
    mount --rbind "$kept" "$stage${kept#"$target"}"
done
mount --no-mtab --move "$stage" "$target"
rmdir "$stage"
"#;

/// udev lets everybody open the TUN device, but not every machine has udev.
const DEVICES: &str = "
mount -t tmpfs -o mode=1777 shm /dev/shm
mkdir -p /dev/net
mount -t tmpfs -o mode=755 net /dev/net
mknod -m 666 /dev/net/tun c 10 200
";

/// Covers the machine's boot id. A container mounts its own `/proc`, and still reads the machine's.
const NEW_BOOT_ID: &str = "
ids=/proc/sys/kernel/random
cat $ids/uuid >/dev/net/boot_id
chmod 444 /dev/net/boot_id
test /dev/net/boot_id -ef $ids/boot_id || mount --no-mtab --bind /dev/net/boot_id $ids/boot_id
";

impl Host {
    /// Returns the path under which the caller reaches the host's absolute path `inside`.
    #[must_use]
    pub fn path(&self, inside: impl AsRef<Path>) -> PathBuf {
        let inside = inside.as_ref();
        let relative = inside.strip_prefix("/").unwrap_or(inside);
        let root = self.layout.private_root();
        let is_private =
            own_directories().any(|name| relative.starts_with(name) && root.join(name).is_dir());
        let is_lab = LAB_DIRECTORIES.iter().any(|directory| inside.starts_with(directory));
        if is_private && !is_lab { root.join(relative) } else { inside.to_owned() }
    }
}

/// Returns the directories that a host may have for itself, in the order in which it gets them.
fn own_directories() -> impl Iterator<Item = &'static str> {
    PRIVATE.into_iter().chain(SYSTEM).chain(STATE)
}

/// Makes the host's mount namespace. Its other namespaces must exist.
pub(crate) fn create(host: &HostLayout) -> Result<()> {
    let directory = host.mount_directory();
    fs::create_dir_all(&directory)?;
    // A mount namespace can be bound only to a file on a mount that does not propagate.
    run(Command::new("mount").args(["--bind", "--make-private"]).args([&directory, &directory]))?;
    fs::write(host.mount_namespace(), "")?;
    // The namespace's copies of lab mounts would outlive their labs.
    run(Command::new("unshare")
        .arg(format!("--mount={}", host.mount_namespace().display()))
        .args(["--propagation", "slave", "sh", "-ec", &format!("{UNMOUNT_BELOW}{DEVICES}"), "sh"])
        .args(LAB_DIRECTORIES))?;
    system_disk::mount_inside(host)?;
    PRIVATE.iter().try_for_each(|name| cover(host, name))
}

/// Gives the host a copy of `/etc`, and the other [`SYSTEM`] directories empty.
pub(crate) fn separate_system(host: &HostLayout) -> Result<()> {
    let etc = host.private_root().join("etc");
    run(Command::new("cp").args(["--archive", "/etc"]).arg(&etc))?;
    // The file may be a link into `/run`.
    if let Ok(name_servers) = fs::read("/etc/resolv.conf") {
        fs::remove_file(etc.join("resolv.conf"))?;
        fs::write(etc.join("resolv.conf"), name_servers)?;
    }
    SYSTEM.iter().try_for_each(|name| cover(host, name))
}

/// Gives the host an empty `/var/lib` and `/var/tmp`.
pub(crate) fn separate_state(host: &HostLayout) -> Result<()> {
    STATE.iter().try_for_each(|name| cover(host, name))
}

/// Mounts the host's own directory `name` over the machine's.
pub(crate) fn cover(host: &HostLayout, name: &str) -> Result<()> {
    let mode = match name {
        "root" => 0o700,
        "var/tmp" => 0o1777,
        _ => 0o755,
    };
    let (source, target) = (host.private_root().join(name), Path::new("/").join(name));
    fs::create_dir_all(host.private_root())?;
    DirBuilder::new().recursive(true).mode(mode).create(&source)?;
    let shared = shared_directories(host)?;
    let kept = shared.iter().filter(|path| path.starts_with(&target));
    // A stage inside a kept directory would be mounted into itself.
    let mut cover = enter(host, "sh");
    cover.args(["-ec", COVER, "sh", "/dev/net/stage"]).args([&source, &target]);
    run(cover.args(kept)).with_context(|| format!("{}: its own /{name}", host.name))
}

/// Undoes each [`cover`], and returns the names of the directories.
pub(crate) fn uncover(host: &HostLayout) -> Result<Vec<&'static str>> {
    // A disk that is cut cannot be read, so the mount table tells which directories the host has.
    let table = output(enter(host, "cat").arg("/proc/self/mountinfo"))?;
    let is_covered = |name: &&str| table.contains(&format!(" /private/{name} /{name} "));
    let names = Vec::from_iter(own_directories().filter(is_covered));
    let targets = names.iter().rev().map(|name| format!("/{name}"));
    run(enter(host, "umount").args(["--no-mtab", "--lazy", "--no-canonicalize"]).args(targets))?;
    Ok(names)
}

pub(crate) fn unmount_below(host: &HostLayout, directories: &[PathBuf]) -> Result<()> {
    run(enter(host, "sh").args(["-ec", UNMOUNT_BELOW, "sh"]).args(directories))
}

/// Returns the directories that every host must see, wherever they are: the sources, the built
/// programs, temporary files and the lab's files.
fn shared_directories(host: &HostLayout) -> Result<Vec<PathBuf>> {
    let program = env::current_exe()?;
    let target = program.ancestors().find(|path| path.join("CACHEDIR.TAG").is_file());
    let mut all = vec![WORKSPACE.into(), env::current_dir()?, env::temp_dir()];
    let lab = [host.data_dir.parent(), host.run_dir.parent(), Some(Path::new(DATA_ROOT))];
    all.extend(lab.into_iter().chain([target]).flatten().map(Path::to_owned));
    let mut all: Vec<_> = all.iter().filter_map(|path| path.canonicalize().ok()).collect();
    all.sort();
    all.dedup_by(|inner, outer| inner.starts_with(outer));
    Ok(all)
}

/// Removes what a loss of power would: the mounts below `directories`, the files in memory, and the
/// boot id.
pub(crate) fn reset(host: &HostLayout, directories: &[PathBuf]) -> Result<()> {
    let script = format!("{UNMOUNT_BELOW}{NEW_BOOT_ID}find /dev/shm -mindepth 1 -delete");
    run(enter(host, "sh").args(["-ec", &script, "sh"]).args(directories))?;
    empty_own_run(host)
}

/// Works from outside the host, where the shared directories are only empty mount points.
fn empty_own_run(host: &HostLayout) -> Result<()> {
    let own_run = host.private_root().join("run");
    if !own_run.try_exists()? {
        return Ok(());
    }
    let shared = shared_directories(host)?;
    for entry in fs::read_dir(own_run)? {
        let entry = entry?;
        let inside = Path::new("/run").join(entry.file_name());
        if shared.iter().any(|directory| directory.starts_with(&inside)) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
