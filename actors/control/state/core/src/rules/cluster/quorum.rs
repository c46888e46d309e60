//! The view of a node that is cut off from the majority, whose copy of the state no longer changes.

use crate::State;
use jaco_model::entity::{Instance, InstanceState};
use jaco_model::{ErrorCode, Fault, NodeId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl State {
    /// Returns true if the voters outside `suspects` are a majority.
    pub fn reaches_majority(&self, suspects: &BTreeSet<NodeId>) -> bool {
        let (reachable, voters) = self.count_voters(suspects);
        reachable > voters / 2
    }

    /// Builds the `quorum_lost` error of a node that cannot reach `suspects`.
    pub fn quorum_lost(&self, suspects: &BTreeSet<NodeId>) -> Fault {
        let (reachable, voters) = self.count_voters(suspects);
        let needed = voters / 2 + 1;
        let message =
            format!("this node reaches {reachable} of {voters} voters; {needed} are needed");
        let hint = "bring the missing nodes back; if hosts have new addresses, enter these under \
                    their hostnames in DNS or /etc/hosts; if they are lost for good, run `jaco \
                    cluster recover --inspect` on a node. Running containers are not affected, \
                    except singletons and services with `partition: stop` or `standby: auto`";
        // An alert cuts a long hint short, so the commands come early.
        let hint = match self.host_with_standbys_among(suspects) {
            Some(host) => format!(
                "if {host} is off, run `sudo jaco cluster recover`, and then `jaco promote --lost \
                 {host}`, which starts its services from their standbys; otherwise {hint}"
            ),
            None => hint.to_owned(),
        };
        // A node that is cut off cannot tell whether the others are gone.
        let hint = format!(
            "first run `jaco cluster status` on another node: if it has a leader, only repair the \
             network. If none has: {hint}"
        );
        Fault::new(ErrorCode::QuorumLost, message)
            .with("reachable", reachable)
            .with("needed", needed)
            .with("hint", hint)
    }

    /// Returns a copy to show on a node that has no leader because of `cause`. No report reaches
    /// the state there, so an instance is `lost` if its node is unreachable, or if it stops without
    /// a lease. The copy must never be stored.
    #[must_use]
    pub fn without_leader(&self, cause: &Fault, suspects: &BTreeSet<NodeId>) -> State {
        let mut shown = self.clone();
        for instance in
            self.instances.values().filter(|instance| !instance.status.state.has_ended())
        {
            let stops = self.current_specs_of(instance).is_some_and(|(_, service)| {
                instance.status.leased
                    || instance.status.data_lease.is_some()
                    || service.partition_grace.is_some()
            });
            let effect = if suspects.contains(&instance.node) {
                "its node is unreachable"
            } else if stops {
                "it stops when its node has no majority"
            } else {
                continue;
            };
            let mut instance = Instance::clone(instance);
            let message = format!("{effect}: {}", cause.message);
            instance.status.fault = Some(Fault { message, ..cause.clone() });
            instance.status.state = InstanceState::Lost;
            shown.instances.insert(instance.id.clone(), Arc::new(instance));
        }
        shown
    }

    /// Returns an unreachable node that is the source of a whole standby on a reachable one. A
    /// single voter is unreachable whenever there is no leader.
    fn host_with_standbys_among(&self, suspects: &BTreeSet<NodeId>) -> Option<String> {
        let (_, voters) = self.count_voters(suspects);
        let is_only_voter =
            |id: &NodeId| voters == 1 && self.nodes.get(id).is_some_and(|node| node.voter);
        let is_missing = |id: &NodeId| suspects.contains(id) || is_only_voter(id);
        let mut whole = self.standbys.values().filter_map(|standby| standby.whole());
        let place = whole.find(|place| is_missing(&place.source) && !is_missing(&place.node))?;
        Some(crate::rules::deploy::instances::host_of(self, &place.source))
    }

    /// Returns the number of voters outside `suspects`, and of all voters.
    fn count_voters(&self, suspects: &BTreeSet<NodeId>) -> (usize, usize) {
        let voters = || self.nodes.values().filter(|node| node.voter);
        (voters().filter(|node| !suspects.contains(&node.id)).count(), voters().count())
    }
}
