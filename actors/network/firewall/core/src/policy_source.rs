//! Holds the inputs of the policy: the replicated state or an override, and local data.

use crate::conntrack::FlowFilter;
use crate::given_up::GivenUp;
use crate::policy::Policy;
use crate::policy_from_state;
use crate::settings::Options;
use jaco_model::NodeId;
use jaco_queries::LocalAddresses;
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The latest inputs from which the policy is computed.
#[derive(Debug)]
pub(crate) struct PolicySource {
    me: NodeId,
    options: Options,
    given_up: GivenUp,
    pub(crate) latest: Option<Latest>,

    pub(crate) local_addresses: LocalAddresses,
    pub(crate) suspects: BTreeSet<NodeId>,
}

#[derive(Debug)]
pub(crate) enum Latest {
    State(Arc<State>),
    Policy(Arc<Policy>),
}

impl PolicySource {
    pub(crate) fn new(me: NodeId, options: Options) -> PolicySource {
        PolicySource {
            me,
            options,
            given_up: GivenUp::default(),
            latest: None,
            local_addresses: LocalAddresses::new(),
            suspects: BTreeSet::new(),
        }
    }

    /// Returns the connections to the containers that were given up since the last call.
    pub(crate) fn take_given_up(&mut self, policy: &Policy) -> Vec<FlowFilter> {
        match &self.latest {
            Some(Latest::State(state)) => self.given_up.new_flows(state, &self.me, policy.pool),
            Some(Latest::Policy(_)) | None => Vec::new(),
        }
    }

    /// Computes the policy; `None` until the cluster has a pool.
    pub(crate) fn current(&self) -> Option<Arc<Policy>> {
        match self.latest.as_ref()? {
            Latest::State(state) => {
                let PolicySource { me, local_addresses, suspects, options, .. } = self;
                policy_from_state::policy(state, me, local_addresses, suspects, options)
                    .map(Arc::new)
            }
            Latest::Policy(policy) => Some(Arc::clone(policy)),
        }
    }
}
