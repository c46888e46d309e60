//! The events of a daemon's restart, which the next daemon reports once the cluster has a leader.

use super::{event, record};
use crate::apply::Tx;
use jaco_model::command::{DaemonEnd, DaemonRestart};
use jaco_model::entity::{ClusterEvent, EventType};
use jaco_model::{Millis, NodeName, WallMs};

const UNCLEAN_END: &str = "daemon had crashed, was killed, or had lost its power; \
                           `journalctl -u jaco` on the node has its last lines";

pub(in crate::apply) fn daemon_restarted(
    tx: &mut Tx<'_>,
    host: &NodeName,
    restart: &DaemonRestart,
) {
    let message = match restart.end {
        DaemonEnd::Unclean => {
            // Nothing has recorded the time of that end.
            record_once(tx, host, restart.started_at, "daemon_failed", UNCLEAN_END);
            "daemon started"
        }
        DaemonEnd::Stopped { at } => {
            record_once(tx, host, at, "daemon_stopped", "daemon stopped");
            "daemon started"
        }
        DaemonEnd::DiskFull { since, until } => {
            let length = Millis::secs(until.0.saturating_sub(since.0) / 1_000);
            let message = format!("disk full: the daemon could store nothing for {length}");
            record_once(tx, host, since, "disk_full", &message);
            "daemon started, because its disk has space again"
        }
    };
    record_once(tx, host, restart.started_at, "daemon_started", message);
}

/// A daemon repeats its report if the reply is lost.
fn record_once(tx: &mut Tx<'_>, host: &NodeName, at: WallMs, to: &str, message: &str) {
    let new = ClusterEvent {
        ts: at.min(tx.now),
        host: Some(host.clone()),
        ..event(tx, EventType::Node, to, message.to_owned())
    };
    let mut known = tx.state.events.values();
    if !known.any(|old| old.ts == new.ts && old.to == new.to && old.host == new.host) {
        record(tx, new);
    }
}
