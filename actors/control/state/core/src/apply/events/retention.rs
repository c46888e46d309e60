//! Chooses the events to drop, so that a crash loop or a frequent job does not push out the others.
//!
//! The latest [`State::EVENTS_KEPT`] always stay, because streams resume among them. Of the older
//! ones, the expired go first. Then the longest series loses its oldest events.

use crate::State;
use jaco_model::entity::{ClusterEvent, EventId};
use jaco_model::view::ProblemKind;
use jaco_model::{DeploymentName, ErrorCode, Millis, NodeName, ServiceName, WallMs};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The most events that are kept besides the latest.
const OLDER_MAX: usize = 2_000;
/// The number that is dropped at once, because choosing them reads all older events.
const BATCH: usize = 200;
/// Without this age, the rare events of deleted deployments would in time take all the room.
const EXPIRES_AFTER: Millis = Millis::secs(14 * 86_400);
/// An event repeats the one before it in its series if it follows within this time.
const REPEATS_WITHIN: Millis = Millis::secs(3_600);

/// The events that say the same about one subject, such as the exits of a service's replicas.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Series<'a> {
    kind: &'static str,
    deployment: Option<&'a DeploymentName>,
    service: Option<&'a ServiceName>,
    host: Option<&'a NodeName>,
    to: &'a str,
    code: Option<&'static str>,
    alert: Option<ProblemKind>,
}

impl Series<'_> {
    fn of(event: &ClusterEvent) -> Series<'_> {
        Series {
            kind: event.kind.as_str(),
            deployment: event.deployment.as_ref(),
            service: event.service.as_ref(),
            // A service gets no more room for running on many nodes.
            host: if event.deployment.is_some() { None } else { event.host.as_ref() },
            to: &event.to,
            code: event.code.map(ErrorCode::as_str),
            alert: event.alert,
        }
    }
}

/// Returns the events that exceed the limit.
pub(super) fn surplus(state: &State, now: WallMs) -> Vec<EventId> {
    let n_older = state.events.len().saturating_sub(State::EVENTS_KEPT);
    if n_older <= OLDER_MAX {
        return Vec::new();
    }
    // Repetitions are counted apart, so that the beginning of a loop outlasts them.
    let mut groups: BTreeMap<(Series<'_>, bool), Vec<&ClusterEvent>> = BTreeMap::new();
    let mut last_times = BTreeMap::new();
    for event in state.events.values().take(n_older) {
        let series = Series::of(event);
        let last = last_times.insert(series, event.ts);
        let is_repetition = last.is_some_and(|last| event.ts < last.after(REPEATS_WITHIN));
        groups.entry((series, is_repetition)).or_default().push(event);
    }
    let mut candidates = Vec::new();
    for events in groups.values() {
        for (n_later, event) in events.iter().rev().enumerate() {
            let is_expired = event.ts.after(EXPIRES_AFTER) < now;
            candidates.push((Reverse((is_expired, n_later)), event.id));
        }
    }
    candidates.sort_unstable();
    candidates.into_iter().take(BATCH).map(|(_, id)| id).collect()
}
