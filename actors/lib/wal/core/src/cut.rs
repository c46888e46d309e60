//! Finds the place in stored WAL at which a restore to a time ends, and checks the result (ADR 0121).
//!
//! The time is compared only with those in the WAL, which come from the server's own clock. The time of a
//! backup is in cluster time, so it does not show which commits that backup has.

use crate::WalSpan;
use crate::records::{Outcome, Records, Segments};
use jaco_model::{ErrorCode, Fault, WallMs};

/// A transaction reads the clock shortly before it writes its record, so concurrent ones are slightly out
/// of order. A greater step backwards shows that the clock was set back.
const DISORDER_MICROS_MAX: i64 = 1_000_000;

/// The result of [`find_cut`].
#[derive(Debug, PartialEq, Eq)]
pub enum CutSearch {
    Found(WalSpan),
    /// The earlier backup already has later commits. This is the first whole second that has them all.
    Passed(WallMs),
}

/// Finds the WAL with exactly the commits up to `until`. `segments` has the WAL of `later`. Preparing a
/// transaction counts as a commit, and so does its rollback.
///
/// It ends with the last such commit, and not just before the next. A `DROP DATABASE` removes its files
/// by a record before its commit. It never ends before `earlier`, on whose WAL the data files may depend.
pub fn find_cut(
    segments: &mut dyn Segments,
    earlier: &WalSpan,
    later: &WalSpan,
    until: WallMs,
) -> Result<CutSearch, Fault> {
    // The end of a span omits the zeros with which its last record may end, so the start counts.
    let is_in_earlier = |outcome: Outcome| outcome.start < earlier.end;
    // The last commit of `earlier` may be in any segment. It is not needed if the next one is in time.
    let first = Records::begin(segments, later, earlier.last_segment())?.next_outcome()?;
    let is_enough = first.is_some_and(|first| is_in_earlier(first) || !is_after(first, until));
    let segment = if is_enough { earlier.last_segment() } else { earlier.start };

    let mut records = Records::begin(segments, later, segment)?;
    let mut end = earlier.end;
    let mut passed_micros: Option<i64> = None;
    while let Some(outcome) = records.next_outcome()? {
        if passed_micros.is_some_and(|passed| passed - outcome.micros > DISORDER_MICROS_MAX) {
            return Err(clock_was_set_back(until));
        }
        if !is_after(outcome, until) {
            end = end.max(outcome.end);
        } else if is_in_earlier(outcome) {
            passed_micros = passed_micros.max(Some(outcome.micros));
        } else {
            break;
        }
    }
    Ok(match passed_micros {
        Some(micros) => {
            CutSearch::Passed(WallMs(micros.unsigned_abs().div_ceil(1_000_000) * 1_000))
        }
        None => CutSearch::Found(later.cut_at(end)),
    })
}

/// Fails unless a recovery that is at the start of `span` reaches its end, and meets no commit after
/// `until` on the way.
pub fn check_cut(segments: &mut dyn Segments, span: &WalSpan, until: WallMs) -> Result<(), Fault> {
    let mut records = Records::begin(segments, span, span.start)?;
    while let Some(outcome) = records.next_outcome()? {
        // In a repository, the last segment goes on after the cut.
        if outcome.start < span.end && is_after(outcome, until) {
            return Err(clock_was_set_back(until));
        }
    }
    Ok(())
}

fn is_after(outcome: Outcome, time: WallMs) -> bool {
    outcome.micros > time.0.cast_signed().saturating_mul(1_000)
}

fn clock_was_set_back(until: WallMs) -> Fault {
    let message = format!(
        "PostgreSQL's clock was set back, so no point of its WAL has exactly the commits up to {until}"
    );
    let hint =
        "choose another time, or give `--at` the id of a backup, which is then taken as it is";
    Fault::new(ErrorCode::RestoreFailed, message).with("hint", hint)
}
