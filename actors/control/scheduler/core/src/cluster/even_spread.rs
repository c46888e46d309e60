//! Restores an even spread after a node has joined, recovered or been uncordoned.
//!
//! Replicas of `spread` services move start-first, one at a time across the cluster. Without this,
//! a node that was down once would stay empty.

use crate::cluster::broken_paths::is_avoided_by;
use crate::cluster::optional_moves::{has_data, is_busy, may_move, would_overload};
use crate::deploy::scale::loads;
use crate::pass::awaited;
use crate::pass::decisions::Decisions;
use crate::pass::placer::Placer;
use crate::pass::revisit::Revisit;
use crate::pass::service::Service;
use crate::pass::slot_view::SlotView;
use crate::pass::snapshot::Snapshot;
use crate::placement::filter;
use jaco_model::entity::{Instance, Node};
use jaco_model::spec::PlacementPolicy;
use jaco_model::{Millis, WallMs};
use std::sync::Arc;
use std::time::Duration;

/// Minimum uptime of a destination node.
const NODE_UPTIME_MIN: Millis = Millis::secs(300);

/// Retry interval while another move is running or the destination is too loaded.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A move from the fullest node to one with at least two replicas fewer.
struct Move<'a> {
    index: usize,
    instance: &'a Instance,
    target: &'a Node,
}

/// Moves one replica of a stable service if a node has at least two fewer than another.
pub(crate) fn even_out<'a>(
    snapshot: Snapshot<'a>,
    service: &mut Service<'a>,
    placer: &mut Placer<'a>,
    decisions: &mut Decisions<'_>,
    revisit: &mut Revisit,
) {
    if service.spec.placement.policy != PlacementPolicy::Spread
        || !may_move(snapshot, decisions.rollouts(), service)
    {
        return;
    }
    let Some(Move { index, instance, target }) = best_move(snapshot, service) else { return };
    let due = WallMs(up_since(target).0.saturating_add(NODE_UPTIME_MIN.0));
    if revisit.wait_until_cluster_time(due) {
        return;
    }
    if is_busy(snapshot, decisions) || would_overload(snapshot, instance, target) {
        return revisit.after(RETRY_INTERVAL);
    }
    if let Some(node) = placer.cluster().index_of(&target.id)
        && placer.fits_start_first(service, index, node)
    {
        placer.place(service, index, node, decisions);
    }
}

fn best_move<'a>(snapshot: Snapshot<'a>, service: &Service<'a>) -> Option<Move<'a>> {
    let loads = loads(&service.slots);
    let (&fullest, &most) = loads.iter().max_by_key(|(_, load)| **load)?;
    if most < 2 {
        return None;
    }
    let may_leave = |slot: &SlotView<'a>| {
        slot.current.is_some_and(|current| {
            current.node == *fullest && !awaited::delays_move(snapshot.state, current)
        })
    };
    let index = service.slots.iter().rposition(may_leave)?;
    let instance = service.slots[index].current?;
    if has_data(snapshot, instance) {
        return None;
    }
    let load = |node: &Node| loads.get(&node.id).copied().unwrap_or(0);
    // With a difference of one, a move would only swap the roles of the two nodes.
    let fits = |node: &&Node| {
        filter::check_node(node, service.spec).is_none()
            && node.steadiness.damped_until(snapshot.timestamp()).is_none()
            && !is_avoided_by(snapshot.state, &service.deployment.name, node)
            && load(node) + 2 <= most
    };
    let rank = |node: &&'a Node| {
        (would_overload(snapshot, instance, node), up_since(node), load(node), &node.id)
    };
    let target = snapshot.state.nodes.values().map(Arc::as_ref).filter(fits).min_by_key(rank)?;
    Some(Move { index, instance, target })
}

fn up_since(node: &Node) -> WallMs {
    node.joined_at.max(node.liveness_since.max(node.paths.changed_at).unwrap_or_default())
}
