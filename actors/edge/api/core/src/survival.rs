//! The verdict of `plan --without-node`, and the warnings of a command after which a deployment with
//! `standby: auto` would no longer survive a host.
//!
//! Tested by `actors/edge/api/src/tests/observe/survival.rs`.

pub use jaco_scheduler::{Survey, survey};

use jaco_endpoints::view::{SurvivalView, Warning};
use jaco_model::command::{Command, DataChange};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeName};
use jaco_queries::asks_to_survive;
use jaco_scheduler::{Cancellation, settled, survey_of, survival_without};
use jaco_state::State;
use std::collections::BTreeSet;

/// The size up to which a survey is cheap enough for each change of the state.
const SMALL_NODES: usize = 7;
const SMALL_INSTANCES: usize = 100;

pub fn is_small(state: &State) -> bool {
    state.nodes.len() <= SMALL_NODES && state.instances.len() <= SMALL_INSTANCES
}

/// Returns the verdict for the loss of the `absent` nodes after an apply, which leads to `after`.
/// If that changes nothing, it is the verdict of `status`.
pub fn planned(
    before: &State,
    after: &State,
    name: &DeploymentName,
    absent: &BTreeSet<NodeName>,
    cancellation: &Cancellation,
) -> Option<SurvivalView> {
    let is_member = |host: &NodeName| before.nodes.values().any(|node| node.name == *host);
    if !absent.iter().all(is_member) {
        return None;
    }
    if before.current(name).map(|record| record.number) == Some(after.current(name)?.number) {
        return survival_without(before, name, absent);
    }
    survival_without(&settled(after, &BTreeSet::from([name.clone()]), cancellation)?, name, absent)
}

/// The deployments that a command changes, and those whose promises it may end.
#[derive(Debug)]
pub struct Stakes {
    changed: BTreeSet<DeploymentName>,
    promised: BTreeSet<DeploymentName>,
}

impl Stakes {
    /// Returns `None` if no promise is at stake. It takes no dry run.
    pub fn of(state: &State, command: &Command) -> Option<Stakes> {
        let changed = match only_deployment(command) {
            Some(name) => BTreeSet::from([name.clone()]),
            None => state.deployments.keys().cloned().collect(),
        };
        // A deployment can take the room of any other. In a large cluster the alert reports that.
        let mut promised = BTreeSet::new();
        for (name, deployment) in &state.deployments {
            if (is_small(state) || changed.contains(name)) && asks_to_survive(state, deployment) {
                promised.insert(name.clone());
            }
        }
        if promised.is_empty() { None } else { Some(Stakes { changed, promised }) }
    }

    /// Returns a warning for each deployment that survives any host `before` the command, but not
    /// once its work is done.
    pub fn warnings(
        &self,
        before: &State,
        after: &State,
        cancellation: &Cancellation,
    ) -> Vec<(DeploymentName, Warning)> {
        let Some(after) = settled(after, &self.changed, cancellation) else { return Vec::new() };
        let mut ended = survey_of(&after, &self.promised);
        ended.retain(|name, verdict| !verdict.survives && !is_being_filled(&after, name));
        let earlier = survey_of(before, &ended.keys().cloned().collect());
        ended.retain(|name, _| earlier.get(name).is_some_and(|verdict| verdict.survives));
        ended.iter().map(|(name, verdict)| (name.clone(), warning(name, verdict))).collect()
    }
}

fn only_deployment(command: &Command) -> Option<&DeploymentName> {
    match command {
        Command::Apply(apply) => Some(&apply.spec.name),
        Command::ChangeData { change } => match &**change {
            DataChange::Move(new) => Some(&new.group.deployment),
            _ => None,
        },
        _ => None,
    }
}

/// A dry run cannot fill a standby of volumes that only an image declares, but its node will.
fn is_being_filled(state: &State, name: &DeploymentName) -> bool {
    state.standbys_of(name).any(|standby| {
        standby.fault.is_none() && standby.place.is_some() && standby.whole().is_none()
    })
}

fn warning(name: &DeploymentName, verdict: &SurvivalView) -> Warning {
    let message = format!("this ends the protection of {name}. {}", verdict.summary);
    let hint = verdict.hint.as_deref().unwrap_or_default();
    Fault::new(ErrorCode::Conflict, message).with("hint", hint)
}
