//! Directories with every kind of file, their comparison, and disks for one test.

use crate::daemon::{TestDaemon, repository};
use jaco_model::entity::{Contents, Part, PartKind};
use jaco_model::spec::Capture;
use jaco_model::{Fault, ServiceName, WallMs};
use jaco_wire::agent::{BackUpTask, Outcome, Place, Task};
use rustix::fs::{AtFlags, CWD, FileType, Mode, Timespec, Timestamps, XattrFlags};
use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, lchown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// The size of the file `sparse`, which has a few bytes of data.
pub(crate) const SPARSE_BYTES: u64 = (5 << 20) + 77;

/// `CAP_NET_RAW` as a capability of a file, which a change of owner clears.
const CAPABILITY: [u8; 20] = [1, 0, 0, 2, 0, 0x20, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0];

pub(crate) fn part(key: &str) -> Part {
    let service = ServiceName::new("db");
    Part { kind: PartKind::Volume(key.to_owned()), service, target: format!("/{key}"), replica: 0 }
}

/// Returns the backup of the daemon's directories of these names, as volumes.
pub(crate) fn backup_task(daemon: &TestDaemon, keys: &[&str]) -> BackUpTask {
    let place = |key: &&str| Place {
        subpath: PathBuf::new(),
        part: part(key),
        directory: daemon.path(key),
        work: daemon.path(&format!("{key}.work")),
    };
    BackUpTask {
        repository: repository(false),
        group: "shop/db".to_owned(),
        places: keys.iter().map(place).collect(),
        capture: Capture::default(),
        exclude: Vec::new(),
        member_excludes: [].into(),
        contents: Contents {
            parts: keys.iter().map(|key| part(key)).collect(),
            ..Contents::default()
        },
        now: WallMs(1_800_000_000_000),
        timezone: "UTC".to_owned(),
        keep: None,
        is_requested: false,
        accepted: None,
        search_limit: jaco_model::Millis::secs(600),
        is_check_due: false,
        has_frequent: false,
        local_limits: None,
    }
}

/// Performs a [`backup_task`], and returns the backup's id.
pub(crate) fn back_up(daemon: &TestDaemon, keys: &[&str]) -> String {
    id_of(daemon.run(Task::BackUp(backup_task(daemon, keys))))
}

pub(crate) fn id_of(result: Result<Outcome, Fault>) -> String {
    match result {
        Ok(Outcome::BackedUp(backup, _)) => backup.id,
        other => panic!("{other:?}"),
    }
}

/// Returns bytes that cannot be compressed.
pub(crate) fn noise(seed: usize, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

/// Creates a directory with all that a backup keeps.
pub(crate) fn create_varied(root: &Path) -> io::Result<()> {
    let long = "long/".repeat(30);
    let odd = OsStr::from_bytes(b"caf\xe9 \\ \"\n");
    for directory in ["shared/empty", "closed", &long] {
        fs::create_dir_all(root.join(directory))?;
    }
    fs::write(root.join("large"), noise(0, (2 << 20) + 1))?;
    for (seed, name) in ["program", "closed/secret", &format!("{long}file")].iter().enumerate() {
        fs::write(root.join(name), noise(seed, 1_000))?;
    }
    fs::write(root.join(odd), "")?;
    let sparse = File::create(root.join("sparse"))?;
    sparse.set_len(SPARSE_BYTES)?;
    sparse.write_all_at(b"between two holes", 2_500_001)?;
    fs::hard_link(root.join("closed/secret"), root.join("shared/same"))?;
    fs::hard_link(root.join(format!("{long}file")), root.join("short"))?;
    symlink(odd, root.join("relative"))?;
    symlink(format!("/absent/{long}"), root.join("dangling"))?;
    let special =
        |name, kind, device| rustix::fs::mknodat(CWD, root.join(name), kind, Mode::RUSR, device);
    special("fifo", FileType::Fifo, 0)?;
    special("null", FileType::CharacterDevice, rustix::fs::makedev(1, 3))?;
    for (name, owner, mode) in [
        ("", 999, 0o750),
        ("program", 3_000_000, 0o6755),
        ("shared", 7, 0o3777),
        ("closed/secret", 8, 0),
        ("closed", 9, 0o500),
        ("fifo", 10, 0o666),
    ] {
        lchown(root.join(name), Some(owner), Some(owner + 1))?;
        fs::set_permissions(root.join(name), Permissions::from_mode(mode))?;
    }
    lchown(root.join("dangling"), Some(11), Some(12))?;
    for (name, attribute, value) in [
        ("", "user.root", &b"\0\xff\n"[..]),
        ("large", "user.a=b", b""),
        ("program", "security.capability", &CAPABILITY),
        ("dangling", "trusted.link", b"1"),
    ] {
        rustix::fs::lsetxattr(root.join(name), attribute, value, XattrFlags::empty())?;
    }
    let time = Timespec { tv_sec: -1_000, tv_nsec: 250 };
    let times = Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::utimensat(CWD, root.join("large"), &times, AtFlags::empty())?)
}

/// Describes a directory and all below it.
pub(crate) fn describe(root: &Path) -> io::Result<BTreeMap<PathBuf, String>> {
    let mut all = BTreeMap::new();
    let mut pending = vec![PathBuf::new()];
    while let Some(name) = pending.pop() {
        let path = root.join(&name);
        let meta = path.symlink_metadata()?;
        let content = if meta.is_dir() {
            pending
                .extend(fs::read_dir(&path)?.flatten().map(|entry| name.join(entry.file_name())));
            String::new()
        } else if meta.is_file() {
            blake3::hash(&fs::read(&path)?).to_string()
        } else {
            format!("{:?} {}", path.read_link().ok(), meta.rdev())
        };
        let numbers = (meta.uid(), meta.gid(), meta.nlink(), meta.mtime(), meta.mtime_nsec());
        all.insert(
            name,
            format!("{:o} {numbers:?} {content} {:?}", meta.mode(), attributes(&path)?),
        );
    }
    Ok(all)
}

fn attributes(path: &Path) -> io::Result<BTreeMap<String, Vec<u8>>> {
    let mut names = [0; 1024];
    let mut value = [0; 1024];
    let length = rustix::fs::llistxattr(path, &mut names)?;
    let names = String::from_utf8_lossy(&names[..length]).into_owned();
    let read = |name: &str| {
        let length = rustix::fs::lgetxattr(path, name, &mut value)?;
        Ok((name.to_owned(), value[..length].to_vec()))
    };
    names.split_terminator('\0').map(read).collect()
}

/// A mount that only this thread and its later threads see, so that it ends with the test.
pub(crate) struct Mount(PathBuf);

impl Mount {
    pub(crate) fn at(directory: &Path, args: &[&str]) -> Mount {
        fs::create_dir_all(directory).expect("a writable directory");
        nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).expect("the tests run as root");
        run(Command::new("mount").args(["--make-rprivate", "/"]));
        run(Command::new("mount").args(args).arg(directory));
        Mount(directory.to_owned())
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

pub(crate) fn run(command: &mut Command) {
    assert!(command.status().expect("the program is installed").success(), "{command:?}");
}
