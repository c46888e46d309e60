//! Opens restored copies, so that a server which archives its WAL continues on a new timeline.

use super::copies::Copies;
use super::directories::{Directories, Root};
use crate::entry::defect;
use jaco_model::Fault;
use jaco_model::entity::Part;
use jaco_refresh::{EntryPath, Files};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// `data` is the path of the server's data directory in the backup.
pub(crate) fn request_timeline_after(
    parts: &[(Part, PathBuf)],
    data: &Path,
    last_timeline: u32,
) -> Result<(), Fault> {
    let roots = parts.iter().map(|(part, directory)| Root::open(part, directory, None));
    let mut copies = Copies::of_directories(Directories::new(roots.collect::<Result<_, _>>()?)?);
    let in_copies = (0..).zip(copies.parts()).find_map(|(position, part)| {
        EntryPath::new(position, data.strip_prefix(part).ok()?.as_os_str().as_bytes())
    });
    let data = in_copies.ok_or_else(|| defect("it has not restored the data directory"))?;
    jaco_wal::request_timeline_after(&mut copies, &data, last_timeline)
}
