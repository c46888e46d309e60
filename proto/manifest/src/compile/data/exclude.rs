//! Decodes the patterns of `backup.exclude` and `standby.exclude`, and compares them with the mounts.

use crate::Reason;
use crate::compile::decode::context::{Context, Fields, Item, Location, Spanned};
use std::path::Path;

/// The errors for a pattern that leaves no file.
pub(super) const EMPTY_BACKUP: &str =
    "omits every file; for a backup of only a dump, set files: false";
pub(super) const EMPTY_STANDBY: &str =
    "omits every file; list only the files that the service can start without";

/// Decodes `exclude`. `if_empty` is the error for a pattern that leaves no file.
pub(super) fn decode(
    cx: &mut Context,
    fields: &Fields<'_>,
    if_empty: &str,
) -> Vec<Spanned<String>> {
    let entries = fields.one_or_many("exclude");
    entries.iter().filter_map(|entry| pattern(cx, entry, if_empty)).collect()
}

fn pattern(cx: &mut Context, item: &Item<'_>, if_empty: &str) -> Option<Spanned<String>> {
    let text = item.non_blank(cx)?;
    let names = || text.split('/').filter(|name| !name.is_empty());
    let message = if text.starts_with('!') {
        "a pattern cannot be negated; list only what to omit"
    } else if text.contains(['{', '\\']) {
        "a pattern has only the wildcards *, **, ? and […]; write ? for a brace or backslash"
    } else if has_open_bracket(&text) {
        "a [ is never closed; write [[] for the character"
    } else if names().any(|name| name.contains("**") && name != "**") {
        "** must be a whole name, as in a/**/b"
    } else if names().any(|name| matches!(name, "." | "..")) {
        "a pattern cannot have . or .. as a name; write a name, or a path in the container"
    } else if names().all(|name| name.chars().all(|c| c == '*')) {
        if_empty
    } else {
        return Some(item.spanned(text));
    };
    cx.reject(&item.location, Reason::Format, message)
}

/// Returns true if a set of characters has no end. Its first character may be `]`.
fn has_open_bracket(mut pattern: &str) -> bool {
    while let Some((_, set)) = pattern.split_once('[') {
        let mut characters = set.strip_prefix('!').unwrap_or(set).chars();
        characters.next();
        let Some((_, rest)) = characters.as_str().split_once(']') else { return true };
        pattern = rest;
    }
    false
}

/// Compares the part of an absolute pattern before its first wildcard with the paths of the mounts.
/// Without any, the data is in the volumes of an image, whose paths are unknown here.
pub(super) fn check(
    cx: &mut Context,
    pattern: &str,
    location: &Location,
    targets: &[&Path],
    if_empty: &str,
) {
    if targets.is_empty() {
        return;
    }
    let is_literal = |path: &&Path| !path.to_string_lossy().contains(['*', '?', '[']);
    let start = Path::new(pattern).ancestors().find(is_literal);
    let Some(start) = start.filter(|path| path.has_root()) else { return };
    if targets.iter().all(|target| target.starts_with(pattern)) {
        cx.fail(location, Reason::Conflict, if_empty);
    } else if !targets.iter().any(|target| target.starts_with(start) || start.starts_with(target)) {
        let message = "matches nothing: a pattern that starts with / is a path in the container";
        cx.warn(location, message);
    }
}
