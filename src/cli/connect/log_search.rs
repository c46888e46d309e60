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

/// More lines than this are shown even if their group goes on.
const HELD_LINES_MAX: usize = 1_000;

/// The search of one command.
pub(crate) struct LogSearch {
    pattern: Regex,
    context: LineContext,
    /// A follower shows each line at once, even if that puts another log's line inside a group.
    is_following: bool,
    logs: BTreeMap<String, Log>,
    /// The log of the last shown line, and the number of its lines that were dropped until then.
    last: Option<(String, u64)>,
    group: u64,
}

struct Log {
    window: ContextWindow,
    /// The found lines that wait for the rest of their group, and whether each is a match.
    held: Vec<(LogLine, bool)>,
}

/// Returns the context to ask the nodes for. The line that is then dropped before a match shows
/// that a new group begins.
pub(crate) fn requested_context(context: LineContext) -> LineContext {
    LineContext { before: context.before.saturating_add(1), ..context }
}

impl LogSearch {
    pub(crate) fn new(pattern: Regex, context: LineContext, is_following: bool) -> LogSearch {
        LogSearch { pattern, context, is_following, logs: BTreeMap::new(), last: None, group: 0 }
    }

    /// Takes the next line of the log `name`, and returns the lines to show now.
    pub(crate) fn push(&mut self, name: &str, line: LogLine) -> Vec<FoundLine> {
        let log = self.logs.entry(name.to_owned()).or_insert_with(|| Log {
            window: ContextWindow::new(self.context, usize::MAX),
            held: Vec::new(),
        });
        let is_match = self.pattern.is_match(&line.line);
        log.held.extend(log.window.push(line, is_match).into_iter().map(|line| (line, false)));
        if is_match && let Some((_, newest_is_match)) = log.held.last_mut() {
            *newest_is_match = true;
        }
        let after_match = log.held.iter().rev().position(|(_, is_match)| *is_match);
        let lacks_lines = after_match.is_some_and(|count| count < self.context.after as usize);
        if lacks_lines && !self.is_following && log.held.len() < HELD_LINES_MAX {
            return Vec::new();
        }
        self.release(name)
    }

    /// Returns the groups whose logs have ended within them.
    pub(crate) fn finish(mut self) -> Vec<FoundLine> {
        let names = Vec::from_iter(self.logs.keys().cloned());
        names.iter().flat_map(|name| self.release(name)).collect()
    }

    fn release(&mut self, name: &str) -> Vec<FoundLine> {
        let Some(log) = self.logs.get_mut(name).filter(|log| !log.held.is_empty()) else {
            return Vec::new();
        };
        let place = Some((name.to_owned(), log.window.dropped()));
        if place != self.last {
            self.last = place;
            self.group += 1;
        }
        let group = self.group;
        log.held.drain(..).map(|(line, is_match)| FoundLine { line, is_match, group }).collect()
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
        let mut search = LogSearch::new(Regex::new("x").unwrap(), context, false);
        let push = |line: LogLine| search.push(&line.line[..1], line.clone());
        let found = Vec::from_iter(lines.into_iter().flat_map(push));
        let all = found.into_iter().chain(search.finish());
        let checked =
            all.inspect(|found| assert_eq!(found.is_match, found.line.line.contains('x')));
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
    fn a_group_has_the_lines_of_one_log_and_stays_together() {
        let lines = ["a1", "b1", "a2x", "b2", "b3x", "a3", "a4", "b4"].map(line);
        let found = search(lines.into(), LineContext { before: 1, after: 1 });
        let wanted = [(1, "a1"), (1, "a2x"), (1, "a3"), (2, "b2"), (2, "b3x"), (2, "b4")];
        assert_eq!(found, wanted.map(|(group, text)| (group, text.to_owned())));
    }
}
