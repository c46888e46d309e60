//! The events of replicas. The scheduler's steps carry no reason, so it is derived from the state.

use super::{caused_by, event, record};
use crate::apply::Tx;
use crate::rules::deploy::retirement::{node_problem, why_retired};
use crate::{State, host_of};
use jaco_model::Fault;
use jaco_model::entity::{ClusterEvent, Desired, EventType, Instance, InstanceState, Replica};
use jaco_model::exit::MemoryLimit;

/// Records the placement, the retirement or a new status of an instance.
pub(in crate::apply) fn instance(tx: &mut Tx<'_>, new: &Instance) {
    if new.run.is_some() {
        return;
    }
    memory_kill(tx, new);
    let state = &*tx.state;
    let status = &new.status;
    let Some(old) = state.instances.get(&new.id) else {
        let message =
            format!("placed on {}: {}", host_of(state, &new.node), why_placed(state, new));
        return record(tx, about(tx, new, None, status.state.as_str(), message));
    };
    let from = Some(old.status.state);
    let to = status.state.as_str();
    let code = |instance: &Instance| instance.status.fault.as_ref().map(|fault| fault.code);
    let has_restarted = status.restarts > old.status.restarts;
    let event = if old.desired == Desired::Run && new.desired == Desired::Stop {
        about(tx, new, from, "stopping", format!("stopping: {}", why_retired(state, new)))
    } else if old.status.state != status.state
        || has_restarted
        || (code(new).is_some() && code(new) != code(old))
    {
        let mut message = if has_restarted {
            format!("{to} (restart {})", status.restarts)
        } else {
            to.to_owned()
        };
        // A start keeps the fault of the attempt before it.
        if status.state == InstanceState::Starting && status.fault.is_some() {
            message.push_str("; last error");
        }
        caused_by(about(tx, new, from, to, message), status.fault.as_ref())
    } else if new.in_place > old.in_place {
        about(tx, new, from, "restarting", format!("restart requested by {}", tx.identity))
    } else {
        return;
    };
    record(tx, event);
}

/// Records a new kill for lack of memory, whether or not the container has survived it.
fn memory_kill(tx: &mut Tx<'_>, new: &Instance) {
    let Some(old) = tx.state.instances.get(&new.id) else { return };
    let Some(at) = new.status.last_memory_kill() else { return };
    // The time goes back when an exit leaves the bounded history.
    if Some(at) <= old.status.last_memory_kill() {
        return;
    }
    let Some(limit) = tx.state.spec_of(new).map(MemoryLimit::of) else { return };
    let message = format!("a process was killed for lack of memory ({limit})");
    let event = ClusterEvent {
        ts: at.min(tx.now),
        ..about(tx, new, Some(old.status.state), "oom_killed", message)
    };
    record(tx, event);
}

/// Records that a hook has failed during the stop of an instance, or that it had to be killed.
pub(in crate::apply) fn unclean_stop(tx: &mut Tx<'_>, instance: &Instance, cause: &Fault) {
    if instance.run.is_some() {
        return;
    }
    let from = Some(instance.status.state);
    let event = about(tx, instance, from, "stopping", "unclean stop".to_owned());
    record(tx, caused_by(event, Some(cause)));
}

/// Records that an instance has left the state.
pub(in crate::apply) fn instance_ended(tx: &mut Tx<'_>, instance: &Instance, from: InstanceState) {
    if instance.run.is_some() {
        return;
    }
    let message = match instance.status.state {
        InstanceState::Stopped => "stopped".to_owned(),
        _ => format!("given up: {} cannot report it", host_of(tx.state, &instance.node)),
    };
    record(tx, about(tx, instance, Some(from), InstanceState::Stopped.as_str(), message));
}

/// Records that a slot waits for a new kind of reason.
pub(in crate::apply) fn waiting(tx: &mut Tx<'_>, new: &Replica) {
    let Some(reason) = &new.waiting else { return };
    let old = tx.state.replicas.get(&new.id).and_then(|old| old.waiting.as_ref());
    if old.is_some_and(|old| old.code == reason.code) {
        return;
    }
    let event = ClusterEvent {
        deployment: Some(new.deployment.clone()),
        service: Some(new.service.clone()),
        replica: Some(new.id.clone()),
        ..event(tx, EventType::Replica, "waiting", "waiting".to_owned())
    };
    record(tx, caused_by(event, Some(reason)));
}

fn about(
    tx: &Tx<'_>,
    instance: &Instance,
    from: Option<InstanceState>,
    to: &str,
    message: String,
) -> ClusterEvent {
    ClusterEvent {
        deployment: Some(instance.deployment.clone()),
        service: Some(instance.service.clone()),
        replica: Some(instance.id.replica.clone()),
        instance: Some(instance.id.clone()),
        host: Some(host_of(tx.state, &instance.node).as_str().into()),
        from: from.map(|state| state.as_str().to_owned()),
        ..event(tx, EventType::Replica, to, message)
    }
}

fn why_placed(state: &State, new: &Instance) -> String {
    let past = state.replicas.get(&new.id.replica).into_iter().flat_map(|replica| &replica.past);
    let earlier = state.instances_of(&new.id.replica).map(AsRef::as_ref).chain(past);
    // A successor that was given up is not the one to be replaced.
    let is_wanted = |instance: &Instance| {
        instance.desired == Desired::Run && state.instances.contains_key(&instance.id)
    };
    let Some(old) = earlier.max_by_key(|instance| (is_wanted(instance), instance.id.generation))
    else {
        return "new replica".to_owned();
    };
    if old.spec_hash != new.spec_hash {
        return format!("update to revision {}", new.revision);
    }
    let requested = || (old.restart_nonce < new.restart_nonce).then(|| "start or restart".into());
    node_problem(state, old).or_else(requested).unwrap_or_else(|| format!("replaces {}", old.id))
}
