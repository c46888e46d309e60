//! Metrics that each scrape reads about this node: its view of the peers, its clock, its disks, its
//! firewall and its DNS responder.

use crate::hub::StatusChannels;
use jaco_kit::disk_use;
use jaco_model::{NodeId, WallMs};
use jaco_netmesh_core::PathCondition;
use jaco_runtime_core::Input;
use jaco_state::State;
use metrics::{counter, gauge};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// The latest measurements of the main thread.
#[derive(Clone, Default)]
pub(crate) struct Readings {
    pub(crate) dns: Option<jaco_dns::DriverHandle>,
    /// The used and the available bytes.
    engine_disk: Option<(u64, u64)>,
    round_trips: BTreeMap<NodeId, Duration>,
}

impl Readings {
    pub(crate) fn note_disk(&mut self, input: &Input) {
        if let Input::DiskSampled { used, available } = *input {
            self.engine_disk = Some((used, available));
        }
    }

    /// Discards the last measurement of the engine's disk, which cannot be renewed.
    pub(crate) fn forget_disk(&mut self) {
        self.engine_disk = None;
    }

    /// Returns the used and the available bytes.
    pub(crate) fn engine_disk(&self) -> Option<(u64, u64)> {
        self.engine_disk
    }

    /// `took` is `None` if the probe failed.
    pub(crate) fn note_probe(&mut self, peer: &NodeId, took: Option<Duration>) {
        match took {
            Some(took) => self.round_trips.insert(peer.clone(), took),
            None => self.round_trips.remove(peer),
        };
    }
}

pub(super) fn record(channels: &StatusChannels, state: &State, data_dir: &Path) {
    let readings = channels.readings.borrow().clone();
    gauge!("jaco_raft_has_leader").set(u8::from(has_leader(channels)));
    gauge!("jaco_raft_applied_index").set(state.applied_index as f64);
    if let (Some(supervisor), Some(time)) = (&channels.supervisor, cluster_time(channels)) {
        let offset_ms = supervisor.clock().wall().0 as f64 - time.0 as f64;
        gauge!("jaco_clock_offset_seconds").set(offset_ms / 1e3);
    }
    record_peers(channels, state, &readings);
    let data_disk = rustix::fs::statvfs(data_dir).ok().map(|disk| disk_use(&disk));
    for (disk, space) in [("engine", readings.engine_disk), ("data", data_disk)] {
        let Some((used, available)) = space else { continue };
        gauge!("jaco_disk_used_bytes", "disk" => disk).set(used as f64);
        gauge!("jaco_disk_available_bytes", "disk" => disk).set(available as f64);
    }
    if channels.me().is_some() {
        for (reason, dropped) in jaco_firewall::drop_counters().unwrap_or_default() {
            counter!("jaco_firewall_drops_total", "reason" => reason).increment(dropped.packets);
        }
    }
    if let Some(dns) = &readings.dns {
        record_dns(dns.counts());
    }
}

pub(super) fn has_leader(channels: &StatusChannels) -> bool {
    let membership = channels.membership.borrow().clone();
    membership.has_leader(&channels.suspects.borrow())
}

pub(super) fn cluster_time(channels: &StatusChannels) -> Option<WallMs> {
    channels.cluster_time(channels.supervisor.as_ref()?.clock())
}

fn record_peers(channels: &StatusChannels, state: &State, readings: &Readings) {
    let paths = channels.mesh.borrow().paths.clone();
    for node in state.nodes.values() {
        let peer = || node.name.to_string();
        if let Some(took) = readings.round_trips.get(&node.id) {
            gauge!("jaco_peer_rtt_seconds", "peer" => peer()).set(*took);
        }
        let Some(path) = paths.iter().find(|path| path.node == node.id) else { continue };
        let receives = path.condition != PathCondition::Dead;
        let sends = path.condition == PathCondition::Ok;
        for (direction, is_up) in [("in", receives), ("out", sends)] {
            gauge!("jaco_mesh_path_up", "peer" => peer(), "direction" => direction)
                .set(u8::from(is_up));
        }
    }
}

fn record_dns(counts: jaco_dns::Counts) {
    for (result, count) in [
        ("answered", counts.answered),
        ("forwarded", counts.forwarded),
        ("rate_limited", counts.rate_limited),
        ("ignored", counts.ignored),
    ] {
        counter!("jaco_dns_queries_total", "result" => result).increment(count);
    }
    counter!("jaco_dns_upstream_failures_total").increment(counts.failed);
}
