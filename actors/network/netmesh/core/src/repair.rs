//! Escalating repairs of broken paths.
//!
//! | broken for | repair |
//! |---|---|
//! | 5 s | try the next endpoint every 5 s; notify the operator once |
//! | 15 s | remove and re-add the peer, once a minute |
//! | 60 s, most peers | set the interface down and up, at most every 10 minutes |
//!
//! Repairs require a working control path, because nothing can be repaired if the whole node is
//! down. Endpoints are also rotated if there is no recent handshake.

use crate::path_monitor::PathMonitor;
use crate::plan::{Change, PeerChange, add_peer};
use crate::settings::{
    BOUNCE_AFTER, BOUNCE_INTERVAL, HANDSHAKE_STALE, RESET_AFTER, RESET_INTERVAL, ROTATE_AFTER,
};
use crate::{Notice, PublicKey};
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

/// The repairs and notices that are due.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    pub(crate) changes: Vec<Change>,
    pub(crate) notices: Vec<Notice>,
    /// Most paths are broken although their control paths work.
    pub(crate) is_impaired: bool,
    /// `changes` sets the interface down and up.
    pub(crate) bounces: bool,
}

/// Plans the repairs for all paths.
pub(crate) fn repairs(
    now: Mono,
    monitors: &mut BTreeMap<PublicKey, PathMonitor>,
    suspected: &BTreeSet<NodeId>,
    bounced_at: Option<Mono>,
) -> Repairs {
    let mut repairs = Repairs::default();
    let mut broken = 0;
    let of = monitors.len();
    for (key, monitor) in monitors.iter_mut() {
        let Some(broken_for) = monitor.broken_for(now) else { continue };
        let is_reachable = !suspected.contains(&monitor.peer.node);
        if is_reachable && broken_for > BOUNCE_AFTER {
            broken += 1;
        }
        if broken_for > ROTATE_AFTER {
            repair(now, *key, monitor, is_reachable, &mut repairs);
        }
    }
    repairs.is_impaired = broken * 2 > of;
    if repairs.is_impaired && bounced_at.is_none_or(|at| now.since(at) >= BOUNCE_INTERVAL) {
        repairs.bounces = true;
        repairs.changes.extend([Change::SetUp(false), Change::SetUp(true)]);
    }
    if repairs.is_impaired {
        repairs.notices.push(Notice::DataplaneImpaired { broken, of });
    }
    repairs
}

/// Plans the repair of one path that has been broken for more than `ROTATE_AFTER`.
fn repair(
    now: Mono,
    key: PublicKey,
    monitor: &mut PathMonitor,
    is_reachable: bool,
    to: &mut Repairs,
) {
    let lacks_handshake = monitor.handshake_age.is_none_or(|age| age > HANDSHAKE_STALE);
    if is_reachable && !monitor.is_reported {
        monitor.is_reported = true;
        let condition = monitor.condition(now).as_str();
        to.notices.push(Notice::PathDegraded { node: monitor.peer.node.clone(), condition });
    }
    let broken_for = monitor.broken_for(now).unwrap_or_default();
    let is_reset_due = monitor.reset_at.is_none_or(|at| now.since(at) >= RESET_INTERVAL);
    if is_reachable && broken_for > RESET_AFTER && is_reset_due {
        monitor.reset_at = Some(now);
        let mut peer = monitor.peer.clone();
        if let Some(endpoint) = next_endpoint(now, monitor) {
            peer.endpoints = vec![endpoint];
        }
        // Removing the peer discards its session and so forces a new handshake.
        to.changes.push(Change::Peer(PeerChange::Remove { key }));
        to.changes.push(Change::Peer(add_peer(key, &peer)));
    } else if (is_reachable || lacks_handshake)
        && now.since(monitor.rotated_at) >= ROTATE_AFTER
        && let Some(endpoint) = next_endpoint(now, monitor)
    {
        to.changes.push(Change::Peer(PeerChange::Aim { key, endpoint }));
    }
}

fn next_endpoint(now: Mono, monitor: &mut PathMonitor) -> Option<SocketAddr> {
    let endpoints = &monitor.peer.endpoints;
    monitor.rotated_at = now;
    monitor.endpoint_index = (monitor.endpoint_index + 1).checked_rem(endpoints.len())?;
    endpoints.get(monitor.endpoint_index).copied()
}
