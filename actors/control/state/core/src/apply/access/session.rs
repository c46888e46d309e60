//! The `record_session` command: notes who enters which container.

use crate::apply::Tx;
use jaco_model::command::{Reply, SessionKind};
use jaco_model::entity::AuditType;
use jaco_model::{DeploymentName, InstanceId};

/// Arguments and paths are not recorded, because they may hold secrets.
pub(in crate::apply) fn record(
    tx: &mut Tx<'_>,
    kind: SessionKind,
    deployment: &DeploymentName,
    instance: &InstanceId,
) -> Reply {
    let (audited, mode) = match kind {
        SessionKind::Exec => (AuditType::ExecSession, None),
        SessionKind::Debug => (AuditType::ExecSession, Some("debug")),
        SessionKind::CopyIn => (AuditType::CopySession, Some("in")),
        SessionKind::CopyOut => (AuditType::CopySession, Some("out")),
        SessionKind::PortForward => (AuditType::PortForwardSession, None),
    };
    let mut facts =
        vec![("deployment", deployment.to_string()), ("instance", instance.to_string())];
    facts.extend(mode.map(|mode| ("mode", mode.to_owned())));
    tx.audit(audited, &facts);
    Reply::Done
}
