//! Finds the place in a log at which a reader stopped.
//!
//! A log grows at its end and is rotated away at its start. Timestamps repeat and may go back, so a
//! cursor names a line by its timestamp and content, and never relies on their order.

use jaco_endpoints::LogCursor;
use jaco_endpoints::view::LogLine;

/// The bytes of a line that identify it. The saved lines of a removed container keep more.
const HASHED_BYTES: usize = 1_024;

/// Returns the cursor after `line`, which follows `cursor` in its log.
pub(super) fn advance(cursor: Option<&LogCursor>, line: &LogLine) -> LogCursor {
    match cursor {
        Some(cursor) if cursor.ts == line.ts => {
            LogCursor { count: cursor.count.saturating_add(1), ..cursor.clone() }
        }
        _ => LogCursor { ts: line.ts.clone(), first: hash(line), count: 1 },
    }
}

/// FNV-1a, which every version computes alike.
pub(super) fn hash(line: &LogLine) -> u32 {
    let bytes = line.stream.as_str().bytes().chain(line.line.bytes().take(HASHED_BYTES));
    bytes.fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

/// Returns true for the line from which `cursor` counts.
pub(super) fn is_anchor(cursor: &LogCursor, line: &LogLine) -> bool {
    cursor.ts == line.ts && cursor.first == hash(line)
}

/// Skips the lines of a log that a reader already has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Skip {
    /// Up to the cursor, whose anchor must be among the next `within` lines.
    ToAnchor {
        cursor: LogCursor,
        within: u64,
    },
    /// The rest of the lines that the cursor counts.
    Counted {
        ts: String,
        left: u64,
    },
    /// Up to the first later line, because the log no longer has the cursor's anchor.
    Through {
        ts: String,
    },
    Nothing,
}

/// The decision about one line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Old,
    New,
    /// The log has moved on since the anchor was seen, so the search must start again.
    Missed,
}

impl Skip {
    pub(super) fn judge(&mut self, line: &LogLine) -> Verdict {
        match self {
            Skip::ToAnchor { cursor, .. } if is_anchor(cursor, line) => {
                let left = cursor.count.saturating_sub(1);
                *self = Skip::Counted { ts: line.ts.clone(), left };
            }
            Skip::ToAnchor { within: 0 | 1, .. } => return Verdict::Missed,
            Skip::ToAnchor { within, .. } => *within -= 1,
            Skip::Counted { ts, left } if *left > 0 && *ts == line.ts => *left -= 1,
            // Timestamps have a fixed width, so they compare as text.
            Skip::Through { ts } if line.ts <= *ts => {}
            Skip::Counted { .. } | Skip::Through { .. } | Skip::Nothing => {
                *self = Skip::Nothing;
                return Verdict::New;
            }
        }
        Verdict::Old
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Groups of lines with one timestamp each. The clock goes back and forth between them, and
    /// the texts repeat.
    fn log() -> impl Strategy<Value = Vec<LogLine>> {
        let times = Just(Vec::from_iter(10..22)).prop_shuffle();
        let groups = prop::collection::vec(prop::collection::vec("[ab]", 1..4), 1..12);
        (times, groups).prop_map(|(times, groups)| {
            let line = |ts: u8, line| LogLine { ts: ts.to_string(), line, ..LogLine::default() };
            let group =
                |(ts, texts): (u8, Vec<_>)| texts.into_iter().map(move |text| line(ts, text));
            times.into_iter().zip(groups).flat_map(group).collect()
        })
    }

    fn cursor_after(lines: &[LogLine]) -> LogCursor {
        lines.iter().fold(None, |cursor, line| Some(advance(cursor.as_ref(), line))).unwrap()
    }

    proptest! {
        #[test]
        fn a_reader_goes_on_exactly_where_it_stopped(
            log in log(),
            stop in any::<prop::sample::Index>(),
            rotated in any::<prop::sample::Index>(),
        ) {
            let (had, rest) = log.split_at(stop.index(log.len()) + 1);
            let cursor = cursor_after(had);
            let anchor = had.len() - cursor.count as usize;
            let kept = &log[rotated.index(anchor + 1)..];
            let mut skip = Skip::ToAnchor { cursor, within: kept.len() as u64 };
            let new = kept.iter().filter(|line| skip.judge(line) == Verdict::New);
            prop_assert_eq!(Vec::from_iter(new.cloned()), rest);
        }

        #[test]
        fn a_missing_anchor_is_noticed(log in log()) {
            let cursor = LogCursor { ts: "99".into(), ..cursor_after(&log) };
            let mut skip = Skip::ToAnchor { cursor, within: log.len() as u64 };
            let verdicts = Vec::from_iter(log.iter().map(|line| skip.judge(line)));
            prop_assert!(!verdicts.contains(&Verdict::New));
            prop_assert_eq!(verdicts.last(), Some(&Verdict::Missed));
        }
    }
}
