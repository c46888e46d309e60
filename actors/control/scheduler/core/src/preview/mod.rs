//! `jaco plan`: previews an apply by simulating it on a copy of the state.
//!
//! The dry run executes the real passes with a virtual clock and nodes that converge immediately,
//! so the plan follows the same rules as the scheduler.
//!
//! `nodes` plays the nodes, `promotions` the loss of one, and `spec_diff` names what has changed.
//! `survival` judges the loss of each node with the same parts.

pub(crate) mod cancellation;
pub(crate) mod changes;
pub(crate) mod nodes;
pub(crate) mod outlook;
pub(crate) mod promotions;
pub(crate) mod spec_diff;
pub(crate) mod survival;

use crate::Settings;
use crate::pass::plan;
use crate::pass::timers::LocalState;
use crate::placement::allocations::Allocations;
use cancellation::Cancellation;
use jaco_kit_core::{Mono, Now, Wall};
use jaco_model::command::{ApplyDeployment, Command, Step};
use jaco_model::entity::{Desired, Instance};
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeName, ReplicaId, Revision, ServiceName};
use jaco_queries::{scale_overrides, stopped_services};
use jaco_state::{State, host_of};
use jaco_views::{ChangeView, PlanView, ReplacementOrder, ReplicaAction, UnplacedView};
use promotions::Promotion;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Upper bound that ends a dry run that does not converge.
const PASSES_MAX: usize = 20_000;

const LOST_WITH_NODE: &str = "lost with its node";

/// Parameters of a preview.
#[derive(Clone, Debug)]
pub struct Preview {
    pub request: ApplyDeployment,
    /// Nodes to treat as down.
    pub without_nodes: BTreeSet<NodeName>,
}

/// Returns the changes that the apply would make to the replicas, in order of execution.
///
/// # Errors
///
/// Returns the error with which the real apply would be rejected.
pub fn preview(state: &State, preview: &Preview) -> Result<PlanView, Fault> {
    let command = Command::Apply(Box::new(preview.request.clone()));
    let name = &preview.request.spec.name;
    preview_commands(state, name, &[command], &preview.without_nodes, &Cancellation::default())
}

/// Like [`preview`], for any commands to the deployment `name`. A rollout can take a pass for each
/// service, so `cancellation` is checked before each pass.
pub fn preview_commands(
    state: &State,
    name: &DeploymentName,
    commands: &[Command],
    without_nodes: &BTreeSet<NodeName>,
    cancellation: &Cancellation,
) -> Result<PlanView, Fault> {
    let before = state.deployments.get(name).map_or(Revision(0), |deployment| deployment.revision);
    let mut dry_run = DryRun::of(state, name);
    changes::mark_down(&mut dry_run.state, without_nodes);
    for command in commands {
        dry_run.send(command.clone())?;
    }
    // Before the first pass, which would otherwise postpone steps and so change their order.
    for report in nodes::stored_backups(&dry_run.state, name) {
        dry_run.send(report)?;
    }
    // No simulated node performs a restore, so the plan shows what follows it.
    dry_run.state.data_operations.clear();
    nodes::open_route_ports(&mut dry_run.state, name);
    let promotions = promotions::find(&dry_run.state, name, without_nodes);
    for group in promotions.iter().filter_map(Promotion::automatic_group) {
        promotions::begin(&mut dry_run.state, group)?;
    }
    dry_run.run(cancellation)?;
    let mut plan = dry_run.report(state, before);
    promotions::add(&mut plan, promotions);
    Ok(plan)
}

/// A copy of the state on which the scheduler is simulated.
struct DryRun {
    state: State,
    name: DeploymentName,
    now: u64,
    n_passes: u32,
    /// The steps so far, each with the number of its pass.
    decided: Vec<(u32, Step)>,
    /// Services that lost their last ready replica at some point.
    had_outage: BTreeSet<ServiceName>,
}

impl DryRun {
    fn of(state: &State, name: &DeploymentName) -> DryRun {
        DryRun {
            state: state.clone(),
            name: name.clone(),
            now: 0,
            n_passes: 0,
            decided: Vec::new(),
            had_outage: BTreeSet::new(),
        }
    }

    fn send(&mut self, command: Command) -> Result<(), Fault> {
        changes::send(&mut self.state, command)
    }

    fn run(&mut self, cancellation: &Cancellation) -> Result<(), Fault> {
        let mut allocations = Allocations::default();
        let mut local = LocalState::default();
        let names = [self.name.clone()];
        let settings = Settings {
            // Such moves depend on the leader's settings and measurements, and no apply causes them.
            rebalances: false,
            // Their waits are in cluster time, which the virtual clock never reaches.
            manages_standbys: false,
            ..Settings::default()
        };
        for _ in 0..PASSES_MAX {
            cancellation.check()?;
            let now = Now { mono: Mono(self.now), wall: Wall(self.now) };
            allocations.update(&self.state);
            let plan =
                plan(&self.state, &settings, &allocations, &mut local, now, &names, usize::MAX);
            let wake = plan.unsettled.values().flatten().min().copied();
            let decided = !plan.steps.is_empty();
            if decided {
                self.n_passes += 1;
                self.decided.extend(plan.steps.iter().map(|step| (self.n_passes, step.clone())));
                let based_on = self.state.applied_index;
                let served = self.serving();
                let sent = self.send(Command::Schedule { based_on, steps: plan.steps });
                self.had_outage.extend(&served - &self.serving());
                debug_assert!(sent.is_ok(), "passes are never rejected as a whole");
            }
            let reported = self.simulate_nodes();
            // Advance the virtual clock only when nothing else makes progress.
            if decided || reported {
                continue;
            }
            match wake {
                Some(at) if at.0 > self.now => self.now = at.0,
                Some(_) | None => break,
            }
        }
        Ok(())
    }

    /// Returns the services with a ready replica that is not about to stop.
    fn serving(&self) -> BTreeSet<ServiceName> {
        let own = self.state.instances.values().filter(|instance| instance.deployment == self.name);
        let own = own.filter(|instance| self.state.job_of(instance).is_none());
        let ready = own.filter(|instance| {
            instance.desired == Desired::Run && instance.status.state.is_ready()
        });
        let stays = |old: &&Arc<Instance>| {
            let is_stop_first = self
                .state
                .current(&self.name)
                .is_some_and(|record| record.is_stop_first(&old.service));
            !is_stop_first
                || self.state.instances_of(&old.id.replica).all(|other| other.id <= old.id)
        };
        ready.filter(stays).map(|instance| instance.service.clone()).collect()
    }

    /// Reports every instance in its desired state, and every promoted copy as marked. Returns true if
    /// anything changed.
    fn simulate_nodes(&mut self) -> bool {
        let mut commands = promotions::marks(&self.state);
        commands.extend(nodes::reports(&self.state, &self.name));
        let moved = !commands.is_empty();
        for command in commands {
            let sent = self.send(command);
            debug_assert!(sent.is_ok(), "reports are never rejected as a whole");
        }
        moved
    }

    fn report(&self, before: &State, from: Revision) -> PlanView {
        let mut changes = self.changes(before);
        changes.sort_by(|left, right| {
            (left.step, &left.service, &left.replica).cmp(&(
                right.step,
                &right.service,
                &right.replica,
            ))
        });
        let to =
            self.state.deployments.get(&self.name).map_or(from, |deployment| deployment.revision);
        let is_known = changes.iter().all(|change| change.expected_downtime_seconds.is_some());
        let services = self.state.current(&self.name).map(|record| &record.spec.services);
        let is_kept =
            |name: &String| services.is_some_and(|services| services.contains_key(name.as_str()));
        let new_volumes = self.new_volumes(before);
        PlanView {
            started: stopped_services(before, &self.name).into_iter().filter(is_kept).collect(),
            overrides: scale_overrides(&self.state, &self.name),
            uploads: Vec::new(),
            schedules: Vec::new(),
            routes: Vec::new(),
            without_backup: Vec::new(),
            promotions: Vec::new(),
            deployment: self.name.to_string(),
            from_revision: from.0,
            to_revision: to.0,
            changes,
            volumes: new_volumes.keys().cloned().collect(),
            volume_hosts: new_volumes.into_iter().filter(|(_, hosts)| hosts.len() > 1).collect(),
            unplaced: self.unplaced(),
            warnings: Vec::new(),
            expected_downtime_seconds: if is_known { Some(0.0) } else { None },
        }
    }

    /// Returns one entry for each existing or new replica.
    fn changes(&self, before: &State) -> Vec<ChangeView> {
        let mut changes: BTreeMap<ReplicaId, ReplicaChange> = BTreeMap::new();
        for replica in before.replicas.values().filter(|replica| replica.deployment == self.name) {
            let change = changes.entry(replica.id.clone()).or_default();
            change.service = replica.service.to_string();
            let active = before
                .instances_of(&replica.id)
                .filter(|instance| instance.desired == Desired::Run);
            change.old_instance = active.last().cloned();
        }
        for (step, decided) in &self.decided {
            match decided {
                Step::AddReplica { replica, service, .. } => {
                    changes.entry(replica.clone()).or_default().service = service.to_string();
                }
                Step::Place { replica, node, .. } => {
                    let change = changes.entry(replica.clone()).or_default();
                    change.step = *step;
                    change.to = self.state.nodes.get(node).map(|node| node.name.to_string());
                }
                Step::Retire { instance } => {
                    let change = changes.entry(instance.replica.clone()).or_default();
                    change.step = change.step.max(*step);
                    change.retired_first |= change.to.is_none();
                }
                Step::RemoveReplica { replica } => {
                    changes.entry(replica.clone()).or_default().removed = true;
                }
                Step::Explain { .. }
                | Step::SetRollout { .. }
                | Step::SettleRevision { .. }
                | Step::Purge { .. }
                | Step::Run { .. }
                | Step::Data { .. }
                | Step::ReleaseBlock { .. } => {}
            }
        }
        let changes = changes
            .into_iter()
            .filter(|(_, change)| change.old_instance.is_some() || change.to.is_some());
        changes.map(|(replica, change)| self.change(before, &replica, change)).collect()
    }

    fn change(&self, before: &State, replica: &ReplicaId, change: ReplicaChange) -> ChangeView {
        let host = change
            .old_instance
            .as_ref()
            .and_then(|old_instance| before.nodes.get(&old_instance.node));
        let host = host.map(|node| node.name.to_string());
        let replaced = change.old_instance.is_some() && change.to.is_some();
        // The dry run ended before this replica's turn, because it or another one has no place.
        let is_blocked = !replaced && !change.removed && self.is_outdated(&change);
        let is_lost = change.to.is_none()
            && !change.removed
            && change.old_instance.as_ref().is_some_and(|old| self.loses_node(before, old));
        // The old instance stops, and the new one has no place.
        let is_evicted = change.retired_first && change.to.is_none() && !change.removed && !is_lost;
        let action = match (&change.old_instance, &change.to) {
            _ if change.removed => ReplicaAction::Remove,
            (None, _) => ReplicaAction::Create,
            (Some(_), None) if is_blocked || is_evicted => ReplicaAction::Recreate,
            (Some(_), None) => ReplicaAction::Keep,
            (Some(_), Some(_)) if change.to == host => ReplicaAction::Recreate,
            (Some(_), Some(_)) => ReplicaAction::Move,
        };
        let key = (self.name.clone(), ServiceName::new(&change.service));
        let record = self.state.current(&self.name);
        let is_stop_first =
            change.retired_first || record.is_some_and(|record| record.is_stop_first(&key.1));
        let order =
            if is_stop_first { ReplacementOrder::StopFirst } else { ReplacementOrder::StartFirst };
        // Downtime is zero unless the service had an outage, whose length cannot be predicted.
        let is_stopped_first = is_evicted || (replaced && is_stop_first);
        let has_outage = (is_stopped_first && self.had_outage.contains(&key.1))
            || self.is_renamed(before, &key.1)
            || (is_lost && !self.serves_on_a_live_node(&key));
        ChangeView {
            service: change.service.clone(),
            replica: replica.to_string(),
            host: if change.old_instance.is_some() { host } else { change.to.clone() },
            to_host: if action == ReplicaAction::Move { change.to.clone() } else { None },
            action,
            order: if replaced || is_evicted { Some(order) } else { None },
            step: if is_blocked { self.n_passes + 1 } else { change.step },
            reasons: if replaced || is_blocked || is_evicted {
                self.reasons(before, &change)
            } else if is_lost {
                vec![LOST_WITH_NODE.to_owned()]
            } else {
                Vec::new()
            },
            expected_downtime_seconds: if has_outage { None } else { Some(0.0) },
        }
    }

    /// Returns true if an instance needs a node that the plan assumes to be down. A finished job
    /// needs its node no longer.
    fn loses_node(&self, before: &State, instance: &Instance) -> bool {
        let node = &instance.node;
        !self.state.is_alive(node) && before.is_alive(node) && !before.is_finished(instance)
    }

    fn serves_on_a_live_node(&self, service: &(DeploymentName, ServiceName)) -> bool {
        let mut instances = self.state.instances_of_service(service);
        instances
            .any(|instance| instance.status.state.is_ready() && self.state.is_alive(&instance.node))
    }

    fn is_outdated(&self, change: &ReplicaChange) -> bool {
        change.old_instance.as_ref().is_some_and(|old| {
            let replica = self.state.replicas.get(&old.id.replica);
            replica.is_some_and(|replica| !jaco_state::is_up_to_date(&self.state, replica, old))
                && !self.state.is_waived(&self.name, &old.service)
        })
    }

    /// Returns true if the service is new and has the image of one that served and is removed.
    fn is_renamed(&self, before: &State, name: &ServiceName) -> bool {
        let Some(old) = before.current(&self.name) else { return false };
        let Some(new) = self.state.current(&self.name) else { return false };
        let Some(added) = new.spec.services.get(name) else { return false };
        let removed =
            self.had_outage.iter().filter(|other| !new.spec.services.contains_key(*other));
        let mut removed = removed.filter_map(|other| old.spec.services.get(other));
        !old.spec.services.contains_key(name)
            && removed.any(|other| other.container.image == added.container.image)
    }

    fn reasons(&self, before: &State, change: &ReplicaChange) -> Vec<String> {
        let Some(old_instance) = &change.old_instance else { return Vec::new() };
        let Some(record) = self.state.current(&self.name) else { return Vec::new() };
        if !self.is_outdated(change)
            && let Some(reason) = self.reason_to_relocate(old_instance)
        {
            return vec![reason.to_owned()];
        }
        let ran = before.revision(&self.name, old_instance.revision).map(|record| &**record);
        spec_diff::replacement_reasons(ran, record, &old_instance.service, old_instance.revision)
    }

    /// Returns the reason why an instance cannot stay on its node, whatever its container is.
    fn reason_to_relocate(&self, instance: &Instance) -> Option<&'static str> {
        if !self.state.is_alive(&instance.node) {
            return Some(LOST_WITH_NODE);
        }
        let node = self.state.nodes.get(&instance.node)?;
        let (_, service) = self.state.current_specs_of(instance)?;
        if !service.placement.admits(node) {
            return Some("placement");
        }
        node.drain.is_some().then_some("drain")
    }

    /// Returns the hosts of each volume that the dry run has created.
    fn new_volumes(&self, before: &State) -> BTreeMap<String, Vec<String>> {
        let mut made: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for key @ (name, node) in self.state.volumes.keys() {
            if !before.volumes.contains_key(key) && !promotions::is_standby(before, name, node) {
                made.entry(name.clone()).or_default().push(host_of(before, node));
            }
        }
        made.values_mut().for_each(|hosts| hosts.sort());
        made
    }

    /// Returns the slots that still have no node at the end of the dry run.
    fn unplaced(&self) -> Vec<UnplacedView> {
        let waiting = self.state.replicas.values().filter(|slot| slot.deployment == self.name);
        let no_node = |fault: &&Fault| fault.code != ErrorCode::DependsOnUnmet;
        let names: BTreeSet<&str> =
            self.state.nodes.values().map(|node| node.name.as_str()).collect();
        let by_node = |(name, _): &(&String, &String)| names.contains(name.as_str());
        let view = |replica: &ReplicaId, fault: &Fault| UnplacedView {
            replica: replica.to_string(),
            message: fault.message.clone(),
            nodes: fault
                .details
                .iter()
                .filter(by_node)
                .map(|(node, reason)| (node.clone(), reason.clone()))
                .collect(),
            hint: None,
        };
        waiting
            .filter_map(|slot| Some(view(&slot.id, slot.waiting.as_ref().filter(no_node)?)))
            .collect()
    }
}

/// The accumulated changes to one replica.
#[derive(Debug, Default)]
struct ReplicaChange {
    service: String,
    old_instance: Option<Arc<Instance>>,
    to: Option<String>,
    step: u32,
    retired_first: bool,
    removed: bool,
}
