//! Passes each apply and rollback through the API's decision, with facts from the simulated hosts.
//!
//! The facts arrive at once and draw no random number.

use crate::backups::takes_all_local_backups;
use crate::engine::Mode;
use crate::world::World;
use jaco_api_core::backups::Listing;
use jaco_api_core::{
    Compiled, Facts, ImageQuery, Inventory, InventoryRequest, Need, Options, Request, Requester,
    Undecided, decide, rollback,
};
use jaco_endpoints::view::RollbackRequest;
use jaco_model::catalog::Catalog;
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::data::ImageLayout;
use jaco_model::entity::ImagePin;
use jaco_model::local_backup::LOCAL_TARGET;
use jaco_model::{DeploymentName, ErrorCode, Fault, NodeId, WallMs, level};
use jaco_state::State;
use std::sync::Arc;

/// Returns the command that a daemon with this state and clock proposes for a client's `wish`.
pub(crate) fn decide_command(
    world: &World,
    state: Arc<State>,
    now: WallMs,
    wish: Command,
) -> Result<Command, Fault> {
    match wish {
        Command::Apply(wish) if wish.upgrade.is_none() => {
            decide_apply(world, first_facts(state, now), *wish)
        }
        Command::Rollback(wish) if wish.restore_data.is_none() => {
            let to = wish.to.map(|revision| revision.0);
            let request = RollbackRequest { to, ..RollbackRequest::default() };
            decide_rollback(world, state, now, &wish.deployment, &request)
        }
        // Simulated data has no version from which the API could decide on an upgrade or its way back.
        other => Ok(other),
    }
}

/// The spec of `wish` stands for compiled documents.
fn decide_apply(world: &World, mut facts: Facts, wish: ApplyDeployment) -> Result<Command, Fault> {
    let mut options = Options { expected_revision: wish.expected_revision, ..Options::default() };
    let recovers = wish.recovers;
    if let Some(choice) = recovers {
        facts.state = Arc::new(facts.state.with_recovered(&wish.spec.name, choice)?);
        options.restore_from = Some(LOCAL_TARGET.to_owned());
    }
    let request = Request {
        requester: Requester::local(),
        compiled: Compiled::new(wish.spec, wish.documents),
        project: Arc::default(),
        options,
    };
    let decision = gather(world, facts, |facts| decide(&request, facts))?;
    decision.objections.check()?;
    let has_backups = world.plan.level >= level::LOCAL_BACKUPS;
    let no_backup = has_backups && (wish.no_backup || !takes_all_local_backups(world));
    Ok(Command::Apply(Box::new(ApplyDeployment { no_backup, recovers, ..decision.command })))
}

pub(crate) fn decide_rollback(
    world: &World,
    state: Arc<State>,
    now: WallMs,
    name: &DeploymentName,
    request: &RollbackRequest,
) -> Result<Command, Fault> {
    let decision = gather(world, first_facts(state, now), |facts| {
        rollback::decide(&Requester::local(), name, request, facts)
    })?;
    decision.objections.check()?;
    Ok(Command::Rollback(decision.command))
}

fn first_facts(state: Arc<State>, now: WallMs) -> Facts {
    let cluster_time = state.cluster_time();
    Facts { state, now, cluster_time, ..Facts::default() }
}

fn gather<T>(
    world: &World,
    mut facts: Facts,
    decide: impl Fn(&Facts) -> Result<T, Undecided>,
) -> Result<T, Fault> {
    loop {
        match decide(&facts) {
            Ok(decision) => return Ok(decision),
            Err(Undecided::Refused(fault)) => return Err(fault),
            Err(Undecided::Needs(need)) => answer_need(world, *need, &mut facts),
        }
    }
}

fn answer_need(world: &World, need: Need, facts: &mut Facts) {
    match need {
        Need::Inventories(query) => {
            let answer = |node: &NodeId| (node.clone(), inventory(world, node, &query.request));
            let answers = query.nodes.iter().map(answer).collect();
            facts.inventories.insert(*query, answers);
        }
        Need::Images(queries) => {
            for query in queries {
                let image = registry_image(&query).into();
                facts.images.insert(query, Ok(image));
            }
        }
        Need::Layouts(queries) => {
            for query in queries {
                facts.layouts.insert(query, Ok(ImageLayout::default()));
            }
        }
        // Each scenario applies its groups once, before their first backup.
        Need::Backups(queries) => {
            for query in queries {
                let target = query.target.clone();
                let group = query.group.clone();
                let empty =
                    Listing::new(&facts.state, facts.now, target, group, Catalog::default());
                facts.backups.insert(query, Ok(empty));
            }
        }
        Need::SameFiles(_) | Need::ExposedPorts(_) | Need::Versions(_) | Need::Survey(_) => {
            unreachable!("no simulated deployment has files, routes from labels, or PG_MAJOR")
        }
    }
}

/// Hosts have no file system, so every path exists on each.
fn inventory(world: &World, node: &NodeId, request: &InventoryRequest) -> Result<Inventory, Fault> {
    let host = world.host_of(node).map(|host| world.host(host));
    let host = host.filter(|host| host.running().is_some() && host.engine.mode == Mode::Up);
    let host = host.ok_or_else(|| Fault::new(ErrorCode::NodeUnreachable, "no answer"))?;
    let volumes = request.volumes.iter().filter(|name| host.engine.has_volume(name));
    Ok(Inventory {
        volumes: volumes.map(|name| (name.clone(), false)).collect(),
        paths: request.paths.iter().map(|path| (path.clone(), true)).collect(),
        ..Inventory::default()
    })
}

/// No tag of the simulated registry moves.
fn registry_image(query: &ImageQuery) -> ImagePin {
    ImagePin::registry(&query.reference, format!("sha256:{}", query.reference))
}
