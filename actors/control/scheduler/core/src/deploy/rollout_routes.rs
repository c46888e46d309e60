//! Judges ready instances by the ports of their routes, where no node holds an instance back: in a
//! first deployment, and when only a route changes (ADR 0086).

use crate::deploy::rollout_health::ReplicaHealth;
use crate::deploy::rollout_monitor::is_monitored;
use crate::pass::service::Service;
use jaco_model::Revision;
use jaco_model::entity::{RevisionRecord, RevisionStatus, Rollout, RoutePorts};
use jaco_queries::{
    closed_route_fault, has_sidecar, inherited_route_ports, judged_ports, lost_route_ports,
    may_listen_later,
};
use jaco_state::{State, shown_state};
use std::collections::BTreeSet;

const AWAITS_REPORT: ReplicaHealth = ReplicaHealth::Waiting { until: None };

/// Overrules the health of the slots that the proxy cannot reach.
pub(crate) fn evaluate_slots(state: &State, service: &mut Service<'_>, rollout: &Rollout) {
    let Service { record, spec, .. } = *service;
    let is_exempt =
        rollout.is_rollback || service.job.is_some() || has_sidecar(&record.spec, &spec.name);
    if is_exempt {
        return;
    }
    let ports = judged_ports(&record.spec, &spec.name);
    let earlier = rollout.from.and_then(|from| state.revision(&rollout.deployment, from));
    let earlier_ports = earlier.map(|earlier| judged_ports(&earlier.spec, &spec.name));
    let inherited = inherited_ports(state, service, rollout);
    if inherited.is_empty() && ports.is_subset(&earlier_ports.unwrap_or_default()) {
        return;
    }
    let has_never_served = rollout.from.is_none() && !is_any_open(service, &ports);
    let missing = |found: &RoutePorts| match earlier {
        Some(earlier) => {
            lost_route_ports(&earlier.spec, &record.spec, &spec.name, &found.open, &found.closed)
        }
        // A first start may install or migrate for any length of time, and only gets a warning.
        None if found.is_overdue && may_listen_later(found) => BTreeSet::new(),
        None if has_never_served => ports.clone(),
        None => BTreeSet::new(),
    };
    for slot in &mut service.slots {
        let Some(instance) = slot.current else { continue };
        if slot.health != ReplicaHealth::Healthy || !shown_state(state, instance).is_ready() {
            continue;
        }
        slot.health = match instance.status.route_ports.as_deref() {
            Some(found) => {
                let mut lost = missing(found);
                let is_slow_start = is_monitored(slot, instance, rollout)
                    && found.is_overdue
                    && may_listen_later(found);
                if !is_slow_start {
                    lost.extend(&inherited & &found.closed);
                }
                evaluate(found, &ports, &lost)
            }
            // It has run without a route so far.
            None if earlier.is_some() && !is_monitored(slot, instance, rollout) => AWAITS_REPORT,
            None => ReplicaHealth::Healthy,
        };
    }
}

/// Returns the revision in which other services have served routes of this one.
pub(crate) fn inherited_from(
    state: &State,
    service: &Service<'_>,
    rollout: &Rollout,
) -> Option<Revision> {
    if inherited_ports(state, service, rollout).is_empty() {
        return None;
    }
    Some(revision_before(state, rollout)?.number)
}

fn inherited_ports(state: &State, service: &Service<'_>, rollout: &Rollout) -> BTreeSet<u16> {
    let Some(earlier) = revision_before(state, rollout) else { return BTreeSet::new() };
    inherited_route_ports(state, &earlier.spec, &service.record.spec, &service.spec.name)
}

/// A new service has no `from`, so the last revision that has not failed takes its place.
fn revision_before<'a>(state: &'a State, rollout: &Rollout) -> Option<&'a RevisionRecord> {
    let name = &rollout.deployment;
    let record = match rollout.from {
        Some(from) => state.revision(name, from)?,
        None => (1..rollout.to.0)
            .rev()
            .map_while(|number| state.revision(name, Revision(number)))
            .find(|record| record.status == RevisionStatus::Superseded)?,
    };
    Some(record)
}

fn is_any_open(service: &Service<'_>, ports: &BTreeSet<u16>) -> bool {
    let mut reports =
        service.slots.iter().filter_map(|slot| slot.current?.status.route_ports.as_deref());
    reports.any(|found| !found.open.is_disjoint(ports))
}

fn evaluate(found: &RoutePorts, ports: &BTreeSet<u16>, missing: &BTreeSet<u16>) -> ReplicaHealth {
    if !ports.is_subset(&(&found.open | &found.closed)) {
        return AWAITS_REPORT;
    }
    if missing.is_empty() {
        ReplicaHealth::Healthy
    } else if found.is_overdue {
        ReplicaHealth::Failed(closed_route_fault(missing, found))
    } else {
        AWAITS_REPORT
    }
}
