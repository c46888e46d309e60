//! Inputs of the scheduler core.

use crate::Settings;
use jaco_kit_core::{OpId, Policy, Queued};
use jaco_model::load::NodeLoad;
use jaco_model::{DeploymentName, Fault, NodeId};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// An event that the scheduler reacts to.
#[derive(Clone, Debug, strum::AsRefStr)]
pub enum Input {
    /// Log entries were applied.
    StateChanged { state: Arc<State>, dirty: Dirty },
    /// This node gained or lost leadership.
    Leadership(bool),
    /// The cluster settings changed.
    Settings(Settings),
    /// A load sample of this node or of a peer.
    LoadSampled(NodeId, NodeLoad),
    /// The peers that do not answer probes, whether or not they are declared down.
    Suspects(BTreeSet<NodeId>),
    /// The peers whose daemons have announced a restart.
    Restarting(BTreeSet<NodeId>),
    /// A proposal was applied or rejected.
    Proposed { op: OpId, result: Result<(), Fault> },
}

impl Queued for Input {
    fn policy(&self) -> Policy {
        match self {
            Input::StateChanged { .. } => Policy::State,
            Input::Leadership(_) => Policy::Change("leadership"),
            Input::Settings(_) => Policy::Newest("settings"),
            Input::LoadSampled(..) => Policy::Drop,
            Input::Suspects(_) => Policy::Newest("suspects"),
            Input::Restarting(_) => Policy::Newest("restarting"),
            Input::Proposed { .. } => Policy::Keep,
        }
    }

    fn absorb(&mut self, older: &Input) {
        if let (Input::StateChanged { dirty, .. }, Input::StateChanged { dirty: more, .. }) =
            (self, older)
        {
            dirty.add(more.clone());
        }
    }
}

/// The deployments affected by a state change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Dirty {
    /// All deployments, for example after a node changed.
    All,
    Deployments(BTreeSet<DeploymentName>),
}

impl Dirty {
    pub(crate) fn add(&mut self, more: Dirty) {
        match (self, more) {
            (Dirty::All, _) => {}
            (known, Dirty::All) => *known = Dirty::All,
            (Dirty::Deployments(known), Dirty::Deployments(more)) => known.extend(more),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn a_state_that_replaces_a_queued_one_keeps_its_dirty_deployments() {
        let names =
            |all: &[&str]| Dirty::Deployments(all.iter().map(|name| (*name).into()).collect());
        let changed = |dirty| Input::StateChanged { state: Arc::default(), dirty };
        for (older, both) in [(names(&["a"]), names(&["a", "b"])), (Dirty::All, Dirty::All)] {
            let mut newer = changed(names(&["b"]));
            newer.absorb(&changed(older));
            assert_matches!(newer, Input::StateChanged { dirty, .. } if dirty == both);
        }
    }
}
