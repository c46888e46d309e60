//! Repeats the attempts at a recovery point for which nothing is paused.
//!
//! An attempt reads the changed files, and then checks that no file has changed meanwhile, as an
//! optimistic transaction does. [`QuiescentPoint`] has the proof. Most writers leave gaps of some
//! milliseconds, so a few attempts usually meet one.

use super::scan::Meter;
use super::{Scan, SourceAgent, SourceHost};
use jaco_model::Fault;
use jaco_refresh::{Attempt, Database, Effort, EntryPath, Listing, QuiescentPoint, Selection};
use jaco_wire::agent::WalCutoff;
use std::time::Duration;

/// After this time, a further write to an entry that has just changed gets another timestamp.
const RETRY: Duration = Duration::from_millis(30);

/// The files that a recovery point leaves to the WAL.
#[derive(Clone, Copy)]
pub(super) enum Omitted<'a> {
    Nothing,
    /// The directories of a database whose WAL is shipped.
    Shipped(&'a [EntryPath]),
    /// A database whose WAL is streamed.
    Streamed(&'a Database),
}

/// The result of all attempts of one scan.
pub(super) enum Attempted {
    /// The standby has all but the seal. A file point has a cut-off LSN, unless shipping has ended.
    Sent {
        cutoff: Option<WalCutoff>,
    },
    Busy,
}

pub(super) async fn attempt(
    agent: &mut SourceAgent<'_, impl SourceHost>,
    scan: &mut Scan<'_>,
    mut point: QuiescentPoint,
    omitted: Omitted<'_>,
) -> Result<Attempted, Fault> {
    scan.has_attempted_point = true;
    let host = agent.host;
    let side = &mut agent.standby.side;
    let (covered, database): (&[EntryPath], _) = match omitted {
        Omitted::Nothing => (&[], None),
        Omitted::Shipped(directories) => (directories, None),
        Omitted::Streamed(database) => (&[], Some(database)),
    };
    let files = Selection::outside(host.files(), database);
    let is_file_point = point.is_files_only();
    let meter = Meter::start(host);
    let mut first_failure = None;
    let busy_entry = loop {
        let mut cutoff = None;
        let mut at_instant = || {
            if is_file_point {
                cutoff = agent.shipper.cutoff();
            }
        };
        let attempt = side.attempt(&point, &files, &mut at_instant, host.pipe())?;
        host.yield_now().await;
        let (busy_entry, is_outdated) = match attempt {
            Attempt::Sent => return Ok(Attempted::Sent { cutoff }),
            Attempt::Disturbed(path) => (path, false),
            Attempt::Outdated(path) => (path, true),
        };
        // The first attempt does not count. On a slow disk, its flushes would leave no time for another.
        let now = host.uptime();
        let effort =
            Effort { elapsed: now - *first_failure.get_or_insert(now), ..meter.effort(host) };
        let has_time = effort.allows_attempt(agent.earlier.listing_time);
        // A forced point pauses at once, because WAL protects nothing until it has a point to continue.
        if scan.order.is_forced || side.is_unprepared(scan.order.now) || !has_time {
            break busy_entry;
        }
        if is_outdated {
            // Two listings of a large tree would take as much memory as the index.
            drop(point);
            point = side.begin_quiescent(Listing::of(&files)?, covered)?;
        } else {
            host.sleep(RETRY).await;
        }
        if point.is_files_only() != is_file_point {
            break busy_entry;
        }
    };
    scan.busy_entry = Some(busy_entry);
    Ok(Attempted::Busy)
}
