//! [`ShortPause`]: finds the entries of a recovery point without listing all of them in its pause.
//!
//! Users feel the pause of a standby or a backup, so it does only the work that needs it (ADR 0110):
//!
//! | when | step |
//! |---|---|
//! | before | list all entries, and divide them into a [`WorkingSet`] |
//! | in the pause | check the stamps of the **watched** idle entries, and make those that have changed active |
//! | in the pause | list the active entries, whose changes the caller then reads |
//! | after | check the stamps of the other idle entries; the pause is **void** if one has changed |
//!
//! A stamp does not tell whether its file changed before the end of the pause or after it. So the
//! entries that are likely to change are watched: all directories, which new names change, and the files
//! that were written last. A void pause is followed by one that watches [`ALL_FILES`].

use crate::working_set::{Entry, WorkingSet};
use jaco_model::Fault;
use jaco_model::spec::Capture;
use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A pause that watches this many files is never void.
pub const ALL_FILES: usize = usize::MAX;

/// The idle files whose stamps a pause usually checks, which takes a few milliseconds.
const WATCHED_FILES: usize = 1024;

/// A working set, and the idle entries that its pause watches.
#[derive(Debug)]
pub struct ShortPause<E: Entry, L = Vec<E>> {
    pub(crate) set: WorkingSet<E, L>,
    /// The positions of the watched entries in the full listing, in their order.
    watched: Vec<usize>,
}

impl<E: Entry, L: AsRef<[E]>> ShortPause<E, L> {
    pub fn new(set: WorkingSet<E, L>, n_watched_files: usize) -> Self {
        let entries = set.listing.as_ref();
        let idle = (0..entries.len()).filter(|position| set.is_idle(entries[*position].path()));
        let (mut watched, mut files): (Vec<usize>, Vec<usize>) =
            idle.partition(|position| entries[*position].is_directory());
        files.sort_by_key(|position| Reverse(entries[*position].mtime_seconds()));
        watched.extend(files.into_iter().take(n_watched_files));
        watched.sort_unstable();
        ShortPause { set, watched }
    }

    /// Lists all that may differ from the copies now, unless an entry has changed that is not watched.
    ///
    /// `changed` returns the paths of those entries that are gone or have another stamp. `list_except`
    /// lists the present entries, but omits the skipped ones and all below them.
    pub fn list_changes(
        &mut self,
        changed: impl FnOnce(&[&E]) -> Result<Vec<E::Path>, Fault>,
        list_except: impl Fn(&dyn Fn(&E::Path) -> bool) -> Result<L, Fault>,
    ) -> Result<L, Fault> {
        let entries = self.set.listing.as_ref();
        let watched = Vec::from_iter(self.watched.iter().map(|position| &entries[*position]));
        let changed = changed(&watched)?;
        self.set.activate(BTreeSet::from_iter(changed));
        // Each further round has more active entries, so the loop ends.
        loop {
            let listing = list_except(&|path| self.set.is_skipped(path))?;
            let displaced = self.set.displaced(&listing);
            if displaced.is_empty() {
                return Ok(listing);
            }
            self.set.activate(displaced);
        }
    }

    /// Returns the idle entries whose stamps must be checked after the pause.
    pub fn unwatched(&self) -> Vec<&E> {
        let entries = self.set.listing.as_ref().iter().enumerate();
        let others = entries.filter(|(position, _)| self.watched.binary_search(position).is_err());
        others.map(|(_, entry)| entry).filter(|entry| self.set.is_idle(entry.path())).collect()
    }
}

impl<E: Entry> ShortPause<E> {
    /// Returns all entries at the instant of a pause that was not void. `changes` is the result of its
    /// [`ShortPause::list_changes`].
    pub fn into_listing(mut self, changes: Vec<E>) -> Vec<E> {
        let mut entries = std::mem::take(&mut self.set.listing);
        entries.retain(|entry| self.set.is_idle(entry.path()));
        entries.extend(changes);
        entries.sort_by(|one, other| one.path().cmp(other.path()));
        entries
    }
}

/// Returns the number of idle files that the first hold of a recovery point watches.
pub fn files_to_watch(capture: &Capture) -> usize {
    // A second stop would cost the service far more than all stamps do.
    if matches!(capture, Capture::Stop { .. }) { ALL_FILES } else { WATCHED_FILES }
}
