//! Checks the backups of a cluster and of its volumes, and the pause after a restore.

use super::Check;
use super::answers::Answer;
use super::problems::Problems;
use jaco_endpoints::view::{BackupRow, ClusterView, NodeState, ProblemCode, TargetView};
use jaco_model::entity::ClusterBackup;

pub(super) fn checks(
    view: &ClusterView,
    targets: &Answer<Vec<TargetView>>,
    problems: &mut Problems,
) -> Vec<Check> {
    if view.paused {
        return vec![Check::warn("backups", "paused after a restore", "jaco cluster resume")];
    }
    let mut warnings = match targets {
        // A target that no volume uses may still be where `jaco backup --to` went before.
        Ok(targets) => {
            let unused = targets.iter().filter(|target| !target.owned && target.used_by.is_empty());
            Vec::from_iter(unused.map(read_only))
        }
        Err(cause) => vec![Check::not_checked("backups", cause)],
    };
    let is_down = |host: &str| {
        view.nodes.iter().any(|node| node.host == host && node.status == NodeState::Down)
    };
    let mut checks = Vec::new();
    for row in &view.backups {
        let subject = if row.cluster_wide { ClusterBackup::SUBJECT } else { row.host.as_str() };
        let kind = if row.error.is_some() {
            ProblemCode::BackupFailed
        } else {
            ProblemCode::BackupOverdue
        };
        checks.push(problems.show_in(scheduled(row, is_down(&row.host)), &kind, Some(subject)));
    }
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
