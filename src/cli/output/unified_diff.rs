//! Line differences in the unified format of diff(1).
//!
//! `similar::TextDiff` prints the same format, but links every algorithm of that crate, which adds
//! 0.5 MB to the binary.

use similar::algorithms::{Capture, Compact, Replace, myers};
use similar::{DiffOp, group_diff_ops};
use std::ops::Range;

/// Unchanged lines before and after each change.
const CONTEXT_LINES: usize = 3;

/// Compares two texts, each given with its label. Returns an empty string if they are equal.
pub(crate) fn unified_diff(old: (&str, &str), new: (&str, &str)) -> String {
    let labels = format!("--- {}\n+++ {}\n", old.0, new.0);
    let [old, new] = [old.1, new.1].map(|text| text.split_inclusive('\n').collect::<Vec<_>>());
    let mut edits = Compact::new(Replace::new(Capture::new()), &old, &new);
    let Ok(()) = myers::diff(&mut edits, &old, 0..old.len(), &new, 0..new.len());
    let hunks = group_diff_ops(edits.into_inner().into_inner().into_ops(), CONTEXT_LINES);
    let hunks: String = hunks.iter().filter_map(|edits| hunk(edits, &old, &new)).collect();
    if hunks.is_empty() { hunks } else { labels + &hunks }
}

fn hunk(edits: &[DiffOp], old: &[&str], new: &[&str]) -> Option<String> {
    let first = edits.first()?;
    let last = edits.last()?;
    let old_lines = line_range(first.old_range().start..last.old_range().end);
    let new_lines = line_range(first.new_range().start..last.new_range().end);
    let mut text = format!("@@ -{old_lines} +{new_lines} @@\n");
    for change in edits.iter().flat_map(|edit| edit.iter_changes(old, new)) {
        text += &format!("{}{}", change.tag(), change.value());
        if !text.ends_with('\n') {
            text += "\n\\ No newline at end of file\n";
        }
    }
    Some(text)
}

fn line_range(lines: Range<usize>) -> String {
    match lines.len() {
        // An empty range is named after the line before it.
        0 => format!("{},0", lines.start),
        1 => lines.end.to_string(),
        count => format!("{},{count}", lines.start + 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;

    #[test]
    fn the_output_equals_that_of_the_diff_program() {
        let numbers: String = (1..=20).map(|number| format!("{number}\n")).collect();
        let two_hunks = numbers.replacen("2\n", "two\n", 1).replace("18\n", "");
        let dir = tempfile::tempdir().unwrap();
        for (old, new) in [
            ("a\n", "a\n"),
            ("", "a\nb\n"),
            ("a\n", ""),
            ("a\nb", "a\nb\n"),
            ("a\r\nb\r\n", "a\r\nc\r\n"),
            (&numbers, &two_hunks),
        ] {
            std::fs::write(dir.path().join("old"), old).unwrap();
            std::fs::write(dir.path().join("new"), new).unwrap();
            let args = ["-u", "--label", "x 1", "--label", "x 2", "old", "new"];
            let expected = Command::new("diff").args(args).current_dir(&dir).output().unwrap();
            let expected = String::from_utf8(expected.stdout).unwrap();
            assert_eq!(unified_diff(("x 1", old), ("x 2", new)), expected);
        }
    }
}
