//! Sets the owner, the extended attributes, the mode and the times of an entry, in this order,
//! because a change of owner clears capabilities and the setuid bit.

pub(crate) mod owners;

use jaco_model::Fault;
use rustix::fs::{self, AtFlags, CWD, Mode, OFlags, Timestamps, XattrFlags};
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::path::PathBuf;

/// The metadata that an entry shall get. Whatever is `None` stays as it is.
pub(crate) struct Wanted<'a> {
    pub(crate) uid: Option<u32>,
    pub(crate) gid: Option<u32>,
    pub(crate) xattrs: Vec<(&'a str, &'a [u8])>,
    /// A symbolic link has none.
    pub(crate) mode: Option<Mode>,
    pub(crate) times: Timestamps,
}

impl Wanted<'_> {
    /// Applies the metadata. `failed` gets the verb that has failed, such as `set the owner of`.
    pub(crate) fn apply(
        &self,
        entry: &File,
        failed: impl Fn(&str, io::Error) -> Fault,
    ) -> Result<(), Fault> {
        let path = path_of(entry);
        std::os::unix::fs::chown(&path, self.uid, self.gid)
            .map_err(|error| failed("set the owner of", error))?;
        for (name, value) in &self.xattrs {
            fs::setxattr(&path, *name, value, XattrFlags::empty())
                .map_err(|error| failed(&format!("set the attribute {name:?} of"), error.into()))?;
        }
        if let Some(mode) = self.mode {
            fs::chmod(&path, mode).map_err(|error| failed("set the mode of", error.into()))?;
        }
        fs::utimensat(CWD, &path, &self.times, AtFlags::empty())
            .map_err(|error| failed("set the times of", error.into()))
    }
}

/// Returns a descriptor of an entry of any type, without opening a device or following a link.
pub(crate) fn locate(parent: &File, name: &OsStr) -> rustix::io::Result<File> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    fs::openat(parent, name, flags, Mode::empty()).map(File::from)
}

/// Returns a path that leads to the entry itself, even to a link, and whatever becomes of its name.
/// Most calls do not take the descriptors of [`locate`].
pub(crate) fn path_of(entry: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", entry.as_raw_fd()))
}
