//! The events of deployments, nodes and certificates that are also in the audit log.

use super::{event, record};
use crate::apply::Tx;
use crate::{State, domain_owner, routes_of_host};
use jaco_model::entity::{AuditEvent, AuditType, ClusterEvent, EventType, Follow};
use jaco_model::{DeploymentName, ErrorCode};

/// Records the event for an audit entry, if it has one.
pub(in crate::apply) fn audited(tx: &mut Tx<'_>, entry: &AuditEvent) {
    let described =
        of_deployment(tx.state, entry).or_else(|| of_node(entry)).or_else(|| of_certificate(entry));
    let Some((kind, to, message)) = described else { return };
    let fact = |key: &str| entry.payload.get(key).map(String::as_str);
    let owner = || {
        let routes = routes_of_host(tx.state, fact("domain")?);
        let owner = domain_owner(&routes).filter(|(spec, _)| !spec.is_dashboard());
        owner.map(|(spec, _)| spec.name.clone())
    };
    let event = ClusterEvent {
        deployment: fact("deployment").map(DeploymentName::from).or_else(owner),
        service: fact("service").map(Into::into),
        host: fact("host").map(Into::into),
        domain: fact("domain").map(str::to_owned),
        code: ErrorCode::ALL.iter().copied().find(|code| Some(code.as_str()) == fact("code")),
        ..event(tx, kind, to, message)
    };
    // The facts of a node's own entries are not verified, and must not name a deployment.
    let deployment = if kind == EventType::Node { None } else { event.deployment.clone() };
    record(tx, ClusterEvent { deployment, ..event });
}

/// The type, the new state and the message of an event.
type Described = (EventType, &'static str, String);

fn fact<'a>(entry: &'a AuditEvent, key: &str) -> &'a str {
    entry.payload.get(key).map_or("", String::as_str)
}

fn of_deployment(state: &State, entry: &AuditEvent) -> Option<Described> {
    let fact = |key| fact(entry, key);
    let who = &entry.identity;
    let current = state.current(&entry.payload.get("deployment")?.as_str().into())?;
    let revision = current.number;
    let (to, message) = match entry.kind {
        AuditType::Apply => {
            let commit = current.commit.as_deref().map(Follow::short_commit);
            let from = commit.map(|commit| format!(" from commit {commit}")).unwrap_or_default();
            ("applied", format!("revision {revision} applied by {who}{from}: {}", current.summary))
        }
        AuditType::FollowAdd => {
            ("follow_added", format!("follow of branch {} added by {who}", fact("branch")))
        }
        AuditType::FollowApprove => ("follow_approved", format!("update approved by {who}")),
        AuditType::FollowPause => ("follow_paused", format!("follow paused by {who}")),
        AuditType::FollowResume => ("follow_resumed", format!("follow resumed by {who}")),
        AuditType::FollowRemove => ("follow_removed", format!("follow removed by {who}")),
        AuditType::Rollback => {
            let restored = fact("restored");
            ("rolled_back", format!("revision {restored} restored as {revision} by {who}"))
        }
        AuditType::RolloutRolledBack => {
            let restored = fact("restored");
            let failed = fact("failed_revision");
            let message = format!("revision {restored} restored as {revision}: {failed} failed");
            ("rolled_back", message)
        }
        AuditType::Scale => {
            ("scaled", format!("scaled from {} to {} by {who}", fact("from"), fact("to")))
        }
        AuditType::Stop => ("stopped", format!("{} stopped by {who}", fact("services"))),
        AuditType::Start => ("started", format!("{} started by {who}", fact("services"))),
        AuditType::Restart => ("restarted", format!("restarted by {who}")),
        AuditType::Delete => ("deleting", format!("deletion requested by {who}")),
        AuditType::RolloutResumed => {
            let message = format!("revision {revision} resumed by {who}");
            return Some((EventType::Rollout, "in_progress", message));
        }
        _ => return None,
    };
    Some((EventType::Deployment, to, message))
}

fn of_node(entry: &AuditEvent) -> Option<Described> {
    let who = &entry.identity;
    let (to, message) = match entry.kind {
        AuditType::NodeJoin => ("joined", format!("joined from {}", fact(entry, "address"))),
        AuditType::NodeRejoined => ("joined", "joined again after the loss of its log".to_owned()),
        AuditType::NodeDown => ("down", "down: it does not answer the other nodes".to_owned()),
        AuditType::NodeReturned => ("up", "up again".to_owned()),
        AuditType::NodeCordon => ("cordoned", format!("cordoned by {who}")),
        AuditType::NodeUncordon => ("uncordoned", format!("uncordoned by {who}")),
        AuditType::NodeDrain => ("draining", format!("drain requested by {who}")),
        AuditType::NodeRemove => ("removed", "removed from the cluster".to_owned()),
        AuditType::RebalanceMoved => ("overloaded", "overloaded: a replica moves away".to_owned()),
        AuditType::ClusterRecover => ("rescued", "the cluster was rescued here".to_owned()),
        AuditType::RestoreCompleted => ("restored", "a backup was restored here".to_owned()),
        _ => return None,
    };
    Some((EventType::Node, to, message))
}

fn of_certificate(entry: &AuditEvent) -> Option<Described> {
    let fact = |key| fact(entry, key);
    let valid = |verb| format!("{verb} ({}), valid until {}", fact("env"), fact("not_after"));
    let (to, message) = match entry.kind {
        AuditType::CertificateIssued => ("issued", valid("issued")),
        AuditType::CertificateRenewed => ("renewed", valid("renewed")),
        AuditType::CertificateFailed => ("failed", format!("order failed: {}", fact("detail"))),
        _ => return None,
    };
    Some((EventType::Certificate, to, message))
}
