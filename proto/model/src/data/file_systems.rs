//! The file systems whose times show that a file has changed.
//!
//! An apply knows a file system by its name in the mount table, and the volume agent by its magic
//! number. Both use this table, so the apply warns of exactly the data that the agent reads in full.

/// A file system on which a flush makes the next write through mmap change the times of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrustedFileSystem {
    /// ext2, ext3 and ext4, which share a magic number.
    Ext,
    Xfs,
    Btrfs,
    /// OpenZFS, which `cargo xtask test --kernel file-systems` tests.
    Zfs,
}

impl TrustedFileSystem {
    /// Looks up a type as `mount` prints it.
    pub fn from_name(name: &str) -> Option<TrustedFileSystem> {
        match name {
            "ext2" | "ext3" | "ext4" => Some(TrustedFileSystem::Ext),
            "xfs" => Some(TrustedFileSystem::Xfs),
            "btrfs" => Some(TrustedFileSystem::Btrfs),
            "zfs" => Some(TrustedFileSystem::Zfs),
            _ => None,
        }
    }

    /// Looks up the `f_type` of `statfs(2)`.
    pub fn from_magic_number(magic: u32) -> Option<TrustedFileSystem> {
        match magic {
            0xef53 => Some(TrustedFileSystem::Ext),
            0x5846_5342 => Some(TrustedFileSystem::Xfs),
            0x9123_683e => Some(TrustedFileSystem::Btrfs),
            0x2fc1_2fc1 => Some(TrustedFileSystem::Zfs),
            _ => None,
        }
    }
}
