//! The items of the passes over a part, and their place in the tree of a backup.

use super::archive::StoredFiles;
use super::source::{Content, Item, Items};
use crate::point::{Entry, Listing, Spooled, Tree, unreadable};
use jaco_model::Fault;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Joins the dump and the parts, which are in order, and adds the directories above them.
pub(super) fn joined(dump: Option<&Entry>, parts: Vec<(PathBuf, Items)>) -> Items {
    let dump = dump.map(|entry| {
        let item = Item::new(entry, true, Content::Stored);
        (entry.path.clone(), Box::new(std::iter::once(Ok(item))) as Items)
    });
    let mut seen = BTreeSet::from([PathBuf::new()]);
    Box::new(dump.into_iter().chain(parts).flat_map(move |(path, items)| {
        let above = path.ancestors().skip(1).map(Path::to_owned);
        let above: Vec<_> = above.filter(|it| seen.insert(it.clone())).collect();
        above.into_iter().rev().map(|it| Ok(directory(it))).chain(items)
    }))
}

pub(super) fn directory(path: PathBuf) -> Item {
    Item::new(&Entry::directory(path), true, Content::Stored)
}

/// Returns a running service's files, of which only those with trusted stamps are stored.
pub(super) fn settled(tree: &Arc<Tree>) -> Items {
    let (entries, tree) = (tree.walk(), tree.clone());
    Box::new(entries.map(move |entry| {
        let entry = entry?;
        let mut item = Item::new(&entry, true, Content::Stored);
        if entry.stat.is_file() {
            let tree = tree.clone();
            item.content = match tree.is_settled(&entry) {
                true => Content::sized(entry.stat.size, move || tree.open_settled(&entry)),
                false => Content::Later,
            };
        }
        Ok(item)
    }))
}

/// Returns a running service's files as they are when they are read.
pub(super) fn live(tree: &Arc<Tree>, stored: &Arc<StoredFiles>) -> Items {
    let (entries, tree, stored) = (tree.walk(), tree.clone(), stored.clone());
    let item = move |entry: Entry| -> Result<Option<Item>, Fault> {
        if !entry.stat.is_file() || stored.has(&entry) {
            return Ok(Some(Item::new(&entry, true, Content::Stored)));
        }
        // The open file outlasts a rename or removal before the archiver reads it.
        let Some((file, stat)) = tree.open_file(&entry.path)? else { return Ok(None) };
        let content = Content::sized(stat.size, move || Ok(Some(file)));
        Ok(Some(Item::new(&Entry { stat, ..entry }, false, content)))
    };
    Box::new(entries.filter_map(move |entry| entry.and_then(&item).transpose()))
}

/// Returns the files of a point. None is read from its volume.
pub(super) fn listed(listing: &Arc<Listing>) -> Items {
    let listing = listing.clone();
    Box::new((0..listing.len()).map(move |index| {
        let (entry, Some(copy)) = &listing[index] else {
            return Ok(Item::new(&listing[index].0, true, Content::Stored));
        };
        let (Spooled { path, offset, is_trusted }, name) = ((**copy).clone(), entry.path.clone());
        let content = Content::sized(entry.stat.size, move || {
            let file =
                File::open(path).and_then(|mut it| it.seek(SeekFrom::Start(offset)).and(Ok(it)));
            file.map(Some).map_err(|error| unreadable(&name, error))
        });
        Ok(Item::new(entry, is_trusted, content))
    }))
}
