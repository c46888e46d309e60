//! The commands that delete and recover `notes`, and the faults that are aimed at the nodes' tasks.
//!
//! Many commands are refused, which must change nothing. After the faults, the operator recovers the
//! deployment if it is gone.

use super::{APPLY_VARIABLE, STORES, deletions, name};
use crate::backups::records::{volume_spec, with_volume};
use crate::client::apply;
use crate::faults;
use crate::phase::Phase;
use crate::plan::Fault;
use crate::random::Random;
use crate::requests::{Owner, RequestKind, start_request};
use crate::world::World;
use jaco_model::NodeId;
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::entity::ImagePin;
use jaco_model::retired_deployment::{RetiredChoice, RetiredKey, RetiredTask};
use jaco_state::State;

/// The actions on a deployment that exists.
const DELETIONS: [(Action, u64); 3] =
    [(Action::Retire, 12), (Action::DeleteWithoutVolumes, 3), (Action::Purge, 1)];

/// The actions on a deployment that is gone. A deletion then meets its remains.
const RETURNS: [(Action, u64); 4] =
    [(Action::Recover, 20), (Action::Apply, 10), (Action::Retire, 6), (Action::Purge, 1)];

/// Per mille of the ticks with a command, while the deployment is gone.
const RETURN_RATE: u64 = 200;

const BLOWS: [Fault; 5] =
    [Fault::Crash, Fault::Reboot, Fault::Pause, Fault::Isolate, Fault::EngineRestart];

#[derive(Clone, Copy, Debug)]
enum Action {
    Apply,
    Recover,
    DeleteWithoutVolumes,
    Retire,
    Purge,
}

/// The operator's pace and memory.
#[derive(Debug)]
pub(super) struct Operator {
    /// Per mille of the ticks with a deletion. The higher rate also meets recoveries that are unfinished.
    deletion_rate: u64,
    /// Per mille of the tasks whose node gets a fault.
    blow_rate: u64,
    n_applies: u64,
    /// The tasks of the last tick.
    tasks: Vec<(RetiredKey, NodeId, RetiredTask)>,
}

impl Operator {
    pub(super) fn draw(random: &mut Random) -> Operator {
        Operator {
            deletion_rate: [20, 80][random.weighted(&[2, 1])],
            blow_rate: [0, 100, 300][random.weighted(&[1, 2, 2])],
            n_applies: 0,
            tasks: Vec::new(),
        }
    }
}

pub(super) fn advance_operator(world: &mut World) {
    if world.requests.open().any(|request| request.owner == Owner::Deleter) {
        return;
    }
    let state = world.ledger.newest.clone();
    let Some(action) = next_action(world, &state) else { return };
    let Some(command) = command_for(world, action, &state) else { return };
    world.trace.note(world.now, &[46], || format!("the operator of notes sends {command:?}"));
    start_request(world, Owner::Deleter, RequestKind::Command(command), None);
}

fn next_action(world: &mut World, state: &State) -> Option<Action> {
    let deletion_rate = deletions(world)?.operator.deletion_rate;
    let is_present = state.deployments.contains_key(&name());
    match world.phase {
        Phase::Chaos => {
            let (rate, actions) = if is_present {
                (deletion_rate, &DELETIONS[..])
            } else {
                (RETURN_RATE, &RETURNS[..])
            };
            if !world.random.chance(rate) {
                return None;
            }
            let weights = Vec::from_iter(actions.iter().map(|(_, weight)| *weight));
            Some(actions[world.random.weighted(&weights)].0)
        }
        Phase::Heal { .. } if !is_present => {
            let can_recover = !choices(state).is_empty() && !state.is_name_in_use(&name());
            Some(if can_recover { Action::Recover } else { Action::Apply })
        }
        Phase::Setup | Phase::Heal { .. } | Phase::Over => None,
    }
}

fn command_for(world: &mut World, action: Action, state: &State) -> Option<Command> {
    let delete = |volumes, purge| Some(Command::Delete { deployment: name(), volumes, purge });
    match action {
        Action::Apply => next_apply(world, None),
        Action::Recover => {
            let choice = world.random.pick(&choices(state))?;
            next_apply(world, Some(choice))
        }
        Action::DeleteWithoutVolumes => delete(false, false),
        Action::Retire => delete(true, false),
        Action::Purge => delete(true, true),
    }
}

/// No node is removed and no disk is cleared, so each deletion must be whole.
fn choices(state: &State) -> Vec<RetiredChoice> {
    let kept = state.retired_deployments_of(&name()).filter(|retired| retired.is_kept());
    let incarnations = kept.map(|retired| retired.key.incarnation);
    incarnations.map(|incarnation| RetiredChoice { incarnation, accepts_loss: false }).collect()
}

fn next_apply(world: &mut World, recovers: Option<RetiredChoice>) -> Option<Command> {
    let operator = &mut deletions(world)?.operator;
    operator.n_applies += 1;
    let number = operator.n_applies;
    let mut request = apply(&name(), number, 0, 0, None);
    request.images.clear();
    request.spec.services.clear();
    for store in STORES {
        let mut spec = with_volume(store, 1);
        spec.container.environment.insert(APPLY_VARIABLE.to_owned(), number.to_string());
        let image = &spec.container.image;
        let pin = ImagePin::registry(image, format!("sha256:{image}"));
        request.images.insert(spec.name.clone(), pin);
        request.spec.services.insert(spec.name.clone(), spec);
        request.spec.volumes.insert(store.to_owned(), volume_spec(&name(), store));
    }
    // The simulated backup before new code does not wait for the files to return.
    Some(Command::Apply(Box::new(ApplyDeployment { recovers, no_backup: true, ..request })))
}

/// Hits a node between the entry that gives it a task and its work on it. Random faults rarely do.
pub(super) fn strike_new_tasks(world: &mut World) {
    let mut tasks = Vec::new();
    for retired in world.ledger.newest.retired_deployments_of(&name()) {
        for (node, pending) in &retired.pending {
            tasks.push((retired.key.clone(), node.clone(), pending.task));
        }
    }
    let Some(scenario) = deletions(world) else { return };
    let earlier = std::mem::replace(&mut scenario.operator.tasks, tasks.clone());
    let blow_rate = scenario.operator.blow_rate;
    for (_, node, task) in tasks.iter().filter(|task| !earlier.contains(task)) {
        if world.phase != Phase::Chaos || !world.random.chance(blow_rate) {
            continue;
        }
        let Some(victim) = world.host_of(node) else { continue };
        let Some(fault) = world.random.pick(&BLOWS) else { continue };
        world.trace.note(world.now, &[47, victim.number()], || {
            format!("--- {fault:?} {victim}, which has the task {task:?}")
        });
        faults::inject(world, fault, victim);
        faults::cut_off_outage(world);
    }
}
