//! Compares a listing of the source with the index of its standby, without reading a file.

use crate::database::has_relations;
use crate::index::{Index, IndexEntry};
use crate::listing::Listing;
use crate::{EntryPath, Kind, Listed};
use jaco_postgres::files;

/// The relation of the source to its standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// The standby has all files, by their trusted or provisional stamps.
    Equal,
    /// The standby lacks only changes that the shipped WAL covers.
    CoveredByWal,
    /// The standby may lack a change, and no file has changed lately, so a pause may not be needed.
    Quiescent,
    /// The standby may lack a change, and a file is so recent that another write could keep its stamp.
    Changing,
}

/// `covered_by_wal` are the directories that the shipped WAL covers.
pub(super) fn compare(
    index: &Index,
    listing: &Listing,
    covered_by_wal: &[EntryPath],
) -> Comparison {
    let has_dropped_slot = removed(index, listing).any(is_replication_slot);
    let mut differing = differing(index, listing).peekable();
    if differing.peek().is_none() {
        Comparison::Equal
    } else if !has_dropped_slot && differing.all(|path| is_covered_by_wal(path, covered_by_wal)) {
        Comparison::CoveredByWal
    } else if is_quiescent(listing) {
        Comparison::Quiescent
    } else {
        Comparison::Changing
    }
}

/// Returns true if the WAL covers each change in these directories, so a recovery point can skip them.
pub(super) fn is_left_to_wal(
    index: &Index,
    listing: &Listing,
    covered_by_wal: &[EntryPath],
) -> bool {
    let is_inside = |path: &EntryPath| is_within_any(path, covered_by_wal);
    let is_on_both_sides = |path: &EntryPath| {
        let kinds = [index.kind(path), listing.get(path).map(|listed| &listed.kind)];
        kinds == [Some(&Kind::Directory); 2]
    };
    let indexed = index.entries.iter().map(|(path, entry)| (path, &entry.kind));
    let listed = listing.entries.iter().map(|listed| (&listed.path, &listed.kind));
    // A write to the outer name of such a link would change the database's file in the copy.
    let is_link_across = |(path, kind): (&EntryPath, &Kind)| match kind {
        Kind::HardLink(first) => is_inside(first) != is_inside(path),
        _ => false,
    };
    !covered_by_wal.is_empty()
        && covered_by_wal.iter().all(is_on_both_sides)
        && !indexed.chain(listed).any(is_link_across)
        && !removed(index, listing).any(is_replication_slot)
        && differing(index, listing)
            .all(|path| !is_inside(path) || is_covered_by_wal(path, covered_by_wal))
}

/// Returns the paths that may have been added, changed or removed.
///
/// Files with provisional stamps count only once no write can land in any, so they cause one point.
pub(super) fn differing<'a>(
    index: &'a Index,
    listing: &'a Listing,
) -> impl Iterator<Item = &'a EntryPath> {
    let mut recent = listing.entries.iter().filter(|listed| listed.may_have_stalled_write);
    let is_waiting = recent.any(|listed| is_provisional(index, listed));
    let changed = listing.entries.iter().filter(move |listed| {
        index.entries.get(&listed.path).is_none_or(|entry| !is_equal(listed, entry, is_waiting))
    });
    changed.map(|listed| &listed.path).chain(removed(index, listing))
}

/// Returns true for a file that can differ from its copy only by a stalled write.
pub(super) fn is_provisional(index: &Index, listed: &Listed) -> bool {
    let stamp = index.entries.get(&listed.path).and_then(|entry| entry.origin.stamp);
    stamp == Some(listed.stamp.provisional())
}

fn removed<'a>(index: &'a Index, listing: &'a Listing) -> impl Iterator<Item = &'a EntryPath> {
    index.entries.keys().filter(move |path| listing.get(path).is_none())
}

fn is_within_any(path: &EntryPath, directories: &[EntryPath]) -> bool {
    directories.iter().any(|directory| path.is_within(directory))
}

pub(super) fn is_quiescent(listing: &Listing) -> bool {
    listing.entries.iter().all(|listed| listed.is_still)
}

fn is_equal(listed: &Listed, entry: &IndexEntry, accepts_provisional: bool) -> bool {
    if listed.kind != entry.kind || listed.size != entry.blocks.size() {
        return false;
    }
    let is_described = matches!(listed.kind, Kind::HardLink(_))
        || entry.metadata.as_ref() == Some(&listed.metadata);
    let has_stamp = entry.origin.stamp == Some(listed.stamp)
        || (accepts_provisional && entry.origin.stamp == Some(listed.stamp.provisional()));
    is_described && (listed.size == 0 || has_stamp)
}

/// The WAL does not record changes to the configuration, or to an extension's own files.
fn is_covered_by_wal(path: &EntryPath, covered_by_wal: &[EntryPath]) -> bool {
    let is_configuration = path.name().is_some_and(files::is_settings);
    !is_configuration && !is_of_extension(path) && is_within_any(path, covered_by_wal)
}

/// The WAL does not record that a slot was dropped. If a promotion brought the slot back, the server
/// would retain WAL for ever.
fn is_replication_slot(path: &EntryPath) -> bool {
    path.parent().is_some_and(|parent| parent.name() == Some(files::REPLICATION_SLOTS.as_bytes()))
}

fn is_of_extension(path: &EntryPath) -> bool {
    path.name().is_some_and(files::is_of_extension)
        && path.parent().is_some_and(|parent| has_relations(&parent))
}

/// Returns a digest that differs if any entry of a settled listing has changed.
pub(super) fn digest_of_stamps(listing: &Listing) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    for listed in &listing.entries {
        let path = listed.path.as_bytes();
        hasher.update(&path.len().to_le_bytes()).update(path).update(&listed.stamp.0);
    }
    hasher.finalize()
}
