//! The rule for a replica that is about to write to data which another container writes to.
//!
//! | the other container | access |
//! |---|---|
//! | is a run of the same service with that service's command | wait until it ends |
//! | is any other replica or run of the same service | shared |
//! | and the replica both write there in the current revisions of their deployments | shared |
//! | and the replica both write there in each other's revision | shared |
//! | is any other container of this cluster | wait until it is removed |
//! | is foreign, and has only a parent directory mounted | no overlap |
//! | is foreign, and it or the service has the label `jaco.io/share-data` | shared |
//! | is foreign, and already ran beside the service | tolerated |
//! | is any other foreign container | wait until it stops |
//!
//! A container of this cluster counts from its creation to its removal. Each one is checked after
//! its creation, so of two that start together at least one finds the other, and a start that a
//! killed daemon left in flight cannot be missed.

use super::writers::{
    SHARE_LABEL, Writer, is_data_mount, is_data_of, is_on_network, is_within, source_at, writes_in,
};
use crate::jobs::progress::run_before_replica;
use jaco_model::entity::{Instance, InstanceState, InstanceStatus, NodeStatus};
use jaco_model::spec::{DeploymentSpec, ServiceSpec};
use jaco_model::{ErrorCode, Fault, NodeId, WallMs};
use jaco_state::ownership::{DataMount, DataUser};
use jaco_state::{InjectedBug, State, host_of, is_injected};
use std::ops::RangeInclusive;

/// A replica's intent to write to its data on one node.
#[derive(Clone, Copy, Debug)]
pub struct Claim<'a> {
    pub state: &'a State,
    pub node: &'a NodeId,
    pub user: DataUser<'a>,
    /// The current revision of its deployment, or the one that is about to be applied.
    pub current: Option<&'a DeploymentSpec>,
    /// Its container, which has only mounts while it is not created yet.
    pub container: &'a Writer,
}

/// The outcome of the rule for one other container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Both are meant to write there.
    Shared,
    /// Both have written there at the same time before. Waiting would protect nothing, and would
    /// turn a crash or a reboot into an outage.
    Tolerated,
    Wait,
}

/// Another container that writes to claimed data.
#[derive(Clone, Copy, Debug)]
pub struct Overlap<'a> {
    /// The claimant's mount.
    pub mount: &'a DataMount,
    pub writer: &'a Writer,
    pub access: Access,
}

impl<'a> Claim<'a> {
    /// Returns the reason why the container must not start yet. `local` lists the writers on its
    /// node.
    pub fn blocker(&self, local: &[Writer]) -> Option<Fault> {
        let first = |claim: Claim<'_>, writers: &[Writer]| {
            let waits = claim
                .overlaps(writers)
                .into_iter()
                .filter(|overlap| overlap.access == Access::Wait);
            // The scheduler stops an instance that is named here, which is in vain while a foreign
            // container blocks too.
            waits
                .min_by_key(|overlap| overlap.writer.instance.is_some())
                .map(|overlap| claim.in_use(&overlap))
        };
        let found = first(*self, local).or_else(|| run_before_replica(self.state, self.user));
        found.or_else(|| {
            let mut mounts = self.user.mounts();
            mounts.retain(|mount| is_on_network(&self.user, &mount.target));
            let container = Writer { mounts, ..Writer::default() };
            let remote = (!container.mounts.is_empty()).then(|| self.remote_writers())?;
            first(Claim { container: &container, ..*self }, &remote)
        })
    }

    /// Applies the rule to each mount of `writers` that reaches claimed data.
    pub fn overlaps<'w>(&self, writers: &'w [Writer]) -> Vec<Overlap<'w>>
    where
        'a: 'w,
    {
        let is_other = |writer: &&Writer| {
            writer.instance.is_none() || writer.instance != self.container.instance
        };
        let mut overlaps = Vec::new();
        for mount in self.container.mounts.iter().filter(|mount| is_data_mount(mount)) {
            // Mounts that are not in the manifest, such as `resolv.conf`, belong to one container.
            let Some(source) = source_at(&self.user, &mount.target) else { continue };
            for writer in writers.iter().filter(is_other) {
                let accesses = writer
                    .mounts
                    .iter()
                    .filter_map(|theirs| self.judge(mount, &source, writer, theirs));
                overlaps.extend(accesses.map(|access| Overlap { mount, writer, access }));
            }
        }
        overlaps
    }

    /// Describes an overlap as an error that names the other container.
    pub fn in_use(&self, overlap: &Overlap<'_>) -> Fault {
        let Overlap { mount, writer, .. } = overlap;
        let instance = writer.instance.as_ref().and_then(|id| self.state.instances.get(id));
        let host = host_of(self.state, instance.map_or(self.node, |instance| &instance.node));
        let kind = if mount.is_volume() { "volume" } else { "path" };
        let name = &writer.name;
        let source = &mount.source;
        let hint = match writer.instance {
            Some(_) => format!("{} starts once that container is removed", self.user.service.name),
            None => format!(
                "stop it with `docker compose down`, `docker stack rm` or `docker stop {name}`; to \
                 share the data on purpose, give either side the label {SHARE_LABEL}=true"
            ),
        };
        Fault::new(
            ErrorCode::InUse,
            format!("container {name} on {host} writes to {kind} {source}"),
        )
        .with("kind", kind)
        .with_name(source)
        .with_user(name)
        .with_host(host)
        .with("hint", hint)
    }

    fn judge(
        &self,
        ours: &DataMount,
        source: &str,
        writer: &Writer,
        theirs: &DataMount,
    ) -> Option<Access> {
        let Some(id) = &writer.instance else {
            return is_data_of(theirs, ours).then(|| self.judge_foreign(source, writer));
        };
        if !is_within(theirs, ours) && !is_within(ours, theirs) {
            return None;
        }
        let instance = self.state.instances.get(id);
        // An orphan is about to be removed.
        let Some(other) = instance.and_then(|instance| DataUser::of(self.state, instance)) else {
            return Some(Access::Wait);
        };
        let is_shared = self.shares_with(source, other, &source_at(&other, &theirs.target)?)
            || is_injected(InjectedBug::DataAlwaysShared);
        if !is_shared {
            return Some(Access::Wait);
        }
        (is_data_of(theirs, ours) || is_data_of(ours, theirs)).then_some(Access::Shared)
    }

    fn shares_with(&self, source: &str, other: DataUser<'_>, their_source: &str) -> bool {
        let user = self.user;
        let is_sibling = user.spec.name == other.spec.name;
        let their_current = if is_sibling { self.current } else { other.current(self.state) };
        let both_stay = self.current.is_some_and(|spec| writes_in(&user, spec, source))
            && their_current.is_some_and(|spec| writes_in(&other, spec, their_source));
        let were_together =
            writes_in(&user, other.spec, source) && writes_in(&other, user.spec, their_source);
        let is_same_service = user.service.name == other.service.name
            && std::mem::discriminant(user.slot) == std::mem::discriminant(other.slot);
        both_stay || is_sibling && (were_together || is_same_service)
    }

    fn judge_foreign(&self, source: &str, writer: &Writer) -> Access {
        let has_label = |service: &ServiceSpec| {
            let labels = [&service.labels, &service.container.labels];
            labels.iter().any(|labels| labels.get(SHARE_LABEL).is_some_and(|value| value == "true"))
        };
        let current = self.current.and_then(|spec| spec.services.get(&self.user.service.name));
        if writer.shares || has_label(self.user.service) || current.is_some_and(has_label) {
            Access::Shared
        } else if self.runs(source).iter().any(|run| ran_during(writer, run)) {
            Access::Tolerated
        } else {
            Access::Wait
        }
    }

    /// Returns the periods in which the service wrote to `source` on this node.
    fn runs(&self, source: &str) -> Vec<RangeInclusive<WallMs>> {
        let key = (self.user.spec.name.clone(), self.user.service.name.clone());
        let past = self.state.replicas_of(&key).flat_map(|replica| &replica.past);
        let all = self.state.instances_of_service(&key).map(AsRef::as_ref).chain(past);
        // After a reboot the state still shows the container as running, so the engine's times win.
        let own = self.container.started_at.zip(self.container.exited_at);
        let wrote = |instance: &&Instance| {
            instance.node == *self.node
                && (own.is_none() || Some(&instance.id) != self.container.instance.as_ref())
                && DataUser::of(self.state, instance)
                    .is_some_and(|user| writes_in(&user, user.spec, source))
        };
        let others = all.filter(wrote).filter_map(|instance| last_run(&instance.status));
        others.chain(own.map(|(started, exited)| started..=exited)).collect()
    }

    /// Returns the instances on the other nodes that are up.
    fn remote_writers(&self) -> Vec<Writer> {
        let others = self.state.nodes.values();
        let others = others.filter(|node| node.id != *self.node && node.status != NodeStatus::Down);
        let instances = others.flat_map(|node| self.state.instances_on(&node.id));
        instances.filter_map(|instance| Writer::of(self.state, instance)).collect()
    }
}

/// Returns the time from an instance's first start to its last exit.
fn last_run(status: &InstanceStatus) -> Option<RangeInclusive<WallMs>> {
    let started = status.started_at?;
    let runs = |state: InstanceState| state.has_process() && state != InstanceState::Draining;
    let exited = status.history.iter().rev().find(|step| runs(step.from)).map(|step| step.ts);
    Some(started..=if runs(status.state) { WallMs(u64::MAX) } else { exited? })
}

/// Returns true if the current or the previous run of `writer` overlapped `run`.
fn ran_during(writer: &Writer, run: &RangeInclusive<WallMs>) -> bool {
    writer.started_at.is_some_and(|at| at <= *run.end())
        || writer.created_at <= *run.end() && writer.exited_at.is_some_and(|at| at >= *run.start())
}
