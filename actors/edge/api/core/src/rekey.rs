//! Decides a rekey: who is removed first, who gets the new keys, and the command (ADR 0080).

mod progress;
mod steps;
#[cfg(test)]
mod tests;

pub use progress::{unfinished, view};

use crate::standbys::node_removal_warnings;
use jaco_endpoints::invalid_field;
use jaco_endpoints::view::{RekeyMember, RekeyPlanView, RekeyRemoval, RekeyRequest, Warning};
use jaco_model::command::{Command, Envelope, NewKeys};
use jaco_model::entity::{ClusterCaPem, Leaving, Node, NodeStatus, RecoveryKind};
use jaco_model::{ErrorCode, Fault, NodeId, NodeName, RequestId, WallMs, prose};
use jaco_state::State;
use std::collections::BTreeSet;

/// A request for a rekey, with the cluster as the answering node sees it.
#[derive(Clone, Copy, Debug)]
pub struct Rekeying<'a> {
    pub request: &'a RekeyRequest,
    pub state: &'a State,
    pub me: &'a NodeId,
    /// The nodes that do not answer, although the state may not show that yet.
    pub suspects: &'a BTreeSet<NodeId>,
    /// Cluster time.
    pub now: WallMs,
}

impl<'a> Rekeying<'a> {
    /// Plays the removals and the rekey on a copy of the state, and describes the result.
    pub fn plan(&self) -> Result<RekeyPlanView, Fault> {
        self.check()?;
        self.check_all_are_ready_or_named()?;
        let mut after = self.state.clone();
        let mut removed = Vec::new();
        for node in self.leaving() {
            removed.push(play_removal(&mut after, node, self.now)?);
        }
        let no_key = ClusterCaPem { certificate: String::new(), key: String::new() };
        let command = Rekeying { state: &after, ..*self }.command(no_key)?;
        play(&mut after, command, self.now)?;
        let mut members = Vec::from_iter(after.nodes.values().map(|node| member(node)));
        members.sort_by(|a, b| a.host.cmp(&b.host));
        Ok(RekeyPlanView {
            removed,
            members,
            tokens: self.state.tokens.values().filter(|token| token.is_live(self.now)).count(),
            certificates: after.exposed_certificates.len(),
            warnings: self.warnings(),
            steps: steps::list(&after, self.now),
        })
    }

    /// Returns the command that makes `trust` the cluster CA. Fails until each removal has ended.
    pub fn command(&self, trust: ClusterCaPem) -> Result<Command, Fault> {
        self.check()?;
        self.check_all_have_left()?;
        self.check_all_are_ready_or_named()?;
        let RekeyRequest { remove, keep, members } = self.request;
        let is_confirmed = |id: &&NodeId| members.is_empty() || members.contains(&id.to_string());
        let kept = self.nodes().filter(|node| is_among(node, keep));
        Ok(Command::Rekey(Box::new(NewKeys {
            trust,
            based_on: self.state.applied_index,
            members: self.state.nodes.keys().filter(is_confirmed).cloned().collect(),
            kept: kept.map(|node| node.id.clone()).collect(),
            removed: remove.iter().map(|host| NodeName::new(host.clone())).collect(),
        })))
    }

    fn check(&self) -> Result<(), Fault> {
        self.check_none_is_named_twice()?;
        self.check_hosts_are_known()?;
        self.check_this_node_stays()
    }

    fn check_none_is_named_twice(&self) -> Result<(), Fault> {
        let mut seen = BTreeSet::new();
        match self.named().find(|(_, host)| !seen.insert(*host)) {
            Some((field, host)) => {
                Err(invalid_field(field, "duplicate", format!("{host} is named twice")))
            }
            None => Ok(()),
        }
    }

    fn check_hosts_are_known(&self) -> Result<(), Fault> {
        let members = || self.nodes().map(|node| node.name.as_str());
        for (field, host) in self.named() {
            let was_removed = self.state.tombstones.values().any(|gone| gone.name.as_str() == host);
            let is_settled = was_removed && self.request.remove.iter().any(|named| named == host);
            if !is_settled && members().all(|member| member != host) {
                let message = format!("there is no node named \"{host}\"");
                return Err(invalid_field(field, "unknown", message).suggesting(host, members()));
            }
        }
        Ok(())
    }

    fn check_this_node_stays(&self) -> Result<(), Fault> {
        let Some(own) = self.leaving().into_iter().find(|node| node.id == *self.me) else {
            return Ok(());
        };
        let message = format!("{} answers this command, so it would know the new keys", own.name);
        let hint = "send the command to another node, with --server ssh://USER@HOST";
        Err(invalid_field("remove", "answering_node", message).with("hint", hint))
    }

    fn check_all_have_left(&self) -> Result<(), Fault> {
        let Some(host) = self.leaving().first().map(|node| &node.name) else { return Ok(()) };
        let message = format!("{host} is still a member, and would get the new keys");
        let fault = Fault::new(ErrorCode::Conflict, message).with("operation", "rekey");
        Err(fault.with("hint", format!("jaco node remove --force {host}")))
    }

    /// A node that misses the removals still trusts the removed hosts, so the user must decide.
    fn check_all_are_ready_or_named(&self) -> Result<(), Fault> {
        let is_named = |node: &Node| self.is_leaving(node) || is_among(node, &self.request.keep);
        let away = self.nodes().filter(|node| !self.is_ready(node) && !is_named(node));
        let hosts = BTreeSet::from_iter(away.map(|node| node.name.as_str()));
        if hosts.is_empty() {
            return Ok(());
        }
        let verb = if hosts.len() == 1 { "is" } else { "are" };
        let message = format!("{} {verb} not ready", prose::list(&hosts));
        let hint = "name each with --remove if somebody else may have it, or with --keep if it is \
                    to get the new keys when it returns";
        let fault = Fault::new(ErrorCode::NodeUnreachable, message);
        Err(fault.with_host(Vec::from_iter(hosts).join(",")).with("hint", hint))
    }

    fn warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for host in &self.request.remove {
            let message = format!(
                "if an intruder controlled {host} while it reached the others, they are suspect too"
            );
            warnings.push(Fault::new(ErrorCode::NodeLost, message));
        }
        for node in self.leaving() {
            warnings.extend(node_removal_warnings(self.state, &node.id));
        }
        for host in &self.request.keep {
            let message = format!(
                "{host} trusts removed hosts until it has caught up; if they can reach it, remove it \
                 and join it again"
            );
            warnings.push(Fault::new(ErrorCode::NodeUnreachable, message));
        }
        if self.is_restored_since_last_rekey() {
            let message = "this cluster was restored from a backup; if the original still runs, this \
                           revokes its certificates";
            warnings.push(Fault::new(ErrorCode::Conflict, message));
        }
        warnings
    }

    fn is_restored_since_last_rekey(&self) -> bool {
        let rekey = self.state.last_rekey().map_or(0, |rekey| rekey.index);
        let mut all = self.state.recoveries.values();
        all.any(|recovery| recovery.kind == RecoveryKind::Restore && recovery.from.commit >= rekey)
    }

    /// Returns the members to remove. Those that are away come first, which keeps a majority.
    fn leaving(&self) -> Vec<&'a Node> {
        let mut nodes = Vec::from_iter(self.nodes().filter(|node| self.is_leaving(node)));
        nodes.sort_by_key(|node| (self.is_ready(node), node.name.clone()));
        nodes
    }

    fn is_leaving(&self, node: &Node) -> bool {
        is_among(node, &self.request.remove) || node.leaving == Some(Leaving::Force)
    }

    fn is_ready(&self, node: &Node) -> bool {
        node.status == NodeStatus::Ready
            && !self.suspects.contains(&node.id)
            && !self.state.is_absent(node)
    }

    fn nodes(&self) -> impl Iterator<Item = &'a Node> + use<'a> {
        self.state.nodes.values().map(AsRef::as_ref)
    }

    /// Returns the hosts of the request, each after the name of its field.
    fn named(&self) -> impl Iterator<Item = (&'static str, &'a str)> + use<'a> {
        let removed = self.request.remove.iter().map(|host| ("remove", host.as_str()));
        removed.chain(self.request.keep.iter().map(|host| ("keep", host.as_str())))
    }
}

fn is_among(node: &Node, hosts: &[String]) -> bool {
    hosts.iter().any(|host| host == node.name.as_str())
}

fn member(node: &Node) -> RekeyMember {
    RekeyMember {
        id: node.id.to_string(),
        host: node.name.to_string(),
        address: node.facts.address.clone(),
        joined_at: node.joined_at.to_string(),
    }
}

/// Applies all entries of a forced removal.
fn play_removal(state: &mut State, node: &Node, now: WallMs) -> Result<RekeyRemoval, Fault> {
    play(state, Command::RemoveNode { node: node.id.clone(), leaving: Leaving::Force }, now)?;
    let voters = state.nodes.values().filter(|other| other.voter && other.id != node.id);
    let voters = Vec::from_iter(voters.map(|voter| voter.raft_id));
    jaco_state::apply_members(state, state.applied_index + 1, &voters);
    play(state, Command::ForgetNode { node: node.id.clone() }, now)?;
    let lost = state.lost_data().into_iter().filter(|lost| lost.node == node.id);
    Ok(RekeyRemoval {
        host: node.name.to_string(),
        address: node.facts.address.clone(),
        data: lost.map(|lost| format!("{} of {}", lost.name, lost.deployment)).collect(),
    })
}

fn play(state: &mut State, command: Command, now: WallMs) -> Result<(), Fault> {
    let index = state.applied_index + 1;
    let envelope =
        Envelope { request_id: RequestId(index.into()), ..Envelope::offline(now, command) };
    jaco_state::apply(state, index, &envelope).result.map(drop)
}
