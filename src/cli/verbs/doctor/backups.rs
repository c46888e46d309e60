//! Checks the backups of a cluster and of its volumes, and the pause after a restore.

use super::Check;
use crate::client::Client;
use jaco_endpoints::view::{BackupRow, ClusterView, NodeState, Problem, TargetView};
use jaco_endpoints::{GetStatus, ListBackupTargets, StatusQuery};

pub(super) fn checks(client: &Client, view: &ClusterView) -> Vec<Check> {
    if view.paused {
        return vec![Check::warn("backups", "paused after a restore", "jaco cluster resume")];
    }
    // A daemon that is too old for these has no targets.
    let targets = client.call(ListBackupTargets {}).unwrap_or_default();
    let mut warnings = Vec::new();
    if !targets.is_empty() {
        let status = client.call(GetStatus { query: StatusQuery::default() }).unwrap_or_default();
        warnings.extend(status.backup_problems.iter().map(problem));
    }
    // A target that no volume uses may still be where `jaco backup --to` went before.
    if view.epoch.is_some_and(|epoch| epoch > 1) {
        let unused = targets.iter().filter(|target| !target.owned && target.used_by.is_empty());
        warnings.extend(unused.map(read_only));
    }
    let is_down = |host: &str| {
        view.nodes.iter().any(|node| node.host == host && node.status == NodeState::Down)
    };
    let mut checks =
        Vec::from_iter(view.backups.iter().map(|row| scheduled(row, is_down(&row.host))));
    if let Some(at) = &view.last_backup
        && checks.is_empty()
        && warnings.is_empty()
    {
        checks.push(Check::ok(
            "backups",
            format!("backups of the cluster have no schedule; last success {at}"),
        ));
    }
    checks.append(&mut warnings);
    checks
}

fn problem(problem: &Problem) -> Check {
    Check::warn("backups", &problem.summary, problem.hint.as_ref().unwrap_or(&problem.command))
}

fn read_only(TargetView { name, .. }: &TargetView) -> Check {
    let hint = format!("to store backups there: jaco volume target add {name} URL --take-over");
    Check::warn("backups", format!("this cluster only reads target {name}"), &hint)
}

fn scheduled(row: &BackupRow, is_down: bool) -> Check {
    let last = match &row.last_success {
        Some(time) => format!("last success {time}"),
        None => "the schedule has made no backup yet".to_owned(),
    };
    let check = match &row.error {
        Some(error) if row.cluster_wide => {
            Check::warn("backups", format!("{error}; {last}"), "jaco volume target ls")
        }
        _ if is_down && !row.cluster_wide => {
            Check::warn("backups", format!("the node is down; {last}"), "jaco node list")
        }
        Some(error) => Check::warn("backups", format!("{error}; {last}"), "journalctl -u jaco"),
        None => Check::ok("backups", format!("backups of the cluster are scheduled; {last}")),
    };
    if row.cluster_wide { check } else { check.on_host(&row.host) }
}
