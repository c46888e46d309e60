//! The lines around the matches of a search, as grep's `-A` and `-B` select them.

use crate::view::LogLine;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The numbers of lines before and after each match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct LineContext {
    pub before: u64,
    pub after: u64,
}

/// Takes the lines of one log, and passes the matches with their context.
#[derive(Debug)]
pub struct ContextWindow {
    context: LineContext,
    /// The lines that a match would pass along, oldest first.
    held: VecDeque<LogLine>,
    held_bytes: usize,
    held_max_bytes: usize,
    /// The number of lines that still belong to the last match.
    after: u64,
    dropped: u64,
}

impl ContextWindow {
    /// Lines that do not fit into `held_max_bytes` are passed in case a match follows.
    pub fn new(context: LineContext, held_max_bytes: usize) -> ContextWindow {
        let held = VecDeque::new();
        ContextWindow { context, held, held_bytes: 0, held_max_bytes, after: 0, dropped: 0 }
    }

    /// Returns the lines that pass now, in their order.
    pub fn push(&mut self, line: LogLine, is_match: bool) -> Vec<LogLine> {
        self.held_bytes += size(&line);
        self.held.push_back(line);
        if is_match || self.after > 0 {
            self.after = if is_match { self.context.after } else { self.after - 1 };
            self.held_bytes = 0;
            return self.held.drain(..).collect();
        }
        if self.held.len() as u64 > self.context.before {
            self.take_oldest();
            self.dropped += 1;
        }
        let mut passed = Vec::new();
        while self.held_bytes > self.held_max_bytes {
            passed.extend(self.take_oldest());
        }
        passed
    }

    /// Returns the number of lines that will never pass.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    fn take_oldest(&mut self) -> Option<LogLine> {
        self.held.pop_front().inspect(|line| self.held_bytes -= size(line))
    }
}

fn size(line: &LogLine) -> usize {
    size_of::<LogLine>() + line.line.len()
}
