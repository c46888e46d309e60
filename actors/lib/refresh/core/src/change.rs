//! The changes that a pass makes to a copy.

use crate::EntryPath;

/// The type of an entry, with all that cannot change without creating the entry again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Kind {
    Directory,
    File,
    Symlink(Box<[u8]>),
    Fifo,
    BlockDevice(u64),
    CharacterDevice(u64),
    /// A further name of the entry at this path, which sorts first and is in the same part.
    HardLink(EntryPath),
}

/// The name and the value of an extended attribute.
pub type Xattr = (String, Vec<u8>);

/// The properties of an entry besides its kind and contents. Owners are those of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The permissions, with the bits for setuid, setgid and sticky.
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub mtime_seconds: i64,
    pub mtime_nanos: u32,
    pub xattrs: Box<[Xattr]>,
    /// True for a file that has a size and no holes. Its zeros have room reserved in the copy too.
    pub is_allocated: bool,
}

/// One change to a copy.
///
/// After a crash, all changes of a pass are applied again. The effects stated here and the order of
/// the changes make that harmless.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change<'a> {
    /// Replaces whatever is at the path, except that a directory stays if one is wanted.
    Create(Kind),
    /// Moves the regular file at that path here. Does nothing if there is none.
    RenameFrom(EntryPath),
    /// Removes the entry, if there is one, and all below it.
    Remove,
    Resize(u64),
    Write {
        offset: u64,
        bytes: &'a [u8],
    },
    /// Replaces a range by zeros, which need no room.
    Punch {
        offset: u64,
        length: u64,
    },
    /// Sets all metadata, removes any other attributes, and fills the holes of an allocated file.
    Describe(Metadata),
}
