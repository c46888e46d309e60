//! The table of error codes, and [`Fault`], the error type that users see.
//!
//! The modules have a constructor and an accessor for each detail on which code acts, by topic.
//! Other versions read these details too, so their keys and values never change.

#[macro_use]
mod declare;

mod data;
mod document;
mod engine;
mod facts;
mod image;
mod request;
mod subject;
mod wait;

pub use document::FilePosition;
pub use facts::Facts;
pub use image::PullReason;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

macro_rules! error_codes {
    ($($variant:ident $text:literal $http:literal $exit:literal $retry:literal),+ $(,)?) => {
        /// A stable error code that scripts can branch on.
        ///
        /// Codes may be added, but never renamed or repurposed. The code alone determines the HTTP
        /// status, the exit code and whether a retry can succeed.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum ErrorCode {
            $(#[doc = concat!("`", $text, "`")] $variant),+
        }

        impl ErrorCode {
            /// Every code, in the order of the table.
            pub const ALL: &'static [ErrorCode] = &[$(ErrorCode::$variant),+];

            /// Returns the code as it appears in responses and logs.
            pub const fn as_str(self) -> &'static str {
                match self { $(ErrorCode::$variant => $text),+ }
            }

            /// Returns the HTTP status. Codes that only the client raises map to 500.
            pub const fn http_status(self) -> u16 {
                match self { $(ErrorCode::$variant => $http),+ }
            }

            /// Exit code of the command line.
            pub const fn exit_code(self) -> u8 {
                match self { $(ErrorCode::$variant => $exit),+ }
            }

            /// Returns true if the same request may succeed later.
            pub const fn is_retryable(self) -> bool {
                match self { $(ErrorCode::$variant => $retry),+ }
            }
        }
    };
}

// Columns: variant, code, HTTP status, exit code, retryable.
error_codes! {
    ClusterUninitialized "cluster_uninitialized" 503 1 false,
    ClusterAlreadyInitialized "cluster_already_initialized" 409 1 false,
    NodeAlreadyMember "node_already_member" 409 1 false,
    NoLeader "no_leader" 503 1 true,
    QuorumLost "quorum_lost" 503 1 true,
    EpochSuperseded "epoch_superseded" 409 1 false,
    EpochConflict "epoch_conflict" 503 1 false,
    WouldLoseQuorum "would_lose_quorum" 409 1 false,
    TokenInvalid "token_invalid" 401 1 false,
    TokenRevoked "token_revoked" 401 1 false,
    TokenExpired "token_expired" 401 1 false,
    TlsUntrusted "tls_untrusted" 500 1 false,
    CaDigestMismatch "ca_digest_mismatch" 500 1 false,
    RekeyUnfinished "rekey_unfinished" 409 1 true,
    ClockSkew "clock_skew" 409 1 false,
    NodeFenced "node_fenced" 503 1 false,
    StateDivergence "state_divergence" 503 1 false,
    Forbidden "forbidden" 403 1 false,
    PrivilegedRequired "privileged_required" 403 1 false,
    PermissionDenied "permission_denied" 500 1 false,
    Unreachable "unreachable" 500 1 true,
    NodeUnreachable "node_unreachable" 502 1 true,
    Usage "usage" 400 2 false,
    ParseFailed "parse_failed" 400 1 false,
    ValidationFailed "validation_failed" 422 1 false,
    InterpolationFailed "interpolation_failed" 422 1 false,
    EnvFileUnresolved "env_file_unresolved" 422 1 false,
    DecryptFailed "decrypt_failed" 422 1 false,
    LegacyComposeField "legacy_compose_field" 422 1 false,
    UnknownService "unknown_service" 422 1 false,
    UnknownHost "unknown_host" 422 1 false,
    UnknownNetwork "unknown_network" 422 1 false,
    UnknownVolume "unknown_volume" 422 1 false,
    UnknownSecret "unknown_secret" 422 1 false,
    UnknownConfig "unknown_config" 422 1 false,
    InvalidDependsOn "invalid_depends_on" 422 1 false,
    UnknownDependsOnService "unknown_depends_on_service" 422 1 false,
    UnsupportedDependsOnCondition "unsupported_depends_on_condition" 422 1 false,
    RouteTlsMixed "route_tls_mixed" 422 1 false,
    RouteMultipleCatchall "route_multiple_catchall" 422 1 false,
    HostClaimed "host_claimed" 409 1 false,
    ReservedPort "reserved_port" 422 1 false,
    PortConflict "port_conflict" 409 1 false,
    EntryConflict "entry_conflict" 409 1 false,
    DnsProviderFailed "dns_provider_failed" 502 1 true,
    ReplicasExceedPinnedHosts "replicas_exceed_pinned_hosts" 422 1 false,
    CannotSatisfyHostPlacement "cannot_satisfy_host_placement" 503 1 true,
    Unschedulable "unschedulable" 503 1 true,
    VolumeWaiting "volume_waiting" 503 1 true,
    SubnetPoolExhausted "subnet_pool_exhausted" 409 1 false,
    PoolConflict "pool_conflict" 409 1 false,
    NetworkBlockFull "network_block_full" 409 1 true,
    IsolationUnavailable "isolation_unavailable" 503 1 true,
    BindMountInvalid "bind_mount_invalid" 422 1 false,
    ImagePullFailed "image_pull_failed" 424 1 true,
    DockerError "docker_error" 502 1 true,
    InspectFailed "inspect_failed" 502 1 true,
    DependsOnUnmet "depends_on_unmet" 503 1 true,
    ContainerExited "container_exited" 503 1 true,
    Unhealthy "unhealthy" 503 1 true,
    StartTimeout "start_timeout" 503 1 true,
    HookFailed "hook_failed" 503 1 true,
    RestartExhausted "restart_exhausted" 503 1 false,
    NodeLost "node_lost" 503 1 true,
    Stopped "stopped" 409 1 false,
    RunSkipped "run_skipped" 409 1 false,
    RunMissed "run_missed" 503 1 true,
    RunCanceled "run_canceled" 409 1 false,
    DeadlineExceeded "deadline_exceeded" 503 1 false,
    CertInvalid "cert_invalid" 422 1 false,
    DeploymentNotFound "deployment_not_found" 404 1 false,
    NoPreviousRevision "no_previous_revision" 409 1 false,
    RevisionNotFound "revision_not_found" 404 1 false,
    NotFound "not_found" 404 1 false,
    AlreadyExists "already_exists" 409 1 false,
    InUse "in_use" 409 1 false,
    RevisionConflict "revision_conflict" 409 1 false,
    Conflict "conflict" 409 1 true,
    RequestIdConflict "request_id_conflict" 409 1 false,
    ResyncRequired "resync_required" 410 1 true,
    NameCollision "name_collision" 409 1 false,
    StorageLow "storage_low" 507 1 true,
    StorageFailed "storage_failed" 503 1 false,
    StorageCorrupt "storage_corrupt" 503 1 false,
    BackupInvalid "backup_invalid" 422 1 false,
    BackupIncomplete "backup_incomplete" 500 1 false,
    BackupFailed "backup_failed" 500 1 false,
    RestoreFailed "restore_failed" 500 1 false,
    MoveFailed "move_failed" 500 1 false,
    DataUpgradeFailed "data_upgrade_failed" 500 1 false,
    DowntimeTooLong "downtime_too_long" 409 1 false,
    RepositoryUnavailable "repository_unavailable" 502 1 true,
    TargetUnavailable "target_unavailable" 502 1 true,
    TargetMissing "target_missing" 424 1 true,
    TargetNotOwned "target_not_owned" 409 1 false,
    WrongPassword "wrong_password" 422 1 false,
    PauseTooLong "pause_too_long" 409 1 false,
    ForeignWriter "foreign_writer" 409 1 false,
    NoSpace "no_space" 507 1 true,
    UpgradeRequired "upgrade_required" 503 1 false,
    UpgradeVerificationFailed "upgrade_verification_failed" 422 1 false,
    UpgradeFailed "upgrade_failed" 500 4 false,
    LimitExceeded "limit_exceeded" 413 1 false,
    TooManyRequests "too_many_requests" 429 1 true,
    RolloutFailed "rollout_failed" 200 1 false,
    RolledBack "rolled_back" 200 4 false,
    WaitTimeout "wait_timeout" 200 3 true,
    DrainTimeout "drain_timeout" 409 3 true,
    VersionSkew "version_skew" 409 1 false,
    Unsupported "unsupported" 501 1 false,
    Canceled "canceled" 499 130 false,
    Internal "internal" 500 1 true,
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for ErrorCode {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Unknown codes, as sent by newer versions, deserialise to [`ErrorCode::Internal`].
impl<'de> Deserialize<'de> for ErrorCode {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let known = ErrorCode::ALL.iter().find(|code| code.as_str() == text);
        Ok(known.copied().unwrap_or(ErrorCode::Internal))
    }
}

/// A user-facing error with a code, a message and details.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fault {
    #[schemars(with = "String", extend("enum" = ErrorCode::ALL))]
    pub code: ErrorCode,
    /// Human-readable description; may change between versions.
    pub message: String,
    /// Code-specific details, such as `file`, `line`, `path` or `hint`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
}

impl Fault {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Fault {
        Fault { code, message: message.into(), details: BTreeMap::new() }
    }

    /// Adds a detail that is only shown.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Fault {
        self.details.insert(key.to_owned(), value.to_string());
        self
    }

    /// Adds the candidate that is closest to a misspelt `text`, if any, as the detail `suggestion`.
    #[must_use]
    pub fn suggesting<'a>(
        self,
        text: &str,
        candidates: impl IntoIterator<Item = &'a str>,
    ) -> Fault {
        match crate::suggest::closest(text, candidates) {
            Some(near) => self.with_suggestion(near),
            None => self,
        }
    }

    /// Returns a detail by its key. Product code uses it only for the advice in `hint` and `next`.
    pub fn detail(&self, key: &str) -> Option<&str> {
        self.details.get(key).map(String::as_str)
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.code, self.message)
    }
}

impl std::error::Error for Fault {}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_code_has_a_name_of_its_own() {
        let names: BTreeSet<_> = ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
        assert_eq!(names.len(), ErrorCode::ALL.len());
    }

    #[test]
    fn the_manual_has_each_code_with_its_status() {
        let manual = include_str!("../../../docs/reference/states.md");
        for code in ErrorCode::ALL {
            let retry = if code.is_retryable() { "yes" } else { "no" };
            let cells = format!("| {} | {} | {retry} |", code.http_status(), code.exit_code());
            let row = manual.lines().find(|line| line.starts_with(&cells));
            assert!(
                row.is_some_and(|row| row.contains(&format!("`{code}`"))),
                "{cells} lacks {code}"
            );
        }
    }

    #[test]
    fn an_unknown_code_reads_as_internal() {
        let fault: Fault =
            serde_json::from_str(r#"{"code":"from_the_future","message":"x"}"#).unwrap();
        assert_eq!(fault.code, ErrorCode::Internal);
    }
}
