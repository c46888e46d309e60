//! Holds the inputs of the policy: the replicated state or an override, and local data.

use crate::conntrack::FlowFilter;
use crate::given_up::GivenUp;
use crate::policy::Policy;
use crate::policy_from_state;
use crate::settings::Options;
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use jaco_queries::{ConnectionDelays, LocalAddresses};
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The latest inputs from which the policy is computed.
#[derive(Debug)]
pub(crate) struct PolicySource {
    me: NodeId,
    options: Options,
    given_up: GivenUp,
    delays: ConnectionDelays,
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
            delays: ConnectionDelays::default(),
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

    /// Returns the time at which the policy changes without a new input.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.delays.deadline_ms().map(Mono)
    }

    /// Computes the policy; `None` until the cluster has a pool.
    pub(crate) fn current(&mut self, now: Mono) -> Option<Arc<Policy>> {
        match self.latest.as_ref()? {
            Latest::State(state) => {
                self.delays.update(state, &self.me, now.0);
                let PolicySource { me, local_addresses, suspects, delays, options, .. } = &*self;
                policy_from_state::policy(state, me, local_addresses, suspects, delays, options)
                    .map(Arc::new)
            }
            Latest::Policy(policy) => {
                self.delays = ConnectionDelays::default();
                Some(Arc::clone(policy))
            }
        }
    }
}
