//! Measures directories and the room on their disks. A directory that is absent is empty, and has the
//! room of the nearest one above it.

use crate::point::{Stat, open_directory};
use crate::present::{Found, visit_below};
use crate::room;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::{FILES_MAX, check_limits};
use jaco_wire::agent::{DirectoryUse, Outcome};
use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

/// Fails if the directories exceed the limits of a refresh, so that such a move never begins.
pub(crate) fn sizes(directories: &[PathBuf]) -> Result<Outcome, Fault> {
    let uses = measure_each(directories, size_of_directory)?;
    // A listing also has each root.
    let files = uses.iter().map(|usage| usage.files + 1).sum();
    check_limits(files, uses.iter().map(|usage| usage.size).sum())?;
    Ok(Outcome::Measured(uses))
}

pub(crate) fn rooms(directories: &[PathBuf]) -> Result<Outcome, Fault> {
    measure_each(directories, room_of_directory).map(Outcome::Measured)
}

fn measure_each(
    directories: &[PathBuf],
    measure: fn(&Path) -> io::Result<DirectoryUse>,
) -> Result<Vec<DirectoryUse>, Fault> {
    let mut uses = Vec::new();
    for directory in directories {
        uses.push(measure(directory).map_err(|error| unmeasurable(directory, &error))?);
    }
    Ok(uses)
}

fn size_of_directory(directory: &Path) -> io::Result<DirectoryUse> {
    let mut usage = room_of_directory(directory)?;
    let root = match open_directory(CWD, directory.as_os_str()) {
        Err(Errno::NOENT) => return Ok(usage),
        // The part is a single file.
        Err(Errno::NOTDIR) => {
            usage.size = Stat::at(CWD, directory.as_os_str())?.data_bytes();
            return Ok(usage);
        }
        root => root?,
    };
    let mut linked = BTreeSet::new();
    let mut count = |Found { stat, .. }: &Found<'_>| {
        usage.files += 1;
        if stat.is_file() && (stat.links <= 1 || linked.insert(stat.identity())) {
            usage.size += stat.data_bytes();
        }
        Ok(())
    };
    let mut names = 0;
    let mut is_beyond_limit = |_: &Path| {
        names += 1;
        names > FILES_MAX
    };
    visit_below(&root, Path::new(""), &mut is_beyond_limit, &mut count)?;
    Ok(usage)
}

fn room_of_directory(directory: &Path) -> io::Result<DirectoryUse> {
    for above in directory.ancestors() {
        let nearest = match rustix::fs::open(above, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()) {
            Err(Errno::NOENT | Errno::NOTDIR) => continue,
            nearest => File::from(nearest?),
        };
        let room = room::bytes_left(&nearest)?;
        return Ok(DirectoryUse { size: 0, files: 0, room, device: Stat::of(&nearest)?.device });
    }
    Err(Errno::NOENT.into())
}

fn unmeasurable(directory: &Path, error: &io::Error) -> Fault {
    Fault::new(ErrorCode::StorageFailed, format!("cannot measure {directory:?}: {error}"))
}
