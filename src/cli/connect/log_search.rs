//! Applies `--grep` with `-A`, `-B` and `-C` to the lines of many logs.
//!
//! A node drops what it can, but may send any further lines. So the result is decided here.

use jaco_endpoints::view::LogLine;
use jaco_endpoints::{ContextWindow, LineContext};
use regex_lite::Regex;
use serde::Serialize;
use std::collections::BTreeMap;

/// A match, or a line near one.
#[derive(Debug, Serialize)]
pub(crate) struct FoundLine {
    #[serde(flatten)]
    pub(crate) line: LogLine,
    #[serde(rename = "match")]
    pub(crate) is_match: bool,
    /// Counts from 1. The lines of a group follow each other directly in one log.
    pub(crate) group: u64,
}

/// The search of one command.
pub(crate) struct LogSearch {
    pattern: Regex,
    context: LineContext,
    windows: BTreeMap<String, ContextWindow>,
    /// The log of the last found line, and the number of its lines that were dropped until then.
    last: Option<(String, u64)>,
    group: u64,
}

/// Returns the context to ask the nodes for. The line that is then dropped before a match shows
/// that a new group begins.
pub(crate) fn requested_context(context: LineContext) -> LineContext {
    LineContext { before: context.before.saturating_add(1), ..context }
}

impl LogSearch {
    pub(crate) fn new(pattern: Regex, context: LineContext) -> LogSearch {
        LogSearch { pattern, context, windows: BTreeMap::new(), last: None, group: 0 }
    }

    /// Takes the next line of `log`, and returns the lines to show now.
    pub(crate) fn push(&mut self, log: &str, line: LogLine) -> Vec<FoundLine> {
        let window = self.windows.entry(log.to_owned());
        let window = window.or_insert_with(|| ContextWindow::new(self.context, usize::MAX));
        let is_match = self.pattern.is_match(&line.line);
        let lines = window.push(line, is_match);
        let Some(newest) = lines.len().checked_sub(1) else { return Vec::new() };
        let place = Some((log.to_owned(), window.dropped()));
        if place != self.last {
            self.last = place;
            self.group += 1;
        }
        let group = self.group;
        let found =
            |(index, line)| FoundLine { line, is_match: is_match && index == newest, group };
        lines.into_iter().enumerate().map(found).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(text: &str) -> LogLine {
        LogLine { line: text.to_owned(), ..LogLine::default() }
    }

    /// Searches for `x`, and returns the group and text of each line. A text begins with its log.
    fn search(lines: Vec<LogLine>, context: LineContext) -> Vec<(u64, String)> {
        let mut search = LogSearch::new(Regex::new("x").unwrap(), context);
        let found = lines.into_iter().flat_map(|line| search.push(&line.line[..1], line.clone()));
        let checked =
            found.inspect(|found| assert_eq!(found.is_match, found.line.line.contains('x')));
        checked.map(|found| (found.group, found.line.line)).collect()
    }

    /// The definition of grep: a line is shown if it is near a match, and a hole ends a group.
    fn grep(lines: &[LogLine], LineContext { before, after }: LineContext) -> Vec<(u64, String)> {
        let is_shown = |index: usize| {
            let mut near = lines
                .iter()
                .take(index + before as usize + 1)
                .skip(index.saturating_sub(after as usize));
            near.any(|line| line.line.contains('x'))
        };
        let mut group = 0;
        let shown = (0..lines.len()).filter(|index| is_shown(*index)).map(|index| {
            group += u64::from(index == 0 || !is_shown(index - 1));
            (group, lines[index].line.clone())
        });
        shown.collect()
    }

    #[test]
    fn every_short_log_gives_the_result_of_grep_whatever_its_node_drops() {
        for matches in 0..1_u32 << 8 {
            let mark = |index: u32| if matches & (1 << index) == 0 { "" } else { "x" };
            let lines =
                Vec::from_iter((0..8).map(|index| line(&format!("a{index}{}", mark(index)))));
            for (before, after) in [(0, 0), (0, 2), (1, 1), (2, 0), (9, 1)] {
                let context = LineContext { before, after };
                let wanted = grep(&lines, context);
                assert_eq!(search(lines.clone(), context), wanted);
                for held_max_bytes in [0, 2 * size_of::<LogLine>(), usize::MAX] {
                    let mut node = ContextWindow::new(requested_context(context), held_max_bytes);
                    let sent = lines
                        .iter()
                        .flat_map(|line| node.push(line.clone(), line.line.contains('x')));
                    assert_eq!(search(sent.collect(), context), wanted);
                }
            }
        }
    }

    #[test]
    fn a_group_has_the_lines_of_one_log() {
        let lines = ["a1", "b1", "a2x", "b2", "b3x", "a3", "a4", "b4"].map(line);
        let found = search(lines.into(), LineContext { before: 1, after: 1 });
        let wanted = [(1, "a1"), (1, "a2x"), (2, "b2"), (2, "b3x"), (3, "a3"), (4, "b4")];
        assert_eq!(found, wanted.map(|(group, text)| (group, text.to_owned())));
    }
}
