//! The passes over the touched files: those that predict the pause, and the one under it.
//!
//! The pause lists only the entries that may have changed. [`ShortPause`] has the steps and their proof.

use super::spool::{Allowance, Directory, Spool};
use super::{CapturedFile, Tree, mebibytes};
use jaco_kit::Stopwatch;
use jaco_model::{ErrorCode, Fault, Millis};
use jaco_refresh::{ShortPause, WorkingSet};
use jaco_wire::agent::BackUpTask;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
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
        let allowance = task.local_limits.map(Allowance::new).map(Arc::new);
        let mut parts = Vec::new();
        for place in &task.places {
            let directory = Directory::create(&place.work, &task.group)?.within(allowance.clone());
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

/// The parts before a pause. Their spools are filled, and all their entries are listed.
pub(crate) struct Rehearsed {
    /// One for each part.
    pauses: Vec<ShortPause<CapturedFile>>,
}

/// The parts after a pause, each with the entries that were listed in it.
pub(crate) struct Unverified(Vec<(ShortPause<CapturedFile>, Vec<CapturedFile>)>);

impl Rehearsed {
    /// Fills the spools while the service runs. Fails if the pause would exceed `limit`.
    pub(crate) fn prepare(
        parts: &mut [Part],
        is_stored: impl Fn(&CapturedFile) -> bool,
        limit: Millis,
        n_watched_files: usize,
    ) -> Result<Rehearsed, Fault> {
        let first = Stopwatch::start();
        let (rehearsed, _) = live_pass(parts, &is_stored, n_watched_files)?;
        // Docker syncs a file after it has frozen a container, which would wait for all these writes.
        for part in &*parts {
            part.spool.sync()?;
        }
        if first.elapsed() <= limit.std() / 20 {
            return Ok(rehearsed);
        }
        // The first pass has written all blocks. Only the second does the work of the pause, and its
        // listing needs the memory of the first.
        drop(rehearsed);
        let (rehearsed, Prediction { time, bytes }) =
            live_pass(parts, &is_stored, n_watched_files)?;
        if time > limit.std() {
            return Err(too_long("would take", limit, bytes).with("predicted", Millis::from(time)));
        }
        Ok(rehearsed)
    }

    /// Lists the changes and copies the touched files. The writers have just been paused or stopped.
    pub(crate) fn under_pause(
        self,
        parts: &mut [Part],
        is_stored: impl Fn(&CapturedFile) -> bool,
        limit: Millis,
    ) -> Result<Unverified, Fault> {
        let since = Stopwatch::start();
        let mut touched_bytes = 0;
        let mut listed = Vec::new();
        for (Part { tree, spool }, mut pause) in parts.iter_mut().zip(self.pauses) {
            let changes = list_changes(tree, &mut pause)?;
            let touched = touched(&changes, &is_stored);
            touched_bytes += touched.iter().map(|entry| entry.stat.data_bytes()).sum::<u64>();
            let pass = Pass::Paused { since, limit, touched_bytes };
            pass.check()?;
            spool.refresh(tree, touched.into_iter(), &pass)?;
            listed.push((pause, changes));
        }
        Ok(Unverified(listed))
    }
}

impl Unverified {
    /// Returns the listing of each part at the instant of the pause, or `None` if the pause is void.
    pub(crate) fn verify(
        self,
        parts: &[Part],
        is_stored: impl Fn(&CapturedFile) -> bool,
    ) -> Result<Option<Vec<Listing>>, Fault> {
        // The service runs again, and each write that precedes this check can void the pause.
        for (part, (pause, _)) in parts.iter().zip(&self.0) {
            if !part.tree.changed(&pause.unwatched())?.is_empty() {
                return Ok(None);
            }
        }
        let mut listings = Vec::new();
        for (part, (pause, changes)) in parts.iter().zip(self.0) {
            let with_copy = |entry: CapturedFile| {
                let is_touched = is_touched(&entry, &is_stored);
                Listed { copy: is_touched.then(|| Box::new(part.spool.copy_of(&entry))), entry }
            };
            listings.push(pause.into_listing(changes).into_iter().map(with_copy).collect());
        }
        Ok(Some(listings))
    }
}

/// Updates the spools while the service runs, and measures the work that a pause would repeat.
fn live_pass(
    parts: &mut [Part],
    is_stored: impl Fn(&CapturedFile) -> bool,
    n_watched_files: usize,
) -> Result<(Rehearsed, Prediction), Fault> {
    let mut pauses = Vec::new();
    let mut prediction = Prediction::default();
    for Part { tree, spool } in parts {
        let mut entries = Vec::new();
        let mut active = BTreeSet::new();
        for entry in tree.walk() {
            let entry = entry?;
            // Asked later, this would trust a stamp that a write just after the listing has not changed.
            if !tree.is_settled(&entry) {
                active.insert(entry.path.clone());
            }
            entries.push(entry);
        }
        let touched = touched(&entries, &is_stored);
        let reading = Stopwatch::start();
        let amount = spool.refresh(tree, touched.iter().copied(), &Pass::Live)?;
        let untrusted_share = amount.untrusted as f64 / amount.all.max(1) as f64;
        prediction.time += reading.elapsed().mul_f64(untrusted_share);
        prediction.bytes += amount.untrusted;

        let uncopied = touched.into_iter().filter(|entry| !spool.has_trusted_copy(entry));
        active.extend(uncopied.map(|entry| entry.path.clone()));
        let set = WorkingSet::new(entries, active, Vec::new());
        let mut pause = ShortPause::new(set, n_watched_files);
        let listing = Stopwatch::start();
        list_changes(tree, &mut pause)?;
        prediction.time += listing.elapsed();
        pauses.push(pause);
    }
    Ok((Rehearsed { pauses }, prediction))
}

fn list_changes(
    tree: &Arc<Tree>,
    pause: &mut ShortPause<CapturedFile>,
) -> Result<Vec<CapturedFile>, Fault> {
    pause.list_changes(
        |watched| tree.changed(watched),
        |is_skipped| {
            // A walk never skips its root.
            if is_skipped(&tree.path) {
                return Ok(Vec::new());
            }
            tree.walk_except(&|path: &Path| is_skipped(&path.to_owned())).collect()
        },
    )
}

fn touched(
    entries: &[CapturedFile],
    is_stored: impl Fn(&CapturedFile) -> bool,
) -> Vec<&CapturedFile> {
    entries.iter().filter(|entry| is_touched(entry, &is_stored)).collect()
}

/// Returns true for a file whose contents must come from the spool.
fn is_touched(entry: &CapturedFile, is_stored: impl Fn(&CapturedFile) -> bool) -> bool {
    entry.stat.is_file() && !is_stored(entry)
}

fn too_long(verb: &str, limit: Millis, bytes: u64) -> Fault {
    let message = format!(
        "the pause {verb} longer than `max_pause`, {limit}: it must find the files that change, \
         and read the {} that they have",
        mebibytes(bytes)
    );
    let hint = "use `capture: {tar: …}` or `backup.dump`, put the volumes on XFS or btrfs, or \
                raise `max_pause`; on XFS or btrfs, defragment the files that change";
    Fault::new(ErrorCode::PauseTooLong, message).with("bytes", bytes).with("hint", hint)
}
