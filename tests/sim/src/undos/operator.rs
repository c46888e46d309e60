//! An operator who deploys, and takes deploys back in every way. Many commands are refused, which must
//! change nothing.
//!
//! After the faults the operator deploys two sound versions, and undoes the second.

use super::blog::{self, Version};
use super::oracle::kept_revisions;
use super::programs::Flaw;
use crate::backups::{is_usable, records};
use crate::phase::Phase;
use crate::queue::Micros;
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_endpoints::view::RollbackRequest;
use jaco_model::Revision;
use jaco_model::command::{ApplyDeployment, Command, DataChange, NewRestore};
use jaco_model::entity::{GroupKey, RestoreOptions};
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_state::{DeploymentStatus, State, deployment_status};

const ACTIONS: [(Action, u64); 9] = [
    (Action::Deploy, 24),
    (Action::DeployWithoutBackup, 1),
    (Action::ChangeSetting, 4),
    (Action::RollBack, 3),
    (Action::Undo, 20),
    (Action::UndoTo, 8),
    (Action::Repeat, 4),
    (Action::Cancel, 4),
    (Action::Restore, 4),
];

#[derive(Clone, Copy, Debug)]
enum Action {
    Deploy,
    DeployWithoutBackup,
    ChangeSetting,
    RollBack,
    /// After an undo, it undoes that.
    Undo,
    UndoTo,
    /// Sends the last rollback again.
    Repeat,
    Cancel,
    /// Restores one group from a local backup, on any node.
    Restore,
}

/// The operator's pace and memory.
#[derive(Debug)]
pub(super) struct Operator {
    /// Per mille of the ticks with a command.
    rate: u64,
    /// No command is sent before this time.
    pub(super) rests_until: Micros,
    /// Data that has never started gets no backup, so the first commands wait for it.
    has_seen_active: bool,
    last_rollback: Option<RollbackRequest>,
    /// The deploys since the faults ended, or since the last undo after them.
    n_sound_deploys: u32,
    /// The revision that the last undo after the faults is to make.
    last_undo: Option<Revision>,
}

impl Operator {
    pub(super) fn new(rests_until: Micros, random: &mut Random) -> Operator {
        Operator {
            rate: [30, 60, 150][random.weighted(&[2, 2, 1])],
            rests_until,
            has_seen_active: false,
            last_rollback: None,
            n_sound_deploys: 0,
            last_undo: None,
        }
    }
}

pub(super) fn advance_operator(world: &mut World) {
    if world.requests.open().any(|request| request.owner == Owner::DataMover) {
        return;
    }
    let state = world.ledger.newest.clone();
    let Some(scenario) = &mut world.undos else { return };
    let operator = &mut scenario.operator;
    operator.has_seen_active |= status(&state) == Some(DeploymentStatus::Active);
    let is_ready = operator.has_seen_active && world.now >= operator.rests_until;
    let request = if world.phase != Phase::Chaos {
        last_request(world, &state)
    } else if is_ready && world.random.chance(operator.rate) {
        let (action, _) = ACTIONS[world.random.weighted(&ACTIONS.map(|(_, weight)| weight))];
        request_for(world, action, &state)
    } else {
        None
    };
    if let Some(request) = request {
        world.trace.note(world.now, &[43], || format!("the operator sends {request:?}"));
        start_request(world, Owner::DataMover, request, None);
    }
}

/// Returns true once an undo has switched after the faults.
pub(super) fn has_finished(world: &World) -> bool {
    world.undos.as_ref().is_none_or(|scenario| {
        scenario.operator.last_undo.is_some()
            && scenario.operator.last_undo == scenario.oracle.last_undo()
    })
}

fn request_for(world: &mut World, action: Action, state: &State) -> Option<RequestKind> {
    let numbers = Vec::from_iter(kept_revisions(state).map(|record| record.number.0));
    match action {
        Action::Deploy => next_version(world).map(apply),
        Action::DeployWithoutBackup => {
            Some(apply(ApplyDeployment { no_backup: true, ..next_version(world)? }))
        }
        Action::ChangeSetting => {
            let blog = &mut world.undos.as_mut()?.blog;
            blog.setting += 1;
            Some(apply(blog.apply()))
        }
        Action::RollBack => {
            let to = if world.random.chance(300) { world.random.pick(&numbers) } else { None };
            roll_back(world, RollbackRequest { to, ..RollbackRequest::default() })
        }
        Action::Undo => roll_back(world, undo(None)),
        Action::UndoTo => {
            let to = world.random.pick(&numbers);
            roll_back(world, undo(to))
        }
        Action::Repeat => {
            let last = world.undos.as_mut()?.operator.last_rollback.take()?;
            roll_back(world, last)
        }
        Action::Cancel => {
            let open = Vec::from_iter(state.open_operations());
            let group = world.random.pick(&open)?.group.clone();
            Some(RequestKind::Command(records::change(DataChange::Cancel { group })))
        }
        Action::Restore => restore(world, state).map(RequestKind::Command),
    }
}

fn last_request(world: &mut World, state: &State) -> Option<RequestKind> {
    if has_finished(world) || state.open_operations().next().is_some() {
        return None;
    }
    let scenario = world.undos.as_mut()?;
    let operator = &mut scenario.operator;
    let current = state.current(&blog::name())?;
    let is_deployed = operator.n_sound_deploys > 0
        && Version::of_revision(current) == Some(scenario.blog.version);
    match status(state)? {
        DeploymentStatus::Active if is_deployed && operator.n_sound_deploys >= 2 => {
            operator.n_sound_deploys = 0;
            operator.last_undo = Some(Revision(current.number.0 + 1));
            return roll_back(world, undo(None));
        }
        DeploymentStatus::Active | DeploymentStatus::Paused => {}
        _ if is_deployed => return None,
        _ => {}
    }
    operator.n_sound_deploys += 1;
    next_version(world).map(apply)
}

fn next_version(world: &mut World) -> Option<ApplyDeployment> {
    let scenario = world.undos.as_mut()?;
    scenario.blog.version.0 += 1;
    let flaws = [None, Some(Flaw::FailingJob), Some(Flaw::Crash)];
    if let Some(flaw) = flaws[world.random.weighted(&[3, 1, 1])] {
        scenario.flaws.insert(scenario.blog.version, flaw);
    }
    Some(scenario.blog.apply())
}

fn apply(request: ApplyDeployment) -> RequestKind {
    RequestKind::Command(Command::Apply(Box::new(request)))
}

fn undo(to: Option<u64>) -> RollbackRequest {
    RollbackRequest { to, restore_data: true, accept_switch: true, ..RollbackRequest::default() }
}

fn roll_back(world: &mut World, request: RollbackRequest) -> Option<RequestKind> {
    world.undos.as_mut()?.operator.last_rollback = Some(request.clone());
    Some(RequestKind::Rollback(blog::name(), request))
}

fn restore(world: &mut World, state: &State) -> Option<Command> {
    let name = blog::name();
    let group = world.random.pick(&state.groups_of(&name))?;
    let all = state.local_repositories_of(&name).flat_map(|repository| &repository.backups);
    let backups = Vec::from_iter(all.filter_map(|own| state.local_backup_of(&group, &own.backup)));
    let nodes = Vec::from_iter(state.nodes.keys().filter(|node| is_usable(state, node)));
    Some(records::change(DataChange::Restore(NewRestore {
        group: group.key,
        member: None,
        target: LOCAL_TARGET.to_owned(),
        from: GroupKey::of_project(name),
        backup: world.random.pick(&backups)?,
        node: world.random.pick(&nodes)?.clone(),
        options: RestoreOptions::default(),
        replay: None,
    })))
}

fn status(state: &State) -> Option<DeploymentStatus> {
    let deployment = state.deployments.get(&blog::name())?;
    Some(deployment_status(state, deployment).status)
}
