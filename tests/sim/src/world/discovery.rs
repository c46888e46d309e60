//! Member discovery, as in the daemon. A member without a leader requests the member list from its
//! known peers, and uses the newest reply until its own log has caught up.

use super::World;
use crate::event::{Call, Event, HostId, Incarnation};
use crate::host::{Process, ReportedMembers};
use crate::queue::{Micros, SECOND};
use jaco_kit_core::OpId;
use jaco_model::NodeId;
use jaco_wiring::Peer;
use std::collections::BTreeMap;

/// Interval between discovery rounds.
const PAUSE: Micros = 3 * SECOND;

impl World {
    /// Stores the member list from the local log.
    pub(crate) fn set_roster(&mut self, host: HostId, roster: Vec<Peer>) {
        // During log replay, the stored list may be newer than the state.
        let is_current = roster.iter().all(|peer| peer.is_current);
        let this = self.host_mut(host);
        if is_current {
            this.known_peers = roster.iter().map(|p| (p.node.clone(), p.raft_id)).collect();
        }
        if let Some(process) = this.process.as_deref_mut() {
            process.roster = roster;
            process.update_peers();
        }
    }

    /// Loads the stored member list at startup and schedules discovery.
    pub(crate) fn start_discovery(&mut self, host: HostId) {
        let known = self.host(host).known_peers.clone();
        let incarnation = self.host(host).current_incarnation();
        if let Some(process) = self.process_mut(host) {
            process.reported = ReportedMembers { applied_index: 0, peers: known };
            process.update_peers();
        }
        let delay = self.random.between(SECOND, PAUSE);
        self.after(delay, Event::DiscoverMembers(incarnation));
    }

    /// Queries all peers if there is no leader or the daemon has not caught up.
    pub(crate) fn discover_members(&mut self, incarnation: Incarnation) {
        self.after(PAUSE, Event::DiscoverMembers(incarnation));
        let Some(process) = self.process_mut(incarnation.host) else { return };
        if process.leader.is_some() && process.member.has_caught_up() {
            return;
        }
        let others: Vec<NodeId> =
            process.peers.keys().filter(|node| **node != process.me).cloned().collect();
        for node in others {
            self.call(incarnation, OpId(0), &node, Call::Members);
        }
    }

    /// Adopts a peer's member list if it is newer than anything known locally.
    pub(crate) fn receive_members(&mut self, host: HostId, reported: ReportedMembers) {
        let Some(process) = self.process_mut(host) else { return };
        let applied = process.member.state().applied_index;
        if reported.applied_index > process.reported.applied_index.max(applied) {
            process.reported = reported;
            process.update_peers();
        }
    }
}

impl Process {
    /// Returns the members in the published state.
    pub(crate) fn report_members(&self) -> ReportedMembers {
        let Some(state) = &self.published else { return ReportedMembers::default() };
        let peers = state.nodes.values().map(|node| (node.id.clone(), node.raft_id)).collect();
        ReportedMembers { applied_index: state.applied_index, peers }
    }

    /// Drops the reported list once the local log has caught up with it.
    pub(crate) fn drop_stale_report(&mut self) {
        let is_known = self.reported.applied_index <= self.member.state().applied_index;
        if is_known && !self.reported.peers.is_empty() {
            self.reported = ReportedMembers::default();
            self.update_peers();
        }
    }

    /// Recomputes the transport's peers from the local log and any newer reported list.
    fn update_peers(&mut self) {
        let own = self.roster.iter().map(|peer| (peer.node.clone(), peer.raft_id));
        let mut entries: BTreeMap<NodeId, u64> = own.collect();
        let is_old = self.roster.iter().all(|peer| !peer.is_current);
        let is_newer = self.reported.applied_index > self.member.state().applied_index;
        let state = self.member.state();
        let others = self.reported.peers.iter();
        for (node, raft_id) in others.filter(|(_, id)| !state.tombstones.contains_key(id)) {
            if is_newer || (is_old && !entries.contains_key(node)) {
                entries.insert(node.clone(), *raft_id);
            }
        }
        if !entries.is_empty() {
            self.peers = entries;
        }
    }
}
