//! Plans the changes that give a copy the paths, kinds and sizes of a listing.
//!
//! Their order makes it harmless to apply all of them again from any intermediate state:
//!
//! 1. New directories are created. One that exists keeps the files that were renamed into it.
//! 2. Files are renamed, only from a path that the listing lacks to one that the copy lacks. So a file
//!    at the old path is never a later one.
//! 3. Entries that the listing lacks are removed.
//! 4. Other entries are created anew, and resized. A file has then lost the names that it must not
//!    have, so its blocks can be written in place.

use crate::index::Index;
use crate::listing::Listing;
use crate::{Change, EntryPath, Kind};
use jaco_model::Fault;
use std::collections::{BTreeMap, BTreeSet};

/// The changes in their order.
pub(crate) type Plan = Vec<(EntryPath, Change<'static>)>;

/// Returns the changes, which it has applied to the index.
pub(crate) fn plan(index: &mut Index, listing: &Listing) -> Result<Plan, Fault> {
    let mut planner = Planner { index, listing, plan: Plan::new() };
    planner.create_directories()?;
    planner.rename_files()?;
    planner.remove_unlisted()?;
    planner.create_others()?;
    Ok(planner.plan)
}

struct Planner<'a> {
    index: &'a mut Index,
    listing: &'a Listing,
    plan: Plan,
}

impl Planner<'_> {
    fn create_directories(&mut self) -> Result<(), Fault> {
        for listed in &self.listing.entries {
            if listed.kind == Kind::Directory && self.index.kind(&listed.path) != Some(&listed.kind)
            {
                self.add(&listed.path, Change::Create(Kind::Directory))?;
            }
        }
        Ok(())
    }

    /// A reused inode does no harm, because the file is then read and compared like any other.
    fn rename_files(&mut self) -> Result<(), Fault> {
        let mut vanished = BTreeMap::new();
        for (path, entry) in &self.index.entries {
            if entry.kind == Kind::File && self.listing.get(path).is_none() {
                vanished.insert((path.part(), entry.origin.inode), path.clone());
            }
        }
        for listed in &self.listing.entries {
            let (_, inode) = listed.identity;
            if listed.kind == Kind::File
                && self.index.kind(&listed.path).is_none()
                && let Some(from) = vanished.remove(&(listed.path.part(), inode))
            {
                self.add(&listed.path, Change::RenameFrom(from))?;
            }
        }
        Ok(())
    }

    /// Entries below one that is removed or replaced go with it.
    fn remove_unlisted(&mut self) -> Result<(), Fault> {
        let is_in_directory = |path: &EntryPath| {
            let parent = path.parent().and_then(|parent| self.listing.get(&parent));
            parent.is_some_and(|parent| parent.kind == Kind::Directory)
        };
        let unlisted = self.index.entries.keys().filter(|path| self.listing.get(path).is_none());
        let topmost = Vec::from_iter(unlisted.filter(|path| is_in_directory(path)).cloned());
        for path in topmost {
            self.add(&path, Change::Remove)?;
        }
        Ok(())
    }

    fn create_others(&mut self) -> Result<(), Fault> {
        let mut replaced = BTreeSet::new();
        for listed in &self.listing.entries {
            let path = &listed.path;
            let is_stale =
                matches!(&listed.kind, Kind::HardLink(first) if replaced.contains(first));
            if is_stale || self.index.kind(path) != Some(&listed.kind) {
                if listed.has_several_names {
                    replaced.insert(path.clone());
                }
                self.add(path, Change::Create(listed.kind.clone()))?;
            }
            if self.index.entry(path)?.blocks.size() != listed.size {
                self.add(path, Change::Resize(listed.size))?;
            }
        }
        Ok(())
    }

    fn add(&mut self, path: &EntryPath, change: Change<'static>) -> Result<(), Fault> {
        self.index.apply(path, &change)?;
        self.plan.push((path.clone(), change));
        Ok(())
    }
}
