//! Words the warnings about missing lines, and sums up those that would flood the output.

use super::Source;
use crate::logs::reader::describe_gap;
use crate::logs::{MissingLines, gap};
use jaco_model::Fault;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// The number of single warnings for each service and reason.
const REPORTED_MAX: u64 = 5;

/// The gaps so far, by service and reason.
#[derive(Default)]
pub(super) struct Gaps(RefCell<BTreeMap<(String, String), Tally>>);

/// The number of gaps, and the time of those that were not reported.
#[derive(Default)]
struct Tally {
    count: u64,
    from: Option<String>,
    to: Option<String>,
}

impl Gaps {
    /// Returns the warning, unless the gap is left to the summary.
    pub(super) fn add(&self, source: &Source, missing: MissingLines) -> Option<Fault> {
        let MissingLines { from, to, reason, is_dropped } = missing;
        let service = format!("{}/{}", source.key.deployment, source.key.service);
        let mut tallies = self.0.borrow_mut();
        let tally = tallies.entry((service, reason.clone())).or_default();
        tally.count += 1;
        if tally.count <= REPORTED_MAX {
            let claim = claim(source, is_dropped);
            return Some(source.about(describe_gap(
                &claim,
                from.as_deref(),
                to.as_deref(),
                &reason,
            )));
        }
        tally.from = tally.from.take().into_iter().chain(from).min();
        tally.to = tally.to.take().max(to);
        None
    }

    pub(super) fn summaries(&self) -> Vec<Fault> {
        let tallies = self.0.take().into_iter().filter(|(_, tally)| tally.count > REPORTED_MAX);
        Vec::from_iter(tallies.map(|((service, reason), Tally { count, from, to })| {
            let name = format!("{service} ({} more of its logs)", count - REPORTED_MAX);
            gap(&name, from.as_deref(), to.as_deref(), &reason)
        }))
    }
}

fn claim(source: &Source, is_dropped: bool) -> String {
    let Source { key, host, .. } = source;
    if !is_dropped {
        return format!("lines of {} on {host} may be missing", key.instance);
    }
    if source.is_run {
        return format!(
            "lines of runs of {}/{} on {host} are missing",
            key.deployment, key.service
        );
    }
    format!("lines of {} on {host} are missing", key.instance.replica)
}
