//! The script commands for moves, and the reports of the nodes that receive them.

use super::World;
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::Millis;
use jaco_model::command::{Command, DataChange, DataReport, MoveReport, NewMove, NodeAction};
use jaco_model::entity::{
    DataOperation, DataPhase, Drain, GroupKey, Leaving, MoveEstimate, MoveOptions, MoveWork, Part,
    PartKind,
};
use jaco_model::spec::DeploymentSpec;
use jaco_queries::work_on;
use jaco_reports::{describe_work, is_drained};
use jaco_state::State;

/// The estimate of a node unless a script names another.
const DOWNTIME: Millis = Millis::secs(5);

/// Runs what follows `move` in a script. A group is `db`, `db@1` or `blog/db`.
///
/// - `<group> to <host> [limit=<seconds>] [discard]` starts a move
/// - `drain <host> [force] <group>:<host>…` drains with data, and `remove <host>` removes without force
/// - `fits <group> <host> [<group>:<host>…]` runs the filters, with further planned moves
/// - `listed <group> [<path>…]`, `close <group> <seconds>`, `finished <group>` and `filled <group>` are
///   reports of the new node; the paths are those of the volumes that the image declares
/// - `returned <host>`: the leader finds that a node which was down answers again
/// - `waits` lists the open moves, and `work <host>` the operations on a node
pub(crate) fn run(world: &mut World, spec: &DeploymentSpec, text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let result = match words[..] {
        ["waits"] => return waits(&world.state),
        ["work", host] => return operations_on(world, host),
        ["fits", group, host, ref more @ ..] => {
            let group = world.state.group(&key(spec, group)).unwrap();
            let node = &world.state.nodes[&world.node_id(host)];
            jaco_scheduler::check_move(&world.state, &group, node, &planned(world, spec, more))
        }
        _ => {
            let command = command(world, spec, &words);
            world.send(command).map(drop)
        }
    };
    let Err(fault) = result else { return String::new() };
    let hint = fault.detail("hint").map(|hint| format!("  hint: {hint}\n")).unwrap_or_default();
    format!("refused: {fault}\n{hint}")
}

fn command(world: &World, spec: &DeploymentSpec, words: &[&str]) -> Command {
    let newest = |group: &str| {
        let mut all = world.state.data_operations.values();
        all.rfind(|operation| operation.group == key(spec, group)).unwrap()
    };
    let report = |group: &str, step: MoveReport| {
        let operation = newest(group);
        fixtures::report(&operation.node, DataReport::Move { operation: operation.id, step })
    };
    match *words {
        [group, "to", host, ref more @ ..] => {
            let limit = more.iter().find_map(|word| word.strip_prefix("limit="));
            let max_downtime = limit.map_or(MoveOptions::MAX_DOWNTIME, seconds);
            let options = MoveOptions { max_downtime, discards_writes: more.contains(&"discard") };
            let new = NewMove { group: key(spec, group), node: world.node_id(host), options };
            fixtures::change(DataChange::Move(new))
        }
        ["drain", host, ref more @ ..] => {
            let drain = if more.contains(&"force") { Drain::Stop } else { Drain::Move };
            let action = NodeAction::DrainWithData { drain, moves: planned(world, spec, more) };
            Command::ManageNode { node: world.node_id(host), action }
        }
        ["returned", host] => {
            let node = world.node_id(host);
            let epoch = world.state.nodes[&node].liveness_epoch + 1;
            Command::SetLiveness { node, up: true, epoch, evidence: Vec::new() }
        }
        ["remove", host] => {
            Command::RemoveNode { node: world.node_id(host), leaving: Leaving::Drain }
        }
        ["listed", group, ref paths @ ..] => {
            report(group, listed(&world.state, newest(group), paths))
        }
        ["close", group, downtime] => report(group, close(seconds(downtime))),
        ["finished", group] => report(group, MoveReport::Finished),
        ["filled", group] => {
            let filled = DataReport::Filled { operation: newest(group).id, anonymous: Vec::new() };
            fixtures::report(&newest(group).node, filled)
        }
        _ => panic!("no such command: {words:?}"),
    }
}

fn seconds(text: &str) -> Millis {
    Millis::secs(text.parse().unwrap())
}

fn key(spec: &DeploymentSpec, text: &str) -> GroupKey {
    let (deployment, group) = text.split_once('/').unwrap_or((spec.name.as_str(), text));
    let (service, index) =
        group.split_once('@').filter(|(service, _)| !service.is_empty()).unwrap_or((group, "0"));
    group_key(deployment, service, index.parse().unwrap())
}

fn planned(world: &World, spec: &DeploymentSpec, words: &[&str]) -> Vec<NewMove> {
    let new_move = |(group, host): (&str, &str)| NewMove {
        group: key(spec, group),
        node: world.node_id(host),
        options: MoveOptions::default(),
    };
    words.iter().filter_map(|word| word.split_once(':')).map(new_move).collect()
}

/// Returns the next report of a move's new node, if it has one to make.
pub(super) fn next_report(
    state: &State,
    open: &DataOperation,
    work: &MoveWork,
) -> Option<DataReport> {
    let step = match open.phase {
        _ if !state.can_act(&work.source) => return None,
        DataPhase::Waiting if state.may_begin_move(open) => listed(state, open, &[]),
        DataPhase::Filling if work.estimate.is_none() => close(DOWNTIME),
        DataPhase::Finishing => MoveReport::Finished,
        _ => return None,
    };
    Some(DataReport::Move { operation: open.id, step })
}

fn listed(state: &State, operation: &DataOperation, of_image: &[&str]) -> MoveReport {
    let declared = state.group(&operation.group).into_iter().flat_map(|group| group.parts);
    let anonymous = of_image.iter().map(|path| Part {
        kind: PartKind::Anonymous,
        service: operation.group.service.clone(),
        target: (*path).to_owned(),
        replica: 0,
    });
    MoveReport::Listed { parts: declared.map(|(part, _)| part).chain(anonymous).collect() }
}

fn close(downtime: Millis) -> MoveReport {
    MoveReport::Close { estimate: MoveEstimate { size: 1_000, downtime }, anonymous: Vec::new() }
}

fn waits(state: &State) -> String {
    let describe = |open: &DataOperation| {
        let wait = state.move_wait(open).map(|wait| format!(", waits for {wait}"));
        format!("{} is {}{}\n", open.group, open.phase.as_str(), wait.unwrap_or_default())
    };
    state.open_operations().map(describe).collect()
}

fn operations_on(world: &World, host: &str) -> String {
    let id = world.node_id(host);
    let work = work_on(&world.state, &id).filter(|work| work.instance().is_none());
    let names = Vec::from_iter(work.map(|work| describe_work(&work))).join(", ");
    let node = &world.state.nodes[&id];
    let standing = match node.drain {
        Some(_) if is_drained(&world.state, node) => "drained",
        Some(_) => "draining",
        None if node.schedulable => "ready",
        None => "cordoned",
    };
    format!("{host} is {standing}: [{names}]\n")
}
