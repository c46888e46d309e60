//! Removal of a service that has instances on down nodes.
//!
//! | a retired instance on a down node | keeps its slot, and so the name of its deployment |
//! |---|---|
//! | that writes to a volume or a host directory | until the node returns or is removed |
//! | of a singleton | until its lease has expired; without a lease, like one with data |
//! | any other | not at all; the node removes the container when it returns |
//!
//! Tested by `tests/testdata/32_leftovers.txt`.

use crate::cluster::singleton;
use crate::pass::decisions::Decisions;
use crate::pass::revisit::Revisit;
use crate::pass::slot_view::SlotView;
use crate::pass::timers::VisitTimers;
use jaco_model::command::Step;
use jaco_model::entity::Instance;
use jaco_model::{ErrorCode, Fault};
use jaco_state::State;

/// Removes a slot whose instances are all retired and on down nodes, or records why it stays.
pub(crate) fn remove_abandoned(
    state: &State,
    slot: &SlotView<'_>,
    decisions: &mut Decisions<'_>,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) {
    let n_instances = state.instances_of(&slot.id).count();
    if n_instances == 0 || slot.abandoned.len() < n_instances {
        return;
    }
    let mut waiting = None;
    // Do not stop at the first reason: the timer of every lease must be started.
    for instance in &slot.abandoned {
        if let Some(reason) = reason_to_keep(state, instance, timers, revisit) {
            waiting = Some(reason);
        }
    }
    if waiting.is_none() {
        decisions.push(Step::RemoveReplica { replica: slot.id.clone() });
    } else if waiting != slot.stored_reason() {
        decisions.explain(&slot.id, waiting);
    }
}

fn reason_to_keep(
    state: &State,
    instance: &Instance,
    timers: &mut VisitTimers,
    revisit: &mut Revisit,
) -> Option<Fault> {
    let spec = state.spec_of(instance)?;
    if spec.writes_data() {
        return Some(may_still_write(state, instance));
    }
    if spec.singleton || instance.status.leased {
        return singleton::await_lease(state, instance, timers, revisit);
    }
    None
}

fn may_still_write(state: &State, instance: &Instance) -> Fault {
    let host = jaco_state::host_of(state, &instance.node);
    let message = format!("{host} is down, and the replica may still write its data there");
    let hint = format!("bring {host} back, or run `jaco node remove --force {host}`");
    Fault::new(ErrorCode::NodeLost, message).with_host(host).with("hint", hint)
}
