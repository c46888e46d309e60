//! [`Changes`]: the replicas that an apply, rollback, restart or scale replaces or removes, as the
//! scheduler's dry run finds them.

use super::is_revised;
use jaco_endpoints::view::ReplicaAction;
use jaco_model::command::Command;
use jaco_model::entity::{GroupKey, GroupOwner, Slot};
use jaco_model::name::replica_in;
use jaco_model::work::WorkKind;
use jaco_model::{DeploymentName, ReplicaId, ServiceName};
use jaco_scheduler::{Cancellation, preview_commands};
use jaco_state::{ServiceKey, State, Work};
use std::collections::BTreeSet;

/// The effect of commands on the replicas of some deployments.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The deployments that get a new revision.
    revised: BTreeSet<DeploymentName>,
    /// The replicas whose containers stop, and their services.
    interrupted: BTreeSet<ReplicaId>,
    services: BTreeSet<ServiceKey>,
    removed: BTreeSet<ReplicaId>,
    /// The services that a new revision changes, removes or skips. The dry run keeps the replica
    /// of a job that a rollback skips.
    redefined: BTreeSet<ServiceKey>,
}

impl Changes {
    pub(super) fn simulate(
        before: &State,
        after: &State,
        deployments: &[DeploymentName],
        commands: &[Command],
        cancellation: &Cancellation,
    ) -> Changes {
        let mut changes = Changes::default();
        for name in deployments {
            if is_revised(before, after, name) {
                changes.revised.insert(name.clone());
                changes.redefined.extend(redefined_services(before, after, name));
            }
            // A restart in place needs no step of the scheduler.
            for instance in after.instances_in(name) {
                if instance.in_place > instance.status.in_place_done {
                    changes.interrupt(before, instance.id.replica.clone());
                }
            }
            let Ok(plan) = preview_commands(before, name, commands, &BTreeSet::new(), cancellation)
            else {
                continue;
            };
            for change in plan.changes {
                let replica = ReplicaId::new(change.replica);
                if change.action == ReplicaAction::Remove {
                    changes.removed.insert(replica.clone());
                }
                if !matches!(change.action, ReplicaAction::Keep | ReplicaAction::Create) {
                    changes.interrupt(before, replica);
                }
            }
        }
        changes
    }

    fn interrupt(&mut self, state: &State, id: ReplicaId) {
        let Some(replica) = state.replicas.get(&id) else { return };
        self.services.insert((replica.deployment.clone(), replica.service.clone()));
        self.interrupted.insert(id);
    }

    /// Returns true if the changes stop the container of the work, or go on beside it.
    pub(super) fn meet(&self, state: &State, work: &Work<'_>) -> bool {
        let is_in_interrupted_replica =
            work.container().is_some_and(|container| self.interrupted.contains(&container.replica));
        let service = (work.deployment.clone(), work.service.clone());
        let is_member = |(name, service): &ServiceKey| {
            name == work.deployment && state.is_project_member(name, service)
        };
        let is_service_interrupted = self.services.contains(&service)
            || (work.owner() == GroupOwner::Project && self.services.iter().any(is_member));
        match work.kind {
            WorkKind::Replica
            | WorkKind::Singleton
            | WorkKind::ReplicaCommand
            | WorkKind::Session => is_in_interrupted_replica,
            // One that has not started is replaced like a replica.
            WorkKind::Job => {
                (is_in_interrupted_replica || self.redefined.contains(&service))
                    && work.instance().is_some_and(|instance| state.is_running_job(instance))
            }
            WorkKind::ScheduledRun
            | WorkKind::OneOffRun
            | WorkKind::Backup
            | WorkKind::Restore
            | WorkKind::Move
            | WorkKind::Standby => {
                work.node.is_some()
                    && (self.revised.contains(work.deployment) || is_service_interrupted)
            }
            WorkKind::Entry | WorkKind::GitFollow | WorkKind::ImageFollow => false,
        }
    }

    /// Returns true if the container stops in which a service runs commands for a data group.
    pub(super) fn interrupt_in_group(&self, group: &GroupKey, service: &ServiceName) -> bool {
        self.interrupted.contains(&replica_in(&group.deployment, service, &group.slot))
    }

    /// Returns true if a data group is scaled away. A service without replicas keeps its first.
    pub(super) fn remove_group(&self, group: &GroupKey) -> bool {
        group.slot != Slot::Index(0)
            && self.removed.contains(&replica_in(&group.deployment, &group.service, &group.slot))
    }
}

/// Returns the services of `before` that `after` changes, removes or skips.
fn redefined_services(before: &State, after: &State, name: &DeploymentName) -> Vec<ServiceKey> {
    let Some((old, new)) = before.current(name).zip(after.current(name)) else { return Vec::new() };
    let redefined = old.hashes.keys().filter(|service| {
        old.hashes.get(*service) != new.hashes.get(*service) || new.skipped_jobs.contains(*service)
    });
    redefined.map(|service| (name.clone(), service.clone())).collect()
}
