//! [`Stop`]: the services that lose their last ready replica at one time.

use jaco_endpoints::view::{ChangeView, PlanView, ReplacementOrder, ReplicaAction};
use jaco_model::entity::Instance;
use jaco_model::{DeploymentName, Millis, ServiceName};
use jaco_state::{DataGroup, State, shown_state};
use std::collections::{BTreeMap, BTreeSet};

/// Services of one deployment that stop together, and have no other ready replica.
#[derive(Clone, Debug)]
pub struct Stop {
    pub(super) deployment: DeploymentName,
    pub(super) services: BTreeSet<ServiceName>,
    pub(super) work: Work,
    /// It switches or captures data. That has a deadline, so it does not wait for slow requests.
    pub(super) has_deadline: bool,
}

/// The work between the stop of some services and their start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Work {
    /// They start again at once.
    None,
    /// It has no estimate, like a switch of data or the pull of an image on another node.
    Unknown,
    /// The estimate of a move, which includes the stop but not the start.
    UntilStart(Millis),
    /// The estimate of an upgrade, which includes the stop and the start.
    UntilReady(Millis),
    /// They do not come back before this event, such as `node-1 is back in service`.
    Awaits(String),
}

impl Stop {
    /// Returns the stop of the instances that are `stopping`. Any `work` is work on their data.
    pub fn of_instances(
        state: &State,
        deployment: &DeploymentName,
        work: Work,
        stopping: impl Fn(&Instance) -> bool,
    ) -> Stop {
        let mut services = BTreeSet::new();
        let mut spared = BTreeSet::new();
        for instance in serving_instances(state, deployment) {
            let names = if stopping(instance) { &mut services } else { &mut spared };
            names.insert(instance.service.clone());
        }
        let has_deadline = work != Work::None;
        Stop { deployment: deployment.clone(), services: &services - &spared, work, has_deadline }
    }

    /// Returns the stop of the containers that use a group's data.
    pub fn of_group(state: &State, group: &DataGroup, work: Work) -> Stop {
        let users = state.group_instances(group);
        let is_user = |instance: &Instance| users.iter().any(|user| user.id == instance.id);
        Stop::of_instances(state, &group.key.deployment, work, is_user)
    }

    /// Returns the stop of a service, and of those that share its data.
    pub(crate) fn of_data(
        state: &State,
        deployment: &DeploymentName,
        service: &ServiceName,
        work: Work,
    ) -> Option<Stop> {
        let group = state.find_group(deployment, service, None).ok()?;
        Some(Stop::of_group(state, &state.subgroup(&group, service), work))
    }

    /// Returns the stop of a backup with `capture: stop`, which leaves the readers running.
    pub(super) fn of_writers(state: &State, group: &DataGroup) -> Stop {
        let mut writers = state.group_instances(group);
        writers.retain(|user| {
            user.status.has_anonymous_volumes
                || state.spec_of(user).is_some_and(|service| service.writes_data())
        });
        let is_writer = |instance: &Instance| writers.iter().any(|own| own.id == instance.id);
        Stop::of_instances(state, &group.key.deployment, Work::Unknown, is_writer)
    }

    /// Returns the stops of a plan, one for each service, because a rollout replaces a service only
    /// after those that it depends on. `drained` is the host that the plan empties.
    pub fn of_plan(state: &State, plan: &PlanView, drained: Option<&str>) -> Vec<Stop> {
        let deployment = DeploymentName::new(&plan.deployment);
        let changes = BTreeMap::from_iter(plan.changes.iter().map(|own| (&*own.replica, own)));
        let mut by_service: BTreeMap<&ServiceName, Vec<Option<&ChangeView>>> = BTreeMap::new();
        for instance in serving_instances(state, &deployment) {
            let change = changes.get(instance.id.replica.as_str()).copied();
            by_service.entry(&instance.service).or_default().push(change);
        }
        let mut stops = Vec::new();
        for (service, changes) in by_service {
            let Some(changes) = changes.into_iter().collect::<Option<Vec<_>>>() else { continue };
            let work = if changes.iter().all(|change| is_without_return(plan, change)) {
                Work::Awaits(match drained {
                    Some(host) => format!("{host} is back in service"),
                    None => format!("{service} has a replica again"),
                })
            } else if !changes.iter().any(|change| has_outage(change)) {
                continue;
            } else if changes.iter().any(|change| change.action == ReplicaAction::Move) {
                Work::Unknown
            } else {
                Work::None
            };
            let services = BTreeSet::from([service.clone()]);
            stops.push(Stop {
                deployment: deployment.clone(),
                services,
                work,
                has_deadline: false,
            });
        }
        stops
    }

    pub(crate) fn services(&self) -> &BTreeSet<ServiceName> {
        &self.services
    }
}

/// Returns the ready instances of the long-running services.
fn serving_instances<'a>(state: &'a State, deployment: &DeploymentName) -> Vec<&'a Instance> {
    let is_serving = |instance: &&Instance| {
        instance.run.is_none()
            && shown_state(state, instance).is_ready()
            && state.job_of(instance).is_none()
    };
    state.instances_in(deployment).map(AsRef::as_ref).filter(is_serving).collect()
}

fn has_outage(change: &ChangeView) -> bool {
    change.order == Some(ReplacementOrder::StopFirst) && change.expected_downtime_seconds.is_none()
}

fn is_without_return(plan: &PlanView, change: &ChangeView) -> bool {
    let has_no_place = plan.unplaced.iter().any(|slot| slot.replica == change.replica);
    change.action == ReplicaAction::Remove || (has_outage(change) && has_no_place)
}
