//! The troubles of a node that may explain why a replica fails there.
//!
//! None of them is proven to be the cause, so each is named beside the replica's own error, and
//! does not replace it.

use crate::chain::{Chain, Link, broken};
use crate::checks::Context;
use crate::endpoint::is_down;
use crate::node::{defect_link, disk_fix, disk_link, faulty_conditions, step_of};
use jaco_model::NodeId;
use jaco_model::entity::Node;
use jaco_model::prose::list;

/// Adds the troubles of the node to a chain that has found a failure there.
pub(crate) fn add(cx: Context<'_>, chain: &mut Chain, id: &NodeId) {
    let Some(node) = cx.state.nodes.get(id).filter(|node| !is_down(node)) else { return };
    let host = node.name.as_str();
    if let Some(link) = full_mounts(cx, node) {
        chain.add_suspect("disk", host, link);
    }
    if let Some(link) = disk_link(node) {
        chain.add_suspect("disk", "state", link);
    }
    if let Some(link) = memory_link(cx, node) {
        chain.add_suspect("memory", host, link);
    }
    for &defect in node.defects.keys() {
        chain.add_suspect(step_of(defect), "state", defect_link(node, defect));
    }
    let conditions = faulty_conditions(node);
    if let Some(first) = conditions.first() {
        let detail = format!("{host} reports {}", list(&conditions));
        let fix = format!("`jaco why node {host}` has the details");
        chain.add_suspect("conditions", "state", broken(first, detail, fix));
    }
}

fn full_mounts(cx: Context<'_>, node: &Node) -> Option<Link> {
    let mounts = &cx.facts(&node.id)?.container.as_ref()?.full_mounts;
    if mounts.is_empty() {
        return None;
    }
    let detail = format!("the disk of its {} on {} is full", list(mounts), node.name);
    let fix = disk_fix(node);
    Some(broken("disk_full", detail, fix))
}

/// Returns a broken link if the node is short of memory.
pub(crate) fn memory_link(cx: Context<'_>, node: &Node) -> Option<Link> {
    let left = cx.facts(&node.id)?.scarce_memory?;
    let detail = format!("{} has only {} MiB of memory left", node.name, left >> 20);
    Some(broken("memory_pressure", detail, "`jaco stats` shows what uses the memory"))
}
