//! Chooses the new node of each move: among those that pass every filter and have room, the one with
//! the most room. The node of the group's standby comes before any other, and then those with the old
//! node's processor architecture.

use super::{naming_group, standby_node};
use jaco_endpoints::view::MovedPartView;
use jaco_model::command::NewMove;
use jaco_model::entity::{MoveOptions, Node};
use jaco_model::{ByteSize, ErrorCode, Fault, NodeId};
use jaco_queries::check_move_unblocked;
use jaco_scheduler::check_move;
use jaco_state::{DataGroup, State};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The data of a group that may move, and the answers of the nodes that could take it.
#[derive(Clone, Debug)]
pub struct Measurement {
    pub group: DataGroup,
    /// The node that has the data.
    pub source: NodeId,
    pub parts: Vec<MovedPartView>,
    /// The bytes that each candidate would have left, or the reason why it cannot take the parts.
    pub rooms: BTreeMap<NodeId, Result<u64, Fault>>,
    /// The paths on each node that a move to it would rename.
    pub in_the_way: BTreeMap<NodeId, Vec<String>>,
}

impl Measurement {
    /// Returns the bytes of all parts.
    pub fn size(&self) -> u64 {
        self.parts.iter().fold(0, |sum, part| sum.saturating_add(part.size))
    }
}

/// A request for one or more moves, which all steps judge by the same state.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    pub state: &'a State,
    /// The node that the user has named.
    pub to: Option<&'a Node>,
    pub options: MoveOptions,
}

/// The moves that a request has chosen so far, and the bytes that they bring to each node.
#[derive(Debug, Default)]
struct Chosen {
    moves: Vec<NewMove>,
    arriving: BTreeMap<NodeId, u64>,
}

impl<'a> Request<'a> {
    /// Returns the node that has a group's data, and those that could take it if they have room.
    pub fn candidates(&self, group: &DataGroup) -> Result<(NodeId, Vec<NodeId>), Fault> {
        let source = self.state.check_movable(group, self.options)?;
        check_move_unblocked(self.state, group)?;
        let mut fitting = Vec::new();
        let mut refusals = Vec::new();
        for node in self.considered_nodes(source) {
            match self.check_fit(group, node, &[]) {
                Ok(()) => fitting.push(node.id.clone()),
                Err(refusal) => refusals.push(refusal),
            }
        }
        if fitting.is_empty() {
            return Err(no_node_fits(group, refusals));
        }
        Ok((source.clone(), fitting))
    }

    /// Returns a move or a refusal for each group, in their order. The groups with the fewest
    /// candidates choose first, and among those the largest, so that others do not take their room.
    pub fn choose(all: &[(Request<'_>, &Measurement)]) -> Vec<Result<NewMove, Fault>> {
        let mut turns = Vec::from_iter(all.iter().enumerate());
        turns.sort_by_key(|(_, (_, measured))| {
            let n_candidates = measured.rooms.values().filter(|room| room.is_ok()).count();
            (n_candidates, Reverse(measured.size()))
        });
        let mut chosen = Chosen::default();
        let mut results = BTreeMap::new();
        for (position, (request, measured)) in turns {
            let result = request.choose_one(measured, &chosen);
            if let Ok(new) = &result {
                if !request.has_whole_standby(&measured.group, &new.node) {
                    let arriving = chosen.arriving.entry(new.node.clone()).or_default();
                    *arriving = arriving.saturating_add(measured.size());
                }
                chosen.moves.push(new.clone());
            }
            results.insert(position, result);
        }
        results.into_values().collect()
    }

    fn choose_one(&self, measured: &Measurement, chosen: &Chosen) -> Result<NewMove, Fault> {
        let Measurement { group, source, .. } = measured;
        let own_arch = self.state.nodes.get(source).map(|node| &node.facts.platform.arch);
        let mut fitting = Vec::new();
        let mut refusals = Vec::new();
        for node in self.considered_nodes(source) {
            let fit = self.check_fit(group, node, &chosen.moves);
            match fit.and_then(|()| self.room_for(measured, node, chosen)) {
                Ok(room) => fitting.push((node, room)),
                Err(refusal) => refusals.push(refusal),
            }
        }
        let standby = standby_node(self.state, group);
        let best = fitting.into_iter().min_by_key(|(node, room)| {
            let is_foreign = own_arch != Some(&node.facts.platform.arch);
            (standby != Some(&node.id), is_foreign, Reverse(*room))
        });
        let (node, _) = best.ok_or_else(|| no_node_fits(group, refusals))?;
        Ok(NewMove { group: group.key.clone(), node: node.id.clone(), options: self.options })
    }

    /// A whole standby has the files already, and needs room only for their changes.
    fn room_for(&self, measured: &Measurement, node: &Node, chosen: &Chosen) -> Result<u64, Fault> {
        let has_files = self.has_whole_standby(&measured.group, &node.id);
        match room_left(measured, node, chosen) {
            Err(fault) if has_files && fault.code == ErrorCode::NoSpace => Ok(0),
            room => room,
        }
    }

    fn has_whole_standby(&self, group: &DataGroup, node: &NodeId) -> bool {
        self.state.whole_standby(&group.key).is_some_and(|place| place.node == *node)
    }

    /// Returns the named node, or else all but the `source`, by their names.
    fn considered_nodes(&self, source: &NodeId) -> Vec<&'a Node> {
        if let Some(named) = self.to {
            return vec![named];
        }
        let mut nodes: Vec<&Node> = self.state.nodes.values().map(AsRef::as_ref).collect();
        nodes.retain(|node| node.id != *source);
        nodes.sort_by(|one, other| one.name.cmp(&other.name));
        nodes
    }

    /// The scheduler's check comes first, because it names the constraint that excludes a node.
    fn check_fit(&self, group: &DataGroup, node: &Node, planned: &[NewMove]) -> Result<(), Fault> {
        check_move(self.state, group, node, planned)?;
        self.state.check_move_to(group, &node.id)
    }
}

/// Returns the room that a node has after this move and those that are chosen. They count as if all
/// their parts were on one file system.
fn room_left(measured: &Measurement, node: &Node, chosen: &Chosen) -> Result<u64, Fault> {
    let answer = measured.rooms.get(&node.id).cloned().unwrap_or(Ok(0));
    let room = answer.map_err(|fault| naming_group(&measured.group.key, fault))?;
    let arriving = chosen.arriving.get(&node.id).copied().unwrap_or_default();
    room.checked_sub(arriving).ok_or_else(|| no_room_beside_others(measured, node, arriving - room))
}

fn no_room_beside_others(measured: &Measurement, node: &Node, lacking: u64) -> Fault {
    let host = &node.name;
    let message = format!(
        "{} cannot move to {host}: beside the other data that moves there, {} of room is lacking \
         for its {}",
        measured.group.key,
        ByteSize(lacking),
        ByteSize(measured.size())
    );
    let hint = format!("free space on {host}, or add a node");
    Fault::new(ErrorCode::NoSpace, message).with_host(host).with("hint", hint)
}

/// Returns the refusal of the only node, or else one that lists those of all.
fn no_node_fits(group: &DataGroup, mut refusals: Vec<Fault>) -> Fault {
    let key = &group.key;
    if refusals.len() <= 1 {
        return refusals.pop().unwrap_or_else(|| no_other_node(group));
    }
    let lack_room = refusals.iter().all(|refusal| refusal.code == ErrorCode::NoSpace);
    let code = if lack_room { ErrorCode::NoSpace } else { ErrorCode::Unschedulable };
    let reasons = Vec::from_iter(refusals.iter().map(|refusal| refusal.message.as_str()));
    let hints = refusals.iter().filter_map(|refusal| refusal.detail("hint"));
    let mut hints = Vec::from_iter(hints);
    hints.dedup();
    let hint = match hints.as_slice() {
        [common] => *common,
        _ => "remove one of these obstacles, or add a node",
    };
    let fault = Fault::new(code, format!("no other node can take {key}"));
    fault.with("nodes", reasons.join("\n")).with("hint", hint)
}

fn no_other_node(group: &DataGroup) -> Fault {
    let message = format!("{} cannot move: the cluster has no other node", group.key);
    Fault::new(ErrorCode::Unschedulable, message)
        .with("hint", "add one with `jaco node add ssh://HOST`")
}
