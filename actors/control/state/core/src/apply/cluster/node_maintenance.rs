//! Node maintenance commands: cordon, uncordon, drain and labels.

use super::node::{check_not_leaving, invalid, unknown_node};
use crate::apply::Tx;
use crate::apply::data::moves::{self, CheckedMove};
use crate::apply::data::pinned;
use jaco_model::command::{NewMove, NodeAction, Reply};
use jaco_model::entity::{AuditType, Drain, Node};
use jaco_model::event::Event;
use jaco_model::{Fault, NodeId};

/// Maximum size of a label's key or value, in bytes.
const LABEL_MAX: usize = 253;

pub(in crate::apply) fn manage(
    tx: &mut Tx<'_>,
    id: &NodeId,
    action: &NodeAction,
) -> Result<Reply, Fault> {
    let Some(member) = tx.state.nodes.get(id).cloned() else { return Err(unknown_node(id)) };
    check_not_leaving(&member)?;
    let mut node: Node = member.as_ref().clone();
    let mut facts = vec![("host", node.name.to_string())];
    let event = match action {
        NodeAction::Cordon => {
            node.schedulable = false;
            AuditType::NodeCordon
        }
        NodeAction::Uncordon => {
            (node.schedulable, node.drain) = (true, None);
            node.drains_data = false;
            AuditType::NodeUncordon
        }
        NodeAction::Drain { drain } => {
            if *drain == Drain::Move {
                pinned::check_drain(tx.state, &member)?;
            }
            node.drains_data = member.is_drained_with_data();
            begin_drain(tx, &mut node, *drain, &mut facts)
        }
        NodeAction::DrainWithData { drain, moves } => {
            start_moves(tx, &member, *drain, moves)?;
            node.drains_data = true;
            facts.push(("with_data", "true".to_owned()));
            begin_drain(tx, &mut node, *drain, &mut facts)
        }
        NodeAction::Label { set, remove } => {
            for (key, value) in set {
                let is_valid =
                    |text: &str| text.len() <= LABEL_MAX && !text.chars().any(char::is_control);
                if key.is_empty() || !is_valid(key) || !is_valid(value) {
                    let message = format!("a label has at most {LABEL_MAX} characters on one line");
                    return Err(invalid(message, "labels", "format"));
                }
                node.labels.insert(key.clone(), value.clone());
            }
            node.labels.retain(|key, _| !remove.contains(key));
            facts.extend((!set.is_empty()).then(|| ("set", list(set.keys()))));
            facts.extend((!remove.is_empty()).then(|| ("removed", list(remove.iter()))));
            AuditType::NodeLabel
        }
    };
    if tx.state.put(node) {
        tx.events.push(Event::NodeChanged(id.clone()));
        tx.audit(event, &facts);
    }
    Ok(Reply::Done)
}

fn list<'a>(keys: impl Iterator<Item = &'a String>) -> String {
    keys.map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn begin_drain(
    tx: &mut Tx<'_>,
    node: &mut Node,
    drain: Drain,
    facts: &mut Vec<(&'static str, String)>,
) -> AuditType {
    if drain == Drain::Stop {
        moves::on_forced_drain(tx, node);
    }
    node.schedulable = false;
    node.drain = Some(drain);
    facts.push(("force", (drain == Drain::Stop).to_string()));
    AuditType::NodeDrain
}

/// Starts all the moves of a drain, or none if one of them or the drain is refused.
fn start_moves(
    tx: &mut Tx<'_>,
    node: &Node,
    drain: Drain,
    wanted: &[NewMove],
) -> Result<(), Fault> {
    let mut checked: Vec<CheckedMove<'_>> = Vec::new();
    for new in wanted {
        let next = CheckedMove::of(tx, new)?;
        if next.source != node.id {
            let message = format!("the data of {} is not on {}", new.group, node.name);
            return Err(invalid(message, "moves", "conflict"));
        }
        if checked.iter().any(|earlier| earlier.group.key == new.group) {
            return Err(invalid(format!("{} has two moves", new.group), "moves", "conflict"));
        }
        checked.push(next);
    }
    if drain == Drain::Move {
        let groups = Vec::from_iter(checked.iter().map(|checked| &checked.group));
        pinned::check_drain_with(tx.state, node, &groups)?;
    }
    for next in checked {
        next.start(tx);
    }
    Ok(())
}
