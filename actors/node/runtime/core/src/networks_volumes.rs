//! Tracks this node's networks and volumes: creates them on first use, and replaces outdated
//! networks.

use crate::copies::copy_at;
use crate::operations::{Operations, Subject};
use crate::{Effect, EngineFault, Label, NetworkPlan, ObservedNetwork, ObservedVolume, VolumePlan};
use ipnet::Ipv4Net;
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use jaco_state::{ServiceKey, State};
use std::collections::{BTreeMap, BTreeSet};

/// The networks and volumes in the engine, by engine name.
#[derive(Debug, Default)]
pub(crate) struct Resources {
    networks: BTreeMap<String, ResourceState<NetworkConfig>>,
    volumes: BTreeMap<String, ResourceState<()>>,
    /// The service that each anonymous volume belongs to.
    anonymous: BTreeMap<String, ServiceKey>,
    /// Networks replaced since the last call to `take_replaced`.
    replaced: BTreeSet<String>,
}

/// The settings of a network that cannot change after creation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct NetworkConfig {
    subnet: Option<Ipv4Net>,
    revision: Option<String>,
}

impl NetworkConfig {
    fn planned(plan: &NetworkPlan) -> NetworkConfig {
        let bridge = plan.bridge.as_ref();
        let revision = bridge.map(|bridge| bridge.revision.clone());
        NetworkConfig { subnet: bridge.map(|bridge| bridge.subnet), revision }
    }

    fn observed(seen: &ObservedNetwork) -> NetworkConfig {
        let revision = seen.labels.get(Label::BridgeRevision.key()).cloned();
        NetworkConfig { subnet: seen.subnet.parse().ok(), revision }
    }
}

/// The state of a network or volume. One without an entry is assumed not to exist.
#[derive(Clone, Debug, PartialEq, Eq)]
enum ResourceState<S> {
    Creating(OpId, S),
    Present(S),
    Failed(EngineFault),
    Removing(OpId, S),
    /// Removal failed. It is retried after the next observation.
    RemoveFailed(S),
    /// It has existed, and may be gone. It is created if it is needed, and removed if it is unwanted.
    Doubted(Doubt),
}

/// The reason why a network or volume may be gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Doubt {
    /// The create of a container has failed, which mostly has other causes.
    FailedCreate,
    /// The node has removed it as a replaced copy, or the engine has not found it.
    Removed,
    /// Its removal is due, and the recovery of a deployment may have brought it back.
    Unobserved,
}

/// The result of ensuring a network or volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Availability {
    Ready,
    /// It is being created or removed.
    Pending,
    /// The last attempt failed. The next call starts another.
    Failed(EngineFault),
}

impl Availability {
    /// Combines the results for two resources. The first failure wins.
    pub(crate) fn and(self, other: Availability) -> Availability {
        match (self, other) {
            (Availability::Failed(fault), _) | (_, Availability::Failed(fault)) => {
                Availability::Failed(fault)
            }
            (Availability::Ready, Availability::Ready) => Availability::Ready,
            _ => Availability::Pending,
        }
    }
}

impl Resources {
    /// Forgets which networks and volumes exist, but keeps the owners of anonymous volumes.
    pub(crate) fn forget(&mut self) {
        self.networks.clear();
        self.volumes.clear();
    }

    /// Replaces the entries with an observation, except those with an operation in flight and the
    /// expected volumes that it lacks.
    pub(crate) fn observe(&mut self, networks: &[ObservedNetwork], volumes: &[ObservedVolume]) {
        self.networks.retain(|_, state| state.is_changing());
        // The observation may have begun before an expected volume came back.
        self.volumes.retain(|_, state| {
            state.is_changing() || *state == ResourceState::Doubted(Doubt::Unobserved)
        });
        for seen in networks {
            let present = ResourceState::Present(NetworkConfig::observed(seen));
            self.networks.entry(seen.name.clone()).or_insert(present);
        }
        for volume in volumes {
            let label = |label: Label| volume.labels.get(label.key()).map(String::as_str);
            // Anonymous volumes are labelled with a service instead of a compose key.
            if let (Some(deployment), Some(service), None) =
                (label(Label::Deployment), label(Label::Service), label(Label::Volume))
                && label(Label::CopyOf).is_none()
            {
                self.anonymous.insert(volume.name.clone(), (deployment.into(), service.into()));
            }
            if !self.volumes.get(&volume.name).is_some_and(ResourceState::is_changing) {
                self.volumes.insert(volume.name.clone(), ResourceState::Present(()));
            }
        }
    }

    /// Forgets that these resources exist, so that they are ensured again.
    pub(crate) fn invalidate<'a>(&mut self, names: impl Iterator<Item = &'a String>, doubt: Doubt) {
        for name in names {
            if matches!(self.networks.get(name), Some(ResourceState::Present(_))) {
                self.networks.remove(name);
            }
            if let Some(
                volume @ (ResourceState::Present(()) | ResourceState::Doubted(Doubt::FailedCreate)),
            ) = self.volumes.get_mut(name)
            {
                *volume = ResourceState::Doubted(doubt);
            }
        }
    }

    /// Notes volumes that may have come to exist since the last observation, so that a deletion
    /// removes them before it reports them as gone.
    pub(crate) fn expect_volumes(&mut self, names: Vec<String>) {
        for name in names {
            self.volumes.entry(name).or_insert(ResourceState::Doubted(Doubt::Unobserved));
        }
    }

    /// Ensures that a network exists. An outdated network is recreated once no container runs in
    /// it. Until then it is used, unless `strict` is set and its subnet differs from the plan.
    pub(crate) fn ensure_network(
        &mut self,
        plan: &NetworkPlan,
        attached: &BTreeSet<String>,
        strict: bool,
        ops: &mut Operations,
    ) -> Availability {
        let wanted = NetworkConfig::planned(plan);
        let present = match self.networks.get(&plan.name) {
            Some(ResourceState::Present(config)) => Some((config.clone(), true)),
            Some(ResourceState::RemoveFailed(config)) => Some((config.clone(), false)),
            _ => None,
        };
        let subject = Subject::Network(plan.name.clone());
        if let Some((config, removable)) = present {
            if wanted.revision.is_none() || config.revision == wanted.revision {
                return Availability::Ready;
            }
            if removable && !attached.contains(&plan.name) {
                let name = plan.name.clone();
                let op = ops.issue(subject, |op| Effect::RemoveNetwork { op, name });
                self.networks.insert(plan.name.clone(), ResourceState::Removing(op, config));
                self.replaced.insert(plan.name.clone());
                return Availability::Pending;
            }
            if strict && config.subnet != wanted.subnet {
                return Availability::Failed(outdated(&plan.name));
            }
            return Availability::Ready;
        }
        ensure(&mut self.networks, &plan.name, wanted, || {
            ops.issue(subject, |op| Effect::EnsureNetwork { op, plan: plan.clone() })
        })
    }

    /// Creates a network that no container needs yet. After a failure it waits for an observation.
    pub(crate) fn create_network_ahead(&mut self, plan: &NetworkPlan, ops: &mut Operations) {
        if !self.networks.contains_key(&plan.name) {
            self.ensure_network(plan, &BTreeSet::new(), false, ops);
        }
    }

    /// Returns true if the network is being removed, or is outdated and unused.
    pub(crate) fn will_be_replaced(&self, plan: &NetworkPlan, attached: &BTreeSet<String>) -> bool {
        match self.networks.get(&plan.name) {
            Some(ResourceState::Removing(..)) => true,
            Some(ResourceState::Present(config)) => {
                let wanted = NetworkConfig::planned(plan).revision;
                let outdated = wanted.is_some() && config.revision != wanted;
                outdated && !attached.contains(&plan.name)
            }
            Some(
                ResourceState::Creating(..)
                | ResourceState::Failed(_)
                | ResourceState::RemoveFailed(_)
                | ResourceState::Doubted(_),
            )
            | None => false,
        }
    }

    /// Returns the networks replaced since the last call. Stopped containers may still refer to
    /// them.
    pub(crate) fn take_replaced(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.replaced)
    }

    /// The subnet of an existing network, if known.
    pub(crate) fn subnet(&self, name: &str) -> Option<Ipv4Net> {
        self.networks.get(name)?.existing()?.subnet
    }

    /// Engine names of the networks whose subnet is a block of the pool.
    pub(crate) fn planned_networks(&self) -> BTreeSet<String> {
        let is_planned = |config: &NetworkConfig| config.revision.is_some();
        let planned =
            self.networks.iter().filter(|(_, network)| network.existing().is_some_and(is_planned));
        planned.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn ensure_volume(
        &mut self,
        plan: &VolumePlan,
        ops: &mut Operations,
    ) -> Availability {
        ensure(&mut self.volumes, &plan.name, (), || {
            ops.issue(Subject::Volume(plan.name.clone()), |op| Effect::EnsureVolume {
                op,
                plan: plan.clone(),
            })
        })
    }

    /// Records the anonymous volumes of a new container.
    pub(crate) fn add_anonymous(&mut self, service: &ServiceKey, names: Vec<String>) {
        for name in names {
            self.volumes.entry(name.clone()).or_insert(ResourceState::Present(()));
            self.anonymous.insert(name, service.clone());
        }
    }

    /// Removes the anonymous volumes that the state no longer keeps. Scaling down keeps them.
    /// Copies are removed only when their own records say so.
    pub(crate) fn remove_unused_anonymous(
        &mut self,
        state: &State,
        node: &NodeId,
        ops: &mut Operations,
    ) {
        let is_kept = |key: &ServiceKey| {
            state.keeps_anonymous_volumes(key) || state.task_before_start(&key.0, node).is_some()
        };
        let gone: Vec<_> = self.anonymous.extract_if(.., |_, key| !is_kept(key)).collect();
        for (name, _) in gone.iter().filter(|(name, _)| copy_at(state, name, node).is_none()) {
            self.remove_volume(name, ops);
        }
    }

    /// Returns true if the volume has existed, and nothing has shown that it is gone.
    pub(crate) fn has_volume(&self, name: &str) -> bool {
        self.volumes.get(name).is_some_and(|volume| {
            volume.existing().is_some() || *volume == ResourceState::Doubted(Doubt::FailedCreate)
        })
    }

    pub(crate) fn is_creating_volume(&self, name: &str) -> bool {
        matches!(self.volumes.get(name), Some(ResourceState::Creating(..)))
    }

    /// Removes the networks that are not in `needed`. A failed removal is retried after the next
    /// observation.
    pub(crate) fn remove_unused_networks(
        &mut self,
        needed: &BTreeSet<String>,
        ops: &mut Operations,
    ) {
        for (name, state) in &mut self.networks {
            let ResourceState::Present(config) = state else { continue };
            if !needed.contains(name) {
                let config = std::mem::take(config);
                let subject = Subject::Network(name.clone());
                let op = ops.issue(subject, |op| Effect::RemoveNetwork { op, name: name.clone() });
                *state = ResourceState::Removing(op, config);
            }
        }
    }

    /// Removes a volume, unless its removal is in flight or has just failed.
    pub(crate) fn remove_volume(&mut self, name: &str, ops: &mut Operations) {
        if matches!(
            self.volumes.get(name),
            Some(ResourceState::Present(()) | ResourceState::Doubted(_))
        ) {
            let op = ops.issue(Subject::Volume(name.to_owned()), |op| Effect::RemoveVolume {
                op,
                name: name.to_owned(),
            });
            self.volumes.insert(name.to_owned(), ResourceState::Removing(op, ()));
        }
    }

    /// Returns true if the volume neither exists nor is being created.
    pub(crate) fn lacks_volume(&self, name: &str) -> bool {
        !self.volumes.contains_key(name)
    }

    pub(crate) fn network_finished(&mut self, name: &str, op: OpId, result: Outcome) {
        finished(&mut self.networks, name, op, result);
    }

    pub(crate) fn volume_finished(&mut self, name: &str, op: OpId, result: Outcome) {
        finished(&mut self.volumes, name, op, result);
    }
}

type Outcome = Result<(), EngineFault>;

/// The error for a container that waits for an outdated network to be replaced.
fn outdated(name: &str) -> EngineFault {
    EngineFault {
        op: "create network",
        reason: format!(
            "network {name} was created with another subnet and is replaced once no container is \
             in it"
        ),
        retry: true,
    }
}

impl<S> ResourceState<S> {
    /// Returns the configuration of a resource that exists and is not being removed.
    fn existing(&self) -> Option<&S> {
        match self {
            Self::Present(config) | Self::RemoveFailed(config) => Some(config),
            Self::Creating(..) | Self::Failed(_) | Self::Removing(..) | Self::Doubted(_) => None,
        }
    }

    fn is_changing(&self) -> bool {
        matches!(self, ResourceState::Creating(..) | ResourceState::Removing(..))
    }
}

fn ensure<S>(
    map: &mut BTreeMap<String, ResourceState<S>>,
    name: &str,
    config: S,
    make: impl FnOnce() -> OpId,
) -> Availability {
    match map.get(name) {
        None | Some(ResourceState::Doubted(_)) => {
            map.insert(name.to_owned(), ResourceState::Creating(make(), config));
            Availability::Pending
        }
        Some(ResourceState::Present(_) | ResourceState::RemoveFailed(_)) => Availability::Ready,
        Some(ResourceState::Creating(..) | ResourceState::Removing(..)) => Availability::Pending,
        Some(ResourceState::Failed(fault)) => {
            let fault = fault.clone();
            map.remove(name);
            Availability::Failed(fault)
        }
    }
}

fn finished<S: Clone>(
    map: &mut BTreeMap<String, ResourceState<S>>,
    name: &str,
    op: OpId,
    result: Outcome,
) {
    let next = match (map.get(name), result) {
        (Some(ResourceState::Creating(awaited, config)), Ok(())) if *awaited == op => {
            Some(ResourceState::Present(config.clone()))
        }
        (Some(ResourceState::Creating(awaited, _)), Err(fault)) if *awaited == op => {
            Some(ResourceState::Failed(fault))
        }
        (Some(ResourceState::Removing(awaited, _)), Ok(())) if *awaited == op => None,
        (Some(ResourceState::Removing(awaited, config)), Err(_)) if *awaited == op => {
            Some(ResourceState::RemoveFailed(config.clone()))
        }
        _ => return,
    };
    match next {
        Some(state) => map.insert(name.to_owned(), state),
        None => map.remove(name),
    };
}

#[cfg(test)]
mod tests;
