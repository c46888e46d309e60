//! Drops the lines of a stream that do not match, which the nodes do only for the history.
//!
//! A follower finds its place in a log by all its lines, so its node sends them all.

use jaco_endpoints::{LogEvent, LogPosition, LogPositions};
use jaco_inspect::LineFilter;

/// The filter of one stream.
pub(super) struct Grep {
    filter: LineFilter,
    /// The positions after dropped lines. Without them a client would resume at its last match,
    /// which may be rotated away by then.
    unsent: LogPositions,
}

impl Grep {
    pub(super) fn new(filter: LineFilter) -> Grep {
        Grep { filter, unsent: LogPositions::new() }
    }

    pub(super) fn pass(&mut self, event: LogEvent) -> Option<LogEvent> {
        match event {
            LogEvent::Line { line, instance, cursor } => {
                if self.filter.is_match(&line.line) {
                    self.unsent.remove(&instance);
                    return Some(LogEvent::Line { line, instance, cursor });
                }
                self.unsent.insert(instance, LogPosition::After(cursor));
                None
            }
            LogEvent::Positions(changed) => {
                self.unsent.extend(changed);
                Some(LogEvent::Positions(std::mem::take(&mut self.unsent)))
            }
            other => Some(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::LogCursor;
    use jaco_endpoints::view::LogLine;

    #[test]
    fn the_position_passes_dropped_lines_and_never_goes_back() {
        let cursor = |count| LogCursor { ts: String::new(), first: 0, count };
        let line = |text: &str, count| {
            let line = LogLine { line: text.into(), ..LogLine::default() };
            LogEvent::Line { line, instance: "a".into(), cursor: cursor(count) }
        };
        let beat = || LogEvent::Positions(LogPositions::new());
        let mut grep = Grep::new(LineFilter::new("yes").unwrap());
        let events = [line("no", 1), beat(), line("no", 2), line("yes", 3), beat()];
        let passed = Vec::from_iter(events.into_iter().filter_map(|event| grep.pass(event)));
        let moved = LogEvent::Positions([("a".into(), LogPosition::After(cursor(1)))].into());
        assert_eq!(passed, [moved, line("yes", 3), beat()]);
    }
}
