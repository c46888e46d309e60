//! The things that users rely on, as lists in this directory: one thing a line, `owner: thing`.
//!
//! Tests of several crates include this file and make their list from the code. A line that is gone
//! or says something else fails them; a new one passes, and `UPDATE_GOLDEN=1` adds it to the list.
//! Only a line that has come to allow more, such as a wider range, is changed by hand.

use std::collections::BTreeSet;
use std::path::Path;

/// Last words of lines that promise less than the line without them. They may go and not come.
const LIMITS: [&str; 4] = [" ignored", " optional", " privileged", " required"];

/// Compares what the code has with a list of this directory.
pub(crate) fn check(list: &str, found: BTreeSet<String>) {
    let above = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors();
    let directory = above.map(|path| path.join("tests/interface")).find(|path| path.is_dir());
    let path = directory.unwrap().join(list);
    let known = std::fs::read_to_string(&path).unwrap_or_default();
    let faults = faults(&known, &found);
    assert!(faults.is_empty(), "{list}: users rely on what this changes:\n{}", faults.join("\n"));
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let lines = found.iter().map(|line| format!("{line}\n"));
        std::fs::write(&path, lines.collect::<String>()).unwrap();
    }
}

/// Lines of the list that hold no more, and new ones that break what worked without them.
pub(crate) fn faults(known: &str, found: &BTreeSet<String>) -> Vec<String> {
    let without_limit = |line: &str| {
        LIMITS.iter().find_map(|limit| line.strip_suffix(limit)).unwrap_or(line).to_owned()
    };
    let holds = |line: &str| found.contains(line) || found.contains(&without_limit(line));
    let gone = known.lines().filter(|line| !holds(line)).map(|line| format!("gone: {line}"));

    let owner = |line: &str| line.split(": ").next().unwrap_or_default().to_owned();
    let owners: BTreeSet<String> = known.lines().map(owner).collect();
    let known: BTreeSet<&str> = known.lines().collect();
    // A daemon from before an update refuses what it does not know in the body of a request.
    let is_demand = |line: &str| {
        line.ends_with(" required")
            || owner(line).ends_with(" body") && !line.ends_with(" optional")
    };
    let added = found.iter().filter(|line| !known.contains(line.as_str()));
    // Nobody has to send a new optional object, so its fields demand nothing.
    let new_objects: Vec<_> =
        added.clone().filter_map(|line| line.strip_suffix(" object optional")).collect();
    let added =
        added.filter(|line| !new_objects.iter().any(|it| line.starts_with(&format!("{it}."))));
    let added = added.filter(|line| owners.contains(&owner(line)) && is_demand(line));
    gone.chain(added.map(|line| format!("not optional: {line}"))).collect()
}
