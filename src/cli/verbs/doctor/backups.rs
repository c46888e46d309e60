//! Checks the backups of a cluster, and the pause after a restore.

use super::Check;
use jaco_model::view::{BackupRow, ClusterView};

pub(super) fn checks(view: &ClusterView) -> Vec<Check> {
    if view.paused {
        return vec![Check::warn("backups", "paused after a restore", "jaco cluster resume")];
    }
    let is_down = |host: &str| view.nodes.iter().any(|it| it.host == host && it.status == "down");
    let scheduled = view.backups.iter().map(|row| scheduled(row, is_down(&row.host)));
    let by_hand = view.last_backup.iter().filter(|_| view.backups.is_empty());
    scheduled
        .chain(by_hand.map(|at| Check::ok("backups", format!("last success {at}; no schedule"))))
        .collect()
}

fn scheduled(row: &BackupRow, is_down: bool) -> Check {
    let last = format!("last success {}", row.last_success.as_deref().unwrap_or("never"));
    let check = match &row.error {
        _ if is_down => {
            Check::warn("backups", format!("the node is down; {last}"), "jaco node list")
        }
        Some(error) => Check::warn("backups", format!("{error}; {last}"), "journalctl -u jaco"),
        None => Check::ok("backups", last),
    };
    check.on_host(&row.host)
}
