//! The events of local backups. Only the lack of one is an event, because they are taken unasked.

use super::{event, record};
use crate::apply::Tx;
use crate::host_of;
use jaco_model::entity::{ClusterEvent, EventType};
use jaco_model::local_backup::{Omission, RepositoryKey};
use jaco_model::new_code::{DeployBackup, NoBackup};
use jaco_model::{DeploymentName, NodeId, ServiceName};

const COVERAGE_LOST: &str = "local_backup_lost";

pub(in crate::apply) fn local_coverage_lost(tx: &mut Tx<'_>, key: &RepositoryKey, lost: &Omission) {
    let message = format!("local backups no longer have {}", describe(lost));
    record_on(tx, &key.deployment, &key.node, COVERAGE_LOST, message);
}

pub(in crate::apply) fn local_backups_evicted(tx: &mut Tx<'_>, key: &RepositoryKey) {
    let host = host_of(tx.state, &key.node);
    let message = format!("the local backups on {host} were removed, because it is short of space");
    record_on(tx, &key.deployment, &key.node, COVERAGE_LOST, message);
}

/// Records what a node's backup before the current revision lacks, once its outcome is stored.
pub(in crate::apply) fn deploy_backup_ended(tx: &mut Tx<'_>, name: &DeploymentName, node: &NodeId) {
    let Some(current) = tx.state.current(name).cloned() else { return };
    let Some(code) = &current.new_code else { return };
    let is_deleted = tx.state.live_spec(name).is_none();
    let lacks = match code.backups.get(node) {
        // The code of these never runs, or has no data to change.
        None | Some(DeployBackup::Pending | DeployBackup::Missing(NoBackup::Superseded)) => return,
        Some(DeployBackup::Missing(NoBackup::Omitted(omissions))) if omissions.is_empty() => return,
        Some(DeployBackup::Missing(_)) if is_deleted => return,
        Some(DeployBackup::Missing(reason)) => {
            vec![format!("the data on {}, because {reason}", host_of(tx.state, node))]
        }
        Some(DeployBackup::Stored { omissions, .. }) => {
            let is_reached = |omission: &&Omission| {
                omission.services.iter().any(|service| code.reached.contains(service))
            };
            omissions.iter().filter(is_reached).map(describe).collect()
        }
    };
    for lack in lacks {
        let message = format!("revision {} runs without a backup of {lack}", current.number);
        record_on(tx, name, node, "deployed_without_backup", message);
    }
}

fn describe(omission: &Omission) -> String {
    let services = Vec::from_iter(omission.services.iter().map(ServiceName::as_str));
    format!("the data of {}, because {}", services.join(", "), omission.reason)
}

fn record_on(tx: &mut Tx<'_>, name: &DeploymentName, node: &NodeId, to: &str, message: String) {
    let host = Some(host_of(tx.state, node).as_str().into());
    let event = event(tx, EventType::Deployment, to, message);
    record(tx, ClusterEvent { deployment: Some(name.clone()), host, ..event });
}
