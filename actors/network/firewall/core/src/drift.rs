//! Describes changes that other processes made to the table, and rate-limits repair reports.

use crate::display::element_text;
use crate::effect::Report;
use crate::types::{Chain, Ruleset};
use jaco_kit_core::Mono;
use std::time::Duration;

/// Maximum number of differences in a summary.
const MAX_LISTED: usize = 4;

/// A change that another process made to the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Drift {
    /// Time of detection.
    pub(crate) since: Mono,
    pub(crate) difference: String,
    /// Name of the process, if known.
    pub(crate) by: Option<String>,
}

/// Repairs that have not been reported yet.
#[derive(Debug, Default)]
pub(crate) struct RepairReporter {
    count: u32,
    last: Option<(Drift, Duration)>,
    reported_at: Option<Mono>,
}

impl RepairReporter {
    /// Records a completed repair.
    pub(crate) fn done(&mut self, now: Mono, drift: Drift) {
        let took = now.since(drift.since);
        self.count = self.count.saturating_add(1);
        self.last = Some((drift, took));
    }

    /// Returns the time of the next report, if there is anything to report.
    pub(crate) fn due(&self, every: Duration) -> Option<Mono> {
        self.last.as_ref()?;
        Some(self.reported_at.map_or(Mono(0), |reported_at| reported_at.plus(every)))
    }

    /// Takes the report if it is due.
    pub(crate) fn report(&mut self, now: Mono, every: Duration) -> Option<Report> {
        if self.due(every)? > now {
            return None;
        }
        let (drift, took) = self.last.take()?;
        let count = std::mem::take(&mut self.count);
        self.reported_at = Some(now);
        let Drift { difference, by, .. } = drift;
        Some(Report::Reconciled { difference, by, took, count })
    }
}

/// Summarises how `found` differs from `desired`.
pub(crate) fn difference(desired: &Ruleset, found: Option<&Ruleset>) -> String {
    let Some(found) = found else { return "the table is gone".to_owned() };
    let mut all = Vec::new();
    for (name, chain) in &desired.chains {
        match found.chains.get(name) {
            None => all.push(format!("chain {name} is gone")),
            Some(other) => compare_chains(name, chain, other, &mut all),
        }
    }
    let foreign = found.chains.keys().filter(|name| !desired.chains.contains_key(*name));
    all.extend(foreign.map(|name| format!("chain {name} is not ours")));
    for (name, set) in &desired.sets {
        let Some(other) = found.sets.get(name) else {
            all.push(format!("set {name} is gone"));
            continue;
        };
        if set.fields != other.fields {
            all.push(format!("set {name} has different fields"));
        }
        let lost = set.elements.difference(&other.elements);
        all.extend(lost.map(|element| format!("set {name} lacks {}", element_text(set, element))));
        let extra = other.elements.difference(&set.elements);
        all.extend(
            extra.map(|element| format!("set {name} also has {}", element_text(set, element))),
        );
    }
    let foreign = found.sets.keys().filter(|name| !desired.sets.contains_key(*name));
    all.extend(foreign.map(|name| format!("set {name} is not ours")));
    if desired.counters != found.counters {
        all.push("the counters differ".to_owned());
    }
    all.extend(found.foreign.iter().cloned());
    let more = all.len().saturating_sub(MAX_LISTED);
    all.truncate(MAX_LISTED);
    let named = all.join("; ");
    if more > 0 { format!("{named}; and {more} more") } else { named }
}

fn compare_chains(name: &str, desired: &Chain, found: &Chain, all: &mut Vec<String>) {
    if (desired.kind, desired.hook, desired.priority) != (found.kind, found.hook, found.priority) {
        all.push(format!("chain {name} is attached at {found} instead of {desired}"));
    }
    let listed = all.len();
    let lost = desired.rules.iter().filter(|rule| !found.rules.contains(rule));
    all.extend(lost.map(|rule| format!("chain {name} lacks: {rule}")));
    let extra = found.rules.iter().filter(|rule| !desired.rules.contains(rule));
    all.extend(extra.map(|rule| format!("chain {name} also has: {rule}")));
    if all.len() == listed && desired.rules != found.rules {
        all.push(format!("chain {name} has its rules in another order"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reordered_chain_is_listed() {
        let prefix = |len| crate::Prefix::new([10, 80, 0, 0].into(), len);
        let desired = crate::ruleset(&crate::Policy::closed(prefix(12), prefix(24)));
        let mut found = desired.clone();
        for name in ["forward", "input"] {
            found.chains.get_mut(name).unwrap().rules.reverse();
        }
        assert_eq!(difference(&desired, Some(&found)).matches("in another order").count(), 2);
    }
}
