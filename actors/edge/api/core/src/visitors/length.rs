//! [`Length`]: the expected length of a stop, from the last stop and start of its services.

use super::{Stop, Work};
use jaco_model::entity::{Instance, InstanceState, InstanceStatus, Transition};
use jaco_model::request_hold::MAX_HOLD;
use jaco_model::spec::DeploymentSpec;
use jaco_model::{Millis, ServiceName, WallMs};
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

/// The time for which visitors are not served. Longer ones sort last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Length {
    /// Without `is_whole`, a part of the stop has no figure. With no figure at all, `seconds` is 0.
    Limited { seconds: u64, is_whole: bool },
    /// As in [`Work::Awaits`].
    Until(String),
}

impl Length {
    /// Returns the time until all `awaited` services of a stop are ready again.
    pub(super) fn of(
        state: &State,
        spec: &DeploymentSpec,
        stop: &Stop,
        awaited: &BTreeSet<ServiceName>,
    ) -> Length {
        let chain = |last: fn(&InstanceStatus) -> Option<Observation>| {
            longest_chain(spec, stop, awaited, |service| latest(state, spec, service, last))
        };
        let (time, is_whole) = match &stop.work {
            Work::Awaits(event) => return Length::Until(event.clone()),
            Work::UntilReady(estimate) => (estimate.0, true),
            Work::UntilStart(estimate) => {
                let (starts, has_all_starts) = chain(last_start);
                (estimate.0.saturating_add(starts), has_all_starts)
            }
            Work::None | Work::Unknown => {
                let (stops, has_all_stops) = chain(last_stop);
                let (starts, has_all_starts) = chain(last_start);
                let is_whole = stop.work == Work::None && has_all_stops && has_all_starts;
                (stops.saturating_add(starts), is_whole)
            }
        };
        let seconds = time.div_ceil(1_000);
        Length::Limited { seconds: if is_whole { seconds.max(1) } else { seconds }, is_whole }
    }

    /// Returns the longer of two stops. If one has no whole figure, it may be the longer one.
    pub(super) fn longer(self, other: Length) -> Length {
        let is_whole = self.is_whole() && other.is_whole();
        match self.max(other) {
            Length::Limited { seconds, .. } => Length::Limited { seconds, is_whole },
            until @ Length::Until(_) => until,
        }
    }

    pub(super) fn is_whole(&self) -> bool {
        matches!(self, Length::Limited { is_whole: true, .. })
    }

    pub(super) fn seconds(&self) -> Option<u64> {
        match self {
            Length::Limited { seconds: 0, .. } | Length::Until(_) => None,
            Length::Limited { seconds, .. } => Some(*seconds),
        }
    }

    pub(super) fn exceeds_hold(&self) -> bool {
        match self {
            Length::Limited { seconds, .. } => *seconds > MAX_HOLD.as_secs(),
            Length::Until(_) => true,
        }
    }
}

/// Returns the milliseconds of the longest chain of stopped services that ends in an awaited one, and
/// true if each service in those chains has a time. Only a dependency makes one wait for another.
fn longest_chain(
    spec: &DeploymentSpec,
    stop: &Stop,
    awaited: &BTreeSet<ServiceName>,
    time_of: impl Fn(&ServiceName) -> Option<Millis>,
) -> (u64, bool) {
    let mut needed = BTreeSet::from_iter(awaited);
    needed.extend(awaited.iter().flat_map(|service| spec.prerequisites_of(service)));
    needed.retain(|service| stop.services.contains(*service));
    let mut ends: BTreeMap<ServiceName, u64> = BTreeMap::new();
    let mut has_all = true;
    for name in crate::backups::in_start_order(spec, needed) {
        let service = ServiceName::new(&name);
        let prerequisites = spec.prerequisites_of(&service);
        let begin = prerequisites.into_iter().filter_map(|other| ends.get(other).copied()).max();
        let time = time_of(&service);
        has_all &= time.is_some();
        ends.insert(service, begin.unwrap_or(0).saturating_add(time.unwrap_or_default().0));
    }
    (ends.into_values().max().unwrap_or(0), has_all)
}

/// A stop or start that has ended.
struct Observation {
    began: WallMs,
    ended: WallMs,
}

/// Returns the length of a service's latest observation. Its first start may have initialised data.
fn latest(
    state: &State,
    spec: &DeploymentSpec,
    service: &ServiceName,
    last: fn(&InstanceStatus) -> Option<Observation>,
) -> Option<Millis> {
    let key = (spec.name.clone(), service.clone());
    let mut instances: Vec<&Instance> = Vec::new();
    instances.extend(state.replicas_of(&key).flat_map(|replica| &replica.past));
    instances.extend(state.instances_of_service(&key).map(|instance| &**instance));
    let observations = instances.into_iter().filter_map(|instance| last(&instance.status));
    let Observation { began, ended } = observations.max_by_key(|observation| observation.ended)?;
    ended.0.checked_sub(began.0).map(Millis)
}

/// Returns the last start that has led to readiness. The pull of the image is no part of it.
fn last_start(status: &InstanceStatus) -> Option<Observation> {
    use InstanceState::{Pending, Pulling, Starting};
    let is_end =
        |step: &Transition| step.to.is_ready() && matches!(step.from, Pending | Pulling | Starting);
    let position = status.history.iter().rposition(is_end)?;
    let ended = status.history[position].ts;
    let previous = status.history[..position].last();
    let created = previous.filter(|step| step.to == Starting).map(|step| step.ts);
    // Reports are coalesced and may skip `starting`, and that state outlasts attempts that fail.
    let started = status.started_at.filter(|started| *started <= ended);
    Some(Observation { began: created.max(started)?, ended })
}

/// Returns the orderly stop of an instance that was ready.
fn last_stop(status: &InstanceStatus) -> Option<Observation> {
    use InstanceState::{Draining, Stopped, Updating};
    let position = status.history.iter().rposition(|step| step.from.is_ready())?;
    let steps = &status.history[position..];
    let (last, earlier) = steps.split_last()?;
    let is_orderly =
        last.to == Stopped && earlier.iter().all(|step| matches!(step.to, Draining | Updating));
    is_orderly.then(|| Observation { began: steps[0].ts, ended: last.ts })
}

#[cfg(test)]
mod tests {
    use super::*;
    use InstanceState::{Degraded, Draining, Lost, Pulling, Running, Starting, Stopped};

    /// Returns the status of an instance that has entered these states, at these seconds.
    fn status(steps: &[(InstanceState, u64)]) -> InstanceStatus {
        let mut status = InstanceStatus::placed(WallMs(0));
        for &(to, second) in steps {
            let ts = WallMs(second * 1_000);
            status.record_transition(Transition { ts, from: status.state, to, fault: None });
        }
        status
    }

    fn seconds(observation: Option<Observation>) -> Option<u64> {
        observation.map(|Observation { began, ended }| (ended.0 - began.0) / 1_000)
    }

    #[test]
    fn a_start_has_neither_the_pull_nor_a_failed_attempt_nor_a_recovery() {
        let steps = [(Pulling, 1), (Starting, 50), (Running, 60), (Degraded, 70), (Running, 99)];
        let mut status = status(&steps);
        assert_eq!(seconds(last_start(&status)), Some(10));
        status.started_at = Some(WallMs(57_000));
        assert_eq!(seconds(last_start(&status)), Some(3));
    }

    #[test]
    fn a_start_without_a_known_beginning_is_no_observation() {
        assert_eq!(seconds(last_start(&status(&[(Pulling, 1), (Running, 60)]))), None);
    }

    #[test]
    fn only_an_orderly_stop_that_has_ended_is_an_observation() {
        let stop = |steps: &[(InstanceState, u64)]| seconds(last_stop(&status(steps)));
        assert_eq!(stop(&[(Running, 1), (Draining, 10), (Stopped, 12)]), Some(2));
        assert_eq!(stop(&[(Running, 1), (Draining, 10)]), None);
        assert_eq!(stop(&[(Running, 1), (Lost, 10), (Stopped, 900)]), None);
    }

    #[test]
    fn a_stop_without_a_figure_may_outlast_one_with_a_figure() {
        let known = Length::Limited { seconds: 4, is_whole: true };
        let unknown = Length::Limited { seconds: 0, is_whole: false };
        assert_eq!(known.longer(unknown), Length::Limited { seconds: 4, is_whole: false });
    }
}
