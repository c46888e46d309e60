//! Generates `docs/reference/commands` and checks the examples against the parser.
//!
//! A page has the help of its command, the scopes from the table of endpoints, and the details from
//! the files in `commands_doc/notes`. `UPDATE_GOLDEN=1` rewrites the pages.

mod examples;
mod notes;
mod page;
mod scope;

use crate::help::entry::Entry;
use crate::output::unified_diff::unified_diff;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

const REFERENCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference");

#[test]
fn every_command_has_notes() {
    let commands = Entry::root().descendants();
    let wanted = commands.iter().filter(|entry| !entry.needs_subcommand());
    let mut lacking: BTreeSet<&String> = wanted.map(|entry| &entry.name).collect();
    for notes in notes::all() {
        assert!(lacking.remove(&notes.command), "{} is no command, or is twice", notes.command);
        assert!(!notes.see.is_empty(), "{notes:?} lacks `see:`");
    }
    assert!(lacking.is_empty(), "describe {lacking:?} in src/cli/commands_doc/notes");
}

#[test]
fn the_pages_are_current() {
    let directory = Path::new(REFERENCE).join("commands");
    let pages = page::all(&notes::all());
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let _ = fs::remove_dir_all(&directory);
        fs::create_dir(&directory).unwrap();
        pages.iter().for_each(|(file, text)| fs::write(directory.join(file), text).unwrap());
    }
    let files = fs::read_dir(&directory).unwrap();
    let files = files.map(|file| file.unwrap().file_name().into_string().unwrap());
    for file in files.chain(pages.keys().cloned()).collect::<BTreeSet<_>>() {
        let known = fs::read_to_string(directory.join(&file)).unwrap_or_default();
        let wanted = pages.get(&file).map_or("", String::as_str);
        assert!(
            known == wanted,
            "run `UPDATE_GOLDEN=1 cargo test -p jaco-cli commands_doc`\n{}",
            unified_diff((&file, &known), ("generated", wanted))
        );
    }
}
