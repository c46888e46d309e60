//! Compares a listing of the source with the index of its standby, without reading a file.

use crate::index::{Entry, Index};
use crate::listing::Listing;
use crate::{EntryPath, Kind, Listed};

/// The relation of the source to its standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    /// The standby has all files, by their trusted stamps.
    Equal,
    /// It has all but files whose changes a shipped log has.
    Logged,
    /// It may lack a change, and no file has changed lately. A quiet point may succeed.
    Resting,
    /// It may lack a change, and a stamp cannot be trusted.
    Restless,
}

/// `logged` are the directories whose changes a shipped log has.
pub(super) fn compare(index: &Index, listing: &Listing, logged: &[EntryPath]) -> Comparison {
    let is_changed = |listed: &&Listed| {
        index.entries.get(&listed.path).is_none_or(|entry| !is_equal(listed, entry))
    };
    let changed = listing.entries.iter().filter(is_changed).map(|listed| &listed.path);
    let removed = index.entries.keys().filter(|path| listing.get(path).is_none());
    let has_dropped_slot = removed.clone().any(is_replication_slot);
    let mut differing = changed.chain(removed).peekable();
    if differing.peek().is_none() {
        Comparison::Equal
    } else if !has_dropped_slot && differing.all(|path| is_logged(path, logged)) {
        Comparison::Logged
    } else if is_resting(listing) {
        Comparison::Resting
    } else {
        Comparison::Restless
    }
}

pub(super) fn is_resting(listing: &Listing) -> bool {
    listing.entries.iter().all(|listed| listed.is_settled)
}

fn is_equal(listed: &Listed, entry: &Entry) -> bool {
    if listed.kind != entry.kind || listed.size != entry.blocks.size() {
        return false;
    }
    let is_described = matches!(listed.kind, Kind::HardLink(_))
        || entry.metadata.as_ref() == Some(&listed.metadata);
    is_described && (listed.size == 0 || entry.origin.stamp == Some(listed.stamp))
}

/// A log has no change of a server's configuration.
fn is_logged(path: &EntryPath, logged: &[EntryPath]) -> bool {
    let is_configuration = path.name().is_some_and(|name| name.ends_with(b".conf"));
    !is_configuration
        && !is_of_extension(path)
        && logged.iter().any(|directory| path.is_within(directory))
}

/// The log lacks the end of a slot. One that returned would make the server keep its log for ever.
fn is_replication_slot(path: &EntryPath) -> bool {
    path.parent().is_some_and(|parent| matches!(parent.name(), Some(b"pg_replslot")))
}

/// Returns true for an entry in the directory of a database that PostgreSQL has not named, such as
/// `base/5/pgrn` of PGroonga. A recovery does not write such files.
fn is_of_extension(path: &EntryPath) -> bool {
    let names = Vec::from_iter(path.names());
    let [.., tablespace, database, name] = names[..] else { return false };
    let is_in_database = (tablespace == b"base" || tablespace.starts_with(b"PG_"))
        && database.iter().all(u8::is_ascii_digit);
    // The name of a relation begins with its number, or if it is temporary with `t` and a number.
    let is_relation = matches!(name, [b'0'..=b'9', ..] | [b't', b'0'..=b'9', ..]);
    is_in_database && !is_relation && !name.starts_with(b"pg_") && name != b"PG_VERSION"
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
