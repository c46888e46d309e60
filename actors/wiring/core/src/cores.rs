//! The list of cores, and the inputs that follow from a new state or a change of leadership.

use crate::floor::at_floor;
use crate::router::{EffectRouter, deliver};
use crate::step::Step;
use jaco_kit_core::{Core, Now, Queued};
use jaco_model::event::Event;
use jaco_scheduler::Dirty;
use jaco_state::State;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A core whose effects the [`EffectRouter`] routes.
pub trait Routed: Core<Input: Queued + Send> + Unpin + 'static {
    /// The name in logs, metrics and `jaco doctor`.
    const NAME: &'static str;
    const TIME: Time;

    /// Turns an effect into steps. `now` is always the host's time.
    fn route(router: &mut EffectRouter, now: Now, effect: Self::Effect) -> Vec<Step>;
}

/// The wall clock that a core is given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Time {
    Host,
    /// See [`EffectRouter::cluster_now`].
    Cluster,
}

/// Declares [`Delivery`] and implements [`Routed`] from one row per core.
macro_rules! cores {
    ($($variant:ident($core:ty): $name:literal, $time:expr, $route:ident;)*) => {
        /// An input and the core it is for.
        #[derive(Debug)]
        pub enum Delivery {
            $($variant(<$core as Core>::Input),)*
        }

        $(impl Routed for $core {
            const NAME: &'static str = $name;
            const TIME: Time = $time;

            fn route(router: &mut EffectRouter, now: Now, effect: Self::Effect) -> Vec<Step> {
                router.$route(now, effect)
            }
        })*
    };
}

cores! {
    Raft(jaco_raft_core::RaftCore): "raft", Time::Host, from_raft;
    Scheduler(jaco_scheduler::Scheduler): "scheduler", Time::Cluster, from_scheduler;
    Membership(jaco_membership_core::MembershipCore): "membership", Time::Host, from_membership;
    Liveness(jaco_liveness_core::LivenessCore): "liveness", Time::Host, from_liveness;
    Acme(jaco_acme_core::AcmeCore): "acme", Time::Cluster, from_acme;
    Notify(jaco_notify_core::NotifyCore): "notify", Time::Cluster, from_notify;
    Runtime(jaco_runtime_core::RuntimeCore): "runtime", Time::Host, from_runtime;
    Netmesh(jaco_netmesh_core::NetmeshCore): "netmesh", Time::Host, from_netmesh;
    Firewall(jaco_firewall_core::FirewallCore): "firewall", Time::Host, from_firewall;
    Dns(jaco_dns_core::DnsCore): "dns", Time::Host, from_dns;
    Ingress(jaco_ingress_core::IngressCore): "ingress", Time::Host, from_ingress;
    Entry(jaco_entry_core::EntryCore): "entry", Time::Cluster, from_entry;
    Follow(jaco_follow_core::FollowCore): "follow", Time::Cluster, from_follow;
    ImageFollow(jaco_image_follow_core::ImageFollowCore): "image-follow", Time::Cluster, from_image_follow;
}

impl EffectRouter {
    /// Sends a new state to the cores.
    pub(crate) fn send_state(&mut self, state: &Arc<State>, events: &[Event]) -> Vec<Step> {
        if self.state.is_below_floor() {
            return self.send_state_to_node(state, events);
        }
        let dirty = dirty(events);
        let always = [
            Delivery::Scheduler(jaco_scheduler::Input::StateChanged {
                state: state.clone(),
                dirty,
            }),
            self.runtime_state(state),
            Delivery::Notify(jaco_notify_core::Input::StateChanged(state.clone())),
            Delivery::Follow(jaco_follow_core::Input::StateChanged(state.clone())),
        ];
        let steps = always.map(deliver).into_iter().chain(self.send_network_state(state, events));
        steps
            .chain(self.send_acme_leadership())
            .chain(self.send_entry_state(state, events))
            .chain(self.send_image_follow_state(state))
            .collect()
    }

    /// Sends a state only to the cores that keep this node's containers running and reachable.
    fn send_state_to_node(&mut self, state: &Arc<State>, events: &[Event]) -> Vec<Step> {
        let mut steps = vec![deliver(self.runtime_state(state))];
        steps.extend(self.send_network_state(state, events));
        steps.extend(self.send_entry_state(state, events));
        steps
    }

    /// Makes the runtime of a removed node stop all containers, whatever is applied afterwards.
    pub fn stop_all_instances(&mut self) -> Step {
        self.is_removed = true;
        deliver(self.runtime_state(&at_floor(&self.state)))
    }

    fn runtime_state(&self, state: &Arc<State>) -> Delivery {
        let state = if self.is_removed { state.without_instances().into() } else { state.clone() };
        Delivery::Runtime(jaco_runtime_core::Input::StateChanged(state))
    }

    /// Tells the cores whether this node is the leader.
    pub(crate) fn send_leadership(&self) -> [Step; 3] {
        [
            Delivery::Scheduler(jaco_scheduler::Input::Leadership(self.leads)),
            Delivery::Liveness(jaco_liveness_core::Input::Leadership(self.leads)),
            Delivery::Follow(jaco_follow_core::Input::Leadership(self.leads)),
        ]
        .map(deliver)
    }
}

/// Returns the deployments that the scheduler must reconcile.
fn dirty(events: &[Event]) -> Dirty {
    let mut deployments = BTreeSet::new();
    for event in events {
        match event {
            Event::ClusterChanged | Event::NodeChanged(_) => return Dirty::All,
            Event::DeploymentChanged(name) => {
                deployments.insert(name.clone());
            }
            // The scheduler finds changed instances by diffing states.
            Event::InstanceChanged { .. }
            | Event::CertificateChanged { .. }
            | Event::Audited(_)
            | Event::Dropped { .. } => {}
        }
    }
    Dirty::Deployments(deployments)
}
