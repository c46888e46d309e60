//! Audit log entries and the table of their types.

use crate::{Identity, WallMs};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// An audit log entry, written by the same command as the change that it describes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditEvent {
    /// A name such as `apply`. Newer versions add names.
    #[serde(rename = "type")]
    #[schemars(with = "String")]
    pub kind: AuditType,
    /// The identity that made the change.
    pub identity: Identity,
    /// Cluster time of the change.
    pub ts: WallMs,
    /// The log index of the change.
    pub raft_index: u64,
    /// Details. Never contains a secret, a token or an environment value.
    pub payload: BTreeMap<String, String>,
}

macro_rules! audit_types {
    ($($variant:ident $name:literal,)+) => {
        /// The type of an audit event. Its name is part of the state hash and must never change.
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum AuditType {
            $($variant,)+
            /// A name read from a newer daemon. The state machine never writes this variant.
            Unknown(String),
        }

        impl AuditType {
            /// The names of all known types.
            pub const NAMES: &[&str] = &[$($name),+];

            pub fn as_str(&self) -> &str {
                match self {
                    $(AuditType::$variant => $name,)+
                    AuditType::Unknown(name) => name,
                }
            }
        }

        impl From<&str> for AuditType {
            fn from(name: &str) -> AuditType {
                match name {
                    $($name => AuditType::$variant,)+
                    _ => AuditType::Unknown(name.to_owned()),
                }
            }
        }
    };
}

audit_types! {
    Apply "apply",
    BackupTaken "backup_taken",
    BackupTargetAdd "backup_target_add",
    BackupTargetRemove "backup_target_remove",
    CertificateFailed "certificate_failed",
    CertificateIssued "certificate_issued",
    CertificateRenewed "certificate_renewed",
    CertificateRevoked "certificate_revoked",
    ClockSetBack "clock_set_back",
    ClockSkew "clock_skew",
    ClockSkewOver "clock_skew_over",
    ClusterConfigChanged "cluster_config_changed",
    ClusterInit "cluster_init",
    ClusterRecover "cluster_recover",
    ClusterRekeyed "cluster_rekeyed",
    ClusterResume "cluster_resume",
    ConfigRemove "config_remove",
    ConfigWrite "config_write",
    CopySession "copy_session",
    DataKeyRotated "data_key_rotated",
    CronPause "cron_pause",
    CronResume "cron_resume",
    Delete "delete",
    EntryMoved "entry_moved",
    ExecSession "exec_session",
    FeatureLevelRaised "feature_level_raised",
    FollowAdd "follow_add",
    FollowApprove "follow_approve",
    FollowPause "follow_pause",
    FollowRemove "follow_remove",
    FollowResume "follow_resume",
    ImagePrune "image_prune",
    ImagePush "image_push",
    IsolationRulesetReconciled "isolation_ruleset_reconciled",
    IsolationSelfTestFailed "isolation_self_test_failed",
    IsolationUnavailable "isolation_unavailable",
    NetworkCreate "network_create",
    NetworkRemove "network_remove",
    NodeCertRotated "node_cert_rotated",
    NodeCordon "node_cordon",
    NodeDown "node_down",
    NodeDrain "node_drain",
    NodeJoin "node_join",
    NodeLabel "node_label",
    NodeRejoined "node_rejoined",
    NodeRemove "node_remove",
    NodeReturned "node_returned",
    NodeUncordon "node_uncordon",
    PortForwardSession "port_forward_session",
    PrivilegedWorkloadAdmitted "privileged_workload_admitted",
    RebalanceMoved "rebalance_moved",
    RebalanceSkipped "rebalance_skipped",
    RegistryCredentialRemove "registry_credential_remove",
    RegistryCredentialUpsert "registry_credential_upsert",
    Restart "restart",
    RestoreCompleted "restore_completed",
    Rollback "rollback",
    RolloutPaused "rollout_paused",
    RolloutResumed "rollout_resumed",
    RolloutRolledBack "rollout_rolled_back",
    Run "run",
    RunCancel "run_cancel",
    Scale "scale",
    SecretRemove "secret_remove",
    SecretWrite "secret_write",
    Start "start",
    Stop "stop",
    TokenIssue "token_issue",
    TokenRevoke "token_revoke",
    VolumeAdopt "volume_adopt",
    VolumeBackup "volume_backup",
    VolumeBackupAcknowledge "volume_backup_acknowledge",
    VolumeCancel "volume_cancel",
    VolumeDiverge "volume_diverge",
    VolumeMove "volume_move",
    VolumePromote "volume_promote",
    VolumeUpgrade "volume_upgrade",
    VolumeRemove "volume_remove",
    VolumeRestore "volume_restore",
    VolumeSwitch "volume_switch",

    // Reserved: filters accept these types, but no command writes them.
    AuthDenied "auth_denied",
    CaRotated "ca_rotated",
    DrillRun "drill_run",
    EpochConflict "epoch_conflict",
    FailoverMoved "failover_moved",
    JobRun "job_run",
    OverlayExemptFailed "overlay_exempt_failed",
    RolloutInvariantHold "rollout_invariant_hold",
    RouteClaimed "route_claimed",
    RouteReleased "route_released",
    SnatExemptFailed "snat_exempt_failed",
    UpgradeFailed "upgrade_failed",
    UpgradeSucceeded "upgrade_succeeded",
}

impl AuditType {
    /// Parses a filter such as `apply,scale`.
    pub fn parse_list(list: &str) -> impl Iterator<Item = AuditType> {
        list.split(',').filter(|name| !name.is_empty()).map(AuditType::from)
    }
}

impl fmt::Display for AuditType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for AuditType {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for AuditType {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<AuditType, D::Error> {
        Ok(String::deserialize(deserializer)?.as_str().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_and_unknown_types_are_encoded_as_their_names() {
        let json = r#"["node_join","newer"]"#;
        let types: Vec<AuditType> = serde_json::from_str(json).unwrap();
        assert_eq!(types, [AuditType::NodeJoin, AuditType::Unknown("newer".to_owned())]);
        assert_eq!(serde_json::to_string(&types).unwrap(), json);
    }
}
