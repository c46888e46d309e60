//! The passes over the touched files: those that predict the pause, and the one under it.

use super::spool::{Directory, Spool};
use super::{CapturedFile, Tree, mebibytes};
use jaco_kit::Stopwatch;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_wire::agent::BackUpTask;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The entries of a part at the point, in the order of [`Tree::walk`].
pub(crate) type Listing = Vec<Listed>;

/// An entry at the point.
#[derive(Debug)]
pub(crate) struct Listed {
    pub(crate) entry: CapturedFile,
    /// The contents of a file that the repository lacks.
    pub(crate) copy: Option<Box<Spooled>>,
}

/// The contents of a file in a spool.
#[derive(Clone, Debug)]
pub(crate) struct Spooled {
    pub(crate) path: PathBuf,
    pub(crate) offset: u64,
    pub(crate) is_trusted: bool,
}

/// A volume or host directory with its spool. Dropping it removes the spool.
#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) tree: Arc<Tree>,
    pub(super) spool: Spool,
}

impl Part {
    pub(crate) fn of_tree(tree: Arc<Tree>, directory: Directory) -> Result<Part, Fault> {
        Ok(Part { tree, spool: Spool::new(directory)? })
    }

    /// Opens the places of a task, in the order of a backup's tree.
    pub(crate) fn open_all(task: &BackUpTask) -> Result<Vec<Part>, Fault> {
        Part::open_except(task, &[])
    }

    /// Like [`Part::open_all`]. The parts lack the directories with these paths in a backup.
    pub(crate) fn open_except(task: &BackUpTask, omitted: &[PathBuf]) -> Result<Vec<Part>, Fault> {
        for place in &task.places {
            Directory::remove_stale(&place.work, &task.group)?;
        }
        let mut parts = Vec::new();
        for place in &task.places {
            let directory = Directory::create(&place.work, &task.group)?;
            let tree = Arc::new(Tree::open(place, task, directory.path())?.omitting(omitted));
            parts.push(Part::of_tree(tree, directory)?);
        }
        parts.sort_by(|one, other| one.tree.path.cmp(&other.tree.path));
        Ok(parts)
    }
}

/// The circumstances in which files are read.
#[derive(Debug)]
pub(super) enum Pass {
    Live,
    Paused { since: Stopwatch, limit: Millis, touched_bytes: u64 },
}

impl Pass {
    pub(super) fn is_live(&self) -> bool {
        matches!(self, Pass::Live)
    }

    /// Fails once a pause has lasted too long.
    pub(super) fn check(&self) -> Result<(), Fault> {
        if let Pass::Paused { since, limit, touched_bytes } = self
            && since.elapsed() > limit.std()
        {
            return Err(too_long("has taken", *limit, *touched_bytes));
        }
        Ok(())
    }
}

/// The work that a pause would have.
#[derive(Default)]
struct Prediction {
    time: Duration,
    bytes: u64,
}

/// Fills the spools while the service runs. Fails if the pause would exceed `limit`.
pub(crate) fn rehearse(
    parts: &mut [Part],
    is_stored: impl Fn(&CapturedFile) -> bool,
    limit: Millis,
) -> Result<(), Fault> {
    let first = Stopwatch::start();
    live_pass(parts, &is_stored)?;
    // Docker syncs a file after it has frozen a container, which would wait for all these writes.
    for part in &*parts {
        part.spool.sync()?;
    }
    if first.elapsed() <= limit.std() / 20 {
        return Ok(());
    }
    // The first pass has written all blocks. Only the second does the work of the pause.
    let Prediction { time, bytes } = live_pass(parts, &is_stored)?;
    if time > limit.std() {
        return Err(too_long("would take", limit, bytes).with("predicted", Millis::from(time)));
    }
    Ok(())
}

/// Updates the spools while the service runs, and measures the work that a pause would repeat.
fn live_pass(
    parts: &mut [Part],
    is_stored: impl Fn(&CapturedFile) -> bool,
) -> Result<Prediction, Fault> {
    let mut prediction = Prediction::default();
    for Part { tree, spool } in parts {
        let listing = Stopwatch::start();
        let mut touched = Vec::new();
        for entry in tree.walk() {
            let entry = entry?;
            if entry.stat.is_file() && !is_stored(&entry) {
                touched.push(entry);
            }
        }
        prediction.time += listing.elapsed();
        let reading = Stopwatch::start();
        let amount = spool.refresh(tree, touched.iter(), &Pass::Live)?;
        let untrusted_share = amount.untrusted as f64 / amount.all.max(1) as f64;
        prediction.time += reading.elapsed().mul_f64(untrusted_share);
        prediction.bytes += amount.untrusted;
    }
    Ok(prediction)
}

/// Lists the parts and copies their touched files. The writers have just been paused or stopped.
pub(crate) fn under_pause(
    parts: &mut [Part],
    is_stored: impl Fn(&CapturedFile) -> bool,
    limit: Millis,
) -> Result<Vec<Listing>, Fault> {
    let since = Stopwatch::start();
    let mut touched_bytes = 0;
    let mut listings = Vec::new();
    for Part { tree, spool } in parts {
        let mut listing = Listing::new();
        let mut touched = Vec::new();
        for entry in tree.walk() {
            let entry = entry?;
            if entry.stat.is_file() && !is_stored(&entry) {
                touched.push(listing.len());
                touched_bytes += entry.stat.data_bytes();
            }
            listing.push(Listed { entry, copy: None });
            Pass::Paused { since, limit, touched_bytes }.check()?;
        }
        let pass = Pass::Paused { since, limit, touched_bytes };
        spool.refresh(tree, touched.iter().map(|index| &listing[*index].entry), &pass)?;
        for index in touched {
            let Listed { entry, copy } = &mut listing[index];
            *copy = Some(Box::new(spool.copy_of(entry)));
        }
        listings.push(listing);
    }
    Ok(listings)
}

fn too_long(verb: &str, limit: Millis, bytes: u64) -> Fault {
    let message = format!(
        "the pause {verb} longer than `max_pause`, {limit}: it must list all files and read the {} \
         of those that change",
        mebibytes(bytes)
    );
    let hint = "use `capture: {tar: …}` or `backup.dump`, put the volumes on XFS or btrfs, or \
                raise `max_pause`; on XFS or btrfs, defragment the files that change";
    Fault::new(ErrorCode::PauseTooLong, message).with("bytes", bytes).with("hint", hint)
}
