//! A scheduling pass: computes the next steps from one version of the state.
//!
//! The pass visits deployments one after another, and then lets the rebalancer run. It never
//! waits; later work is returned as a wake-up time. Its state is divided among these parts:
//!
//! | part | owns | lasts for |
//! |---|---|---|
//! | [`Snapshot`] | nothing: it is the read-only input | the pass |
//! | [`Decisions`] | the steps and rollbacks so far | the pass |
//! | [`Placer`] | the free capacity | the pass |
//! | [`Replacer`] | the evictions and stops that have begun | the pass |
//! | [`Revisit`] | the reasons and the time for the next visit | one visit |
//! | [`VisitTimers`](timers::VisitTimers) | the timers in use | one visit |
//!
//! Each rule takes the parts that it needs as arguments. [`Visit`] lists the rules in their order.
//!
//! This folder has these parts, the views of a service and a slot, and the reasons to wait.

pub(crate) mod awaited;
pub(crate) mod decisions;
pub(crate) mod placer;
mod replacer;
pub(crate) mod revisit;
pub(crate) mod service;
pub(crate) mod slot_view;
pub(crate) mod snapshot;
pub(crate) mod timers;
mod visit;
pub(crate) mod waiting_reasons;

use crate::Settings;
use crate::placement::allocations::Allocations;
use decisions::Decisions;
use jaco_kit_core::{Mono, Now};
use jaco_model::DeploymentName;
use jaco_model::command::{Command, Rollback, Step};
use jaco_state::State;
use placer::Placer;
use replacer::Replacer;
use revisit::Revisit;
use snapshot::Snapshot;
use std::collections::BTreeMap;
use timers::LocalState;
use visit::Visit;

/// The result of a pass.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) steps: Vec<Step>,
    pub(crate) rollbacks: Vec<Rollback>,
    pub(crate) audit_events: Vec<Command>,
    /// Deployments that have not converged, each with its next wake-up time.
    pub(crate) unsettled: BTreeMap<DeploymentName, Option<Mono>>,
    /// Unsettled deployments that a change in another deployment can unblock.
    pub(crate) contending: Vec<DeploymentName>,
    /// Number of deployments visited.
    pub(crate) n_visited: usize,
}

impl Plan {
    fn record_visit(&mut self, name: &DeploymentName, revisit: &Revisit) {
        if revisit.is_contending() {
            self.contending.push(name.clone());
        }
        if revisit.is_needed() {
            self.unsettled.insert(name.clone(), revisit.time());
        }
    }
}

/// Visits the deployments in the given order, and stops once there are `steps_max` steps.
pub(crate) fn plan(
    state: &State,
    settings: &Settings,
    allocations: &Allocations,
    local: &mut LocalState,
    now: Now,
    names: &[DeploymentName],
    steps_max: usize,
) -> Plan {
    let LocalState { pressure, silent, rebalancer, deployments } = local;
    let snapshot = Snapshot { state, settings, allocations, pressure, silent, now };
    let mut decisions = Decisions::new(state, steps_max);
    let mut placer = Placer::new(snapshot);
    let mut replacer = Replacer::new(snapshot);
    let mut plan = Plan::default();
    for name in names {
        if decisions.steps_left() == 0 {
            break;
        }
        plan.n_visited += 1;
        let Some(deployment) = state.deployments.get(name) else {
            deployments.forget(name);
            continue;
        };
        let visit = Visit::new(
            snapshot,
            &mut decisions,
            &mut placer,
            &mut replacer,
            deployments.take_timers(name, now.mono),
            deployments.rejected_rollback(name),
        );
        let (revisit, timers) = visit.run(deployment);
        deployments.keep_timers(name, timers);
        plan.record_visit(name, &revisit);
    }
    plan.audit_events = rebalancer.rebalance(snapshot, &mut placer, &mut decisions);
    (plan.steps, plan.rollbacks) = decisions.into_proposals();
    plan
}
