//! An entry of a listing, and its node in a restic tree.

use jaco_refresh::Entry;
use rustic_core::jiff::Timestamp;
use rustic_core::repofile::{Metadata, Node, NodeType};
use rustix::fs::{AtFlags, FileType, StatxFlags, StatxTimestamp, makedev};
use std::ffi::OsStr;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};

/// The bits for setuid, setgid and sticky in a mode of Go, which restic stores, and in one of Unix.
pub(crate) const SPECIAL_BITS: [(u32, u32); 3] =
    [(1 << 23, 0o4000), (1 << 22, 0o2000), (1 << 20, 0o1000)];

/// A file of any type. It is half the size of a node, because all of a point are in memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct CapturedFile {
    /// As in the backup, such as `volumes/data/base`.
    pub(crate) path: PathBuf,
    pub(crate) stat: Stat,
    pub(crate) link: PathBuf,
    pub(crate) xattrs: Vec<(String, Vec<u8>)>,
}

/// The status of a file. Times are in nanoseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stat {
    pub(crate) device: u64,
    pub(crate) inode: u64,
    pub(crate) links: u32,
    pub(crate) mode: u32,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// The device that a special file stands for.
    pub(crate) special: u64,
    pub(crate) size: u64,
    /// Bytes on the disk.
    pub(crate) allocated: u64,
    pub(crate) mtime: i128,
    pub(crate) ctime: i128,
}

impl Stat {
    pub(crate) fn of(file: impl AsFd) -> rustix::io::Result<Stat> {
        Stat::at(file, OsStr::new(""))
    }

    /// Returns the status of a link, not of its target.
    pub(crate) fn at(directory: impl AsFd, name: &OsStr) -> rustix::io::Result<Stat> {
        let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::EMPTY_PATH;
        let stat = rustix::fs::statx(directory, name, flags, StatxFlags::BASIC_STATS)?;
        let nanos = |time: StatxTimestamp| {
            i128::from(time.tv_sec) * 1_000_000_000 + i128::from(time.tv_nsec)
        };
        Ok(Stat {
            device: makedev(stat.stx_dev_major, stat.stx_dev_minor),
            inode: stat.stx_ino,
            links: stat.stx_nlink,
            mode: stat.stx_mode.into(),
            uid: stat.stx_uid,
            gid: stat.stx_gid,
            special: makedev(stat.stx_rdev_major, stat.stx_rdev_minor),
            size: stat.stx_size,
            allocated: stat.stx_blocks * 512,
            mtime: nanos(stat.stx_mtime),
            ctime: nanos(stat.stx_ctime),
        })
    }

    pub(crate) fn kind(&self) -> FileType {
        FileType::from_raw_mode(self.mode)
    }

    pub(crate) fn is_file(&self) -> bool {
        self.kind() == FileType::RegularFile
    }

    /// Returns the size without the holes.
    pub(crate) fn data_bytes(&self) -> u64 {
        self.allocated.min(self.size)
    }

    /// Returns the same value for all hard links of a file.
    pub(crate) fn identity(&self) -> (u64, u64) {
        (self.device, self.inode)
    }

    pub(super) fn has_stamp_of(&self, other: &Stat) -> bool {
        let stamp = |stat: &Stat| (stat.identity(), stat.size, stat.mtime, stat.ctime);
        stamp(self) == stamp(other)
    }
}

impl CapturedFile {
    /// Returns a directory of the backup that no volume has.
    pub(crate) fn directory(path: PathBuf) -> CapturedFile {
        let mode = FileType::Directory.as_raw_mode() | 0o755;
        CapturedFile { path, stat: Stat { mode, ..Stat::default() }, ..CapturedFile::default() }
    }

    /// Returns the node. An untrusted stamp gets the ctime 0, so that no later stamp equals it.
    pub(crate) fn node(&self, is_trusted: bool) -> Node {
        let stat = &self.stat;
        // The bits are those of Go's `fs.FileMode`.
        let (node_type, type_bits) = match stat.kind() {
            FileType::Directory => (NodeType::Dir, 1 << 31),
            FileType::Symlink => (NodeType::from_link(&self.link), 1 << 27),
            FileType::BlockDevice => (NodeType::Dev { device: stat.special }, 1 << 26),
            FileType::CharacterDevice => {
                (NodeType::Chardev { device: stat.special }, (1 << 26) | (1 << 21))
            }
            FileType::Fifo => (NodeType::Fifo, 1 << 25),
            _ => (NodeType::File, 0),
        };
        let special = SPECIAL_BITS.iter().filter(|(_, unix)| stat.mode & unix != 0);
        let special_bits: u32 = special.map(|(go, _)| go).sum();
        let links = if node_type == NodeType::Dir { 0 } else { stat.links };
        let mut meta = Metadata {
            mode: Some(type_bits | special_bits | (stat.mode & 0o777)),
            mtime: Some(timestamp(stat.mtime)),
            // The real one would make each backup store new trees.
            atime: Some(timestamp(stat.mtime)),
            ctime: Some(timestamp(if is_trusted { stat.ctime } else { 0 })),
            uid: Some(stat.uid),
            gid: Some(stat.gid),
            inode: stat.inode,
            device_id: if links > 1 { stat.device } else { 0 },
            size: if stat.is_file() { stat.size } else { 0 },
            links: links.into(),
            ..Metadata::default()
        };
        for (index, (name, value)) in self.xattrs.iter().enumerate() {
            // rustic does not export the type of an attribute.
            let named = serde_json::from_value(serde_json::json!({"name": name, "value": null}));
            meta.extended_attributes.push(named.expect("these are its fields"));
            meta.extended_attributes[index].value = Some(value.clone());
        }
        Node::new_node(self.path.file_name().unwrap_or_default(), node_type, meta)
    }
}

impl Entry for CapturedFile {
    type Path = PathBuf;

    fn path(&self) -> &PathBuf {
        &self.path
    }

    fn ancestors(path: &PathBuf) -> impl Iterator<Item = PathBuf> {
        path.ancestors().map(Path::to_owned)
    }

    fn is_within(path: &PathBuf, top: &PathBuf) -> bool {
        path.starts_with(top)
    }

    fn identity(&self) -> (u64, u64) {
        self.stat.identity()
    }

    fn is_directory(&self) -> bool {
        self.stat.kind() == FileType::Directory
    }

    fn has_several_names(&self) -> bool {
        self.stat.links > 1
    }

    fn mtime_seconds(&self) -> i64 {
        timestamp(self.stat.mtime).as_second()
    }
}

/// Limits a time to the years 1 to 9999, which restic can parse.
fn timestamp(nanos: i128) -> Timestamp {
    const YEAR_1: i128 = -62_135_596_800 * 1_000_000_000;
    let nanos = nanos.clamp(YEAR_1, Timestamp::MAX.as_nanosecond());
    Timestamp::from_nanosecond(nanos).unwrap_or(Timestamp::MAX)
}
