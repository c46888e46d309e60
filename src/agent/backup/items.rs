//! The items of the passes over a part, and their place in the tree of a backup.

use super::archive::StoredFiles;
use super::dump::StoredDump;
use super::source::{Content, Item, Items};
use crate::point::{CapturedFile, Listed, Listing, Spooled, Tree, unreadable};
use jaco_model::Fault;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Joins the dumps and the parts, which are in order, and adds the directories above them.
pub(super) fn joined(dumps: &[StoredDump], parts: Vec<(PathBuf, Items)>) -> Items {
    let dumps = dumps.iter().map(|StoredDump { entry, .. }| {
        let item = Item::new(entry, true, Content::Stored);
        (entry.path.clone(), Box::new(std::iter::once(Ok(item))) as Items)
    });
    let dumps = Vec::from_iter(dumps);
    let mut seen = BTreeSet::from([PathBuf::new()]);
    Box::new(dumps.into_iter().chain(parts).flat_map(move |(path, items)| {
        let mut above = Vec::from_iter(path.ancestors().skip(1).map(Path::to_owned));
        above.retain(|ancestor| seen.insert(ancestor.clone()));
        above.into_iter().rev().map(directory).map(Ok).chain(items)
    }))
}

/// Inserts entries, which are in order, at their places.
pub(super) fn merged(items: Items, inserted: Vec<Item>) -> Items {
    let mut items = items.peekable();
    let mut inserted = inserted.into_iter().peekable();
    Box::new(std::iter::from_fn(move || {
        let is_due = |own: &Item| match items.peek() {
            Some(Ok(next)) => own.path < next.path,
            Some(Err(_)) => false,
            None => true,
        };
        inserted.next_if(is_due).map(Ok).or_else(|| items.next())
    }))
}

pub(super) fn directory(path: PathBuf) -> Item {
    Item::new(&CapturedFile::directory(path), true, Content::Stored)
}

/// Returns a running service's files, of which only those with trusted stamps are stored.
pub(super) fn settled(tree: &Arc<Tree>) -> Items {
    let entries = tree.walk();
    let tree = tree.clone();
    Box::new(entries.map(move |entry| Ok(settled_item(&tree, entry?))))
}

fn settled_item(tree: &Arc<Tree>, entry: CapturedFile) -> Item {
    if !entry.stat.is_file() {
        return Item::new(&entry, true, Content::Stored);
    }
    if !tree.is_settled(&entry) {
        return Item::new(&entry, true, Content::Later);
    }
    let item = Item::new(&entry, true, Content::Stored);
    let tree = tree.clone();
    Item { content: Content::file(move || tree.open_settled(&entry)), ..item }
}

/// Returns a running service's files as they are when they are read.
pub(super) fn live(tree: &Arc<Tree>, stored: &Arc<StoredFiles>) -> Items {
    let entries = tree.walk();
    let tree = tree.clone();
    let stored = stored.clone();
    let item = move |entry| live_item(&tree, &stored, entry);
    Box::new(entries.filter_map(move |entry| entry.and_then(&item).transpose()))
}

/// Returns `None` for a file that has vanished.
pub(super) fn live_item(
    tree: &Tree,
    stored: &StoredFiles,
    entry: CapturedFile,
) -> Result<Option<Item>, Fault> {
    if !entry.stat.is_file() || stored.has(&entry) {
        return Ok(Some(Item::new(&entry, true, Content::Stored)));
    }
    // The open file outlasts a rename or removal before the archiver reads it.
    let Some((file, stat)) = tree.open_file(&entry.path)? else { return Ok(None) };
    let content = Content::file(move || Ok(Some(file)));
    Ok(Some(Item::new(&CapturedFile { stat, ..entry }, false, content)))
}

/// Returns the files of a point. None is read from its volume.
pub(super) fn listed(listing: &Arc<Listing>) -> Items {
    let listing = listing.clone();
    Box::new((0..listing.len()).map(move |index| Ok(listed_item(&listing[index]))))
}

fn listed_item(Listed { entry, copy }: &Listed) -> Item {
    let Some(copy) = copy else { return Item::new(entry, true, Content::Stored) };
    let Spooled { path, offset, is_trusted } = (**copy).clone();
    let shown = entry.path.clone();
    let open = move || open_at(&path, offset).map(Some).map_err(|error| unreadable(&shown, error));
    // Only the members of a tar have an offset, and they have no holes.
    let content =
        if offset == 0 { Content::file(open) } else { Content::sized(entry.stat.size, open) };
    Item::new(entry, is_trusted, content)
}

fn open_at(path: &Path, offset: u64) -> io::Result<File> {
    let mut file = File::open(path)?;
    file.seek(SeekFrom::Start(offset))?;
    Ok(file)
}
