//! The cause of each disruption, and the condition on which it is complete.

use super::{has_reached, is_active, pass_time, send_command, wait_for};
use crate::engine::Mode;
use crate::event::HostId;
use crate::faults;
use crate::queue::{Micros, SECOND};
use crate::rescue::{self, rescue_on};
use crate::work::FIRST_VERSION;
use crate::work::office::{self, Service};
use crate::world::World;
use jaco_model::command::{Command, NodeAction, Rollback};
use jaco_model::entity::{Drain, Leaving};
use jaco_model::work::{Disruption, WorkKind};
use jaco_model::{NodeId, Revision};
use jaco_raft_core::Input;
use jaco_reports::is_drained;
use jaco_views::WaitFor;
use jaco_wiring::Delivery;

/// The time for which an engine is down. An agent looks at it more often than that.
const ENGINE_DOWN_TIME: Micros = 5 * SECOND;

/// The time from the loss of the majority to its rescue. It is longer than a lease.
const RESCUE_AFTER: Micros = 20 * SECOND;

/// Returns the time for which work must go on to count as left alone.
pub(super) fn watch_time(kind: WorkKind, disruption: Disruption) -> Micros {
    match disruption {
        // A move waits 10 minutes for a node that is down.
        Disruption::NodeLoss if kind == WorkKind::Move => 645 * SECOND,
        // A standby is replaced after 15 minutes.
        Disruption::NodeLoss if kind == WorkKind::Standby => 945 * SECOND,
        // The operations of a node that is down get 30 s.
        Disruption::NodeLoss => 45 * SECOND,
        Disruption::Apply
        | Disruption::Rollback
        | Disruption::Stop
        | Disruption::Delete
        | Disruption::Drain
        | Disruption::ForcedDrain
        | Disruption::NodeRemove
        | Disruption::ForcedRemove
        | Disruption::DaemonRestart
        | Disruption::EngineRestart
        | Disruption::LeaderLoss
        | Disruption::Rescue => 20 * SECOND,
    }
}

/// Returns true if the command is refused while the work goes on, and must be given again after it.
pub(super) fn is_refused(kind: WorkKind, disruption: Disruption) -> bool {
    kind == WorkKind::Move && disruption == Disruption::NodeRemove
}

/// Causes a disruption of the work on `host`. A lost node stays cut off until the cuts are cleared.
pub(super) fn disrupt(
    world: &mut World,
    disruption: Disruption,
    host: HostId,
) -> Result<(), String> {
    let node = world.host(host).node.clone().ok_or("the host of the work is no member")?;
    let others = Vec::from_iter((0..world.hosts.len()).map(HostId).filter(|other| *other != host));
    match disruption {
        Disruption::Apply => {
            let workload = world.work.as_ref().ok_or("there is no deployment")?;
            send_command(world, workload.office.apply(FIRST_VERSION + 1))?;
        }
        Disruption::Rollback => send_command(world, rollback())?,
        Disruption::Stop => send_command(world, office::stop([]))?,
        Disruption::Delete => send_command(world, office::delete())?,
        Disruption::Drain => send_command(world, drain(node, Drain::Move))?,
        Disruption::ForcedDrain => send_command(world, drain(node, Drain::Stop))?,
        Disruption::NodeRemove => {
            send_command(world, Command::RemoveNode { node, leaving: Leaving::Drain })?;
        }
        Disruption::ForcedRemove => {
            send_command(world, Command::RemoveNode { node, leaving: Leaving::Force })?;
        }
        Disruption::DaemonRestart => faults::stop(world, host),
        Disruption::EngineRestart => world.stop_engine(host, ENGINE_DOWN_TIME),
        Disruption::NodeLoss => {
            world.cuts.extend(others.iter().flat_map(|other| [(host, *other), (*other, host)]));
        }
        Disruption::LeaderLoss => {
            rescue::turn_off(world, world.leader().ok_or("there is no leader")?)
        }
        Disruption::Rescue => {
            for other in others {
                rescue::turn_off(world, other);
            }
            pass_time(world, RESCUE_AFTER, |_| false)?;
            rescue_on(world, host, &[host])?;
        }
    }
    Ok(())
}

/// Returns true once the command would end, or the cluster has dealt with the failure.
pub(super) fn is_complete(world: &World, disruption: Disruption, host: HostId) -> bool {
    let state = &world.ledger.newest;
    let this = world.host(host);
    let node = this.node.as_ref().and_then(|node| state.nodes.get(node));
    match disruption {
        // The apply as a whole also waits for a changed job, which is other work.
        Disruption::Apply | Disruption::Rollback => is_active(world, Service::Web),
        Disruption::Stop => has_reached(world, WaitFor::Stopped, None),
        Disruption::Delete => has_reached(world, WaitFor::Deleted, None),
        Disruption::Drain | Disruption::ForcedDrain => {
            node.is_some_and(|node| is_drained(state, node))
        }
        Disruption::NodeRemove | Disruption::ForcedRemove => node.is_none(),
        Disruption::DaemonRestart => {
            this.incarnation > 0
                && this.running().is_some_and(|process| process.published.is_some())
        }
        Disruption::EngineRestart => this.engine.mode == Mode::Up,
        Disruption::NodeLoss => state.active_runs().all(|run| run.node != this.node),
        Disruption::LeaderLoss | Disruption::Rescue => world.leader().is_some(),
    }
}

/// Makes another node the leader if `host` is.
pub(crate) fn pass_leadership_from(world: &mut World, host: HostId) -> Result<(), String> {
    if world.leader() == Some(host) {
        world.deliver(host, Delivery::Raft(Input::TransferLeadership));
    }
    wait_for(world, "another leader", |world| world.leader().is_some_and(|leader| leader != host))
}

fn rollback() -> Command {
    Command::Rollback(Rollback {
        deployment: office::name(),
        to: Some(Revision(1)),
        cause: None,
        discard_writes: false,
        restore_data: None,
        undo: None,
        expected_revision: None,
    })
}

fn drain(node: NodeId, drain: Drain) -> Command {
    Command::ManageNode { node, action: NodeAction::Drain { drain } }
}
