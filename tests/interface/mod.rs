//! Compatibility checks for the public interface, which the lists in this directory record as one
//! `owner: item` per line.
//!
//! Tests of several crates include this file and generate their list from the code. A removed or
//! changed line fails the test. A new line passes, and `UPDATE_GOLDEN=1` adds it to the list. Edit
//! a line by hand only to make it more permissive, such as a wider range.

use std::collections::BTreeSet;
use std::path::Path;

/// Suffixes that restrict what a line guarantees. They may be removed but never added.
const LIMITS: [&str; 4] = [" ignored", " optional", " privileged", " required"];

/// Panics if `found`, generated from the code, is incompatible with the file `list`.
pub(crate) fn check(list: &str, found: BTreeSet<String>) {
    check_part(list, found, |_| true);
}

/// Like [`check`], for a list whose other lines another crate generates.
pub(crate) fn check_part(list: &str, mut found: BTreeSet<String>, is_own: fn(&str) -> bool) {
    let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let directory = above.map(|path| path.join("tests/interface")).find(|path| path.is_dir());
    let directory = directory.unwrap();
    // The other crate's test may be rewriting the list.
    let lock = std::fs::File::open(&directory).unwrap();
    lock.lock().unwrap();
    let path = directory.join(list);
    let known = std::fs::read_to_string(&path).unwrap_or_default();
    found.extend(known.lines().filter(|line| !is_own(line)).map(str::to_owned));
    let faults = breaking_changes(&known, &found);
    assert!(faults.is_empty(), "{list}: users rely on what this changes:\n{}", faults.join("\n"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let lines = found.iter().map(|line| format!("{line}\n"));
        std::fs::write(&path, lines.collect::<String>()).unwrap();
    }
}

/// Returns the recorded lines that no longer hold, and the new lines that break existing users.
pub(crate) fn breaking_changes(known: &str, found: &BTreeSet<String>) -> Vec<String> {
    let without_limit = |line: &str| {
        LIMITS.iter().find_map(|limit| line.strip_suffix(limit)).unwrap_or(line).to_owned()
    };
    let holds = |line: &str| found.contains(line) || found.contains(&without_limit(line));
    let gone = known.lines().filter(|line| !holds(line)).map(|line| format!("gone: {line}"));

    let owner = |line: &str| line.split(": ").next().unwrap_or_default().to_owned();
    let owners: BTreeSet<String> = known.lines().map(owner).collect();
    let known: BTreeSet<&str> = known.lines().collect();
    // An older daemon rejects unknown fields in a request body.
    let is_demand = |line: &str| {
        line.ends_with(" required")
            || owner(line).ends_with(" body") && !line.ends_with(" optional")
    };
    let added = found.iter().filter(|line| !known.contains(line.as_str()));
    // Older programs omit a new object or list that is not required, so its fields break nothing.
    let prefix = |line: &String| {
        let line = line.strip_suffix(" optional").unwrap_or(line);
        match line.strip_suffix(" list of object") {
            Some(list) => Some(format!("{list}[].")),
            None => Some(format!("{}.", line.strip_suffix(" object")?)),
        }
    };
    let new_objects: Vec<_> = added.clone().filter_map(prefix).collect();
    let added = added.filter(|line| !new_objects.iter().any(|object| line.starts_with(object)));
    let added = added.filter(|line| owners.contains(&owner(line)) && is_demand(line));
    gone.chain(added.map(|line| format!("not optional: {line}"))).collect()
}
