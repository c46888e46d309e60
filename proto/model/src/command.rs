//! Commands: the changes to the replicated state that raft log entries carry.
//!
//! A command contains every timestamp, random value and id that it needs, so applying it is
//! deterministic on all members. A new command needs a variant of [`Command`], an arm of
//! [`Command::describe`], and a handler in the state machine.
//!
//! Long because it lists every command.

mod acme;
mod data;
mod description;
mod entry;
mod follow;
mod image_follow;
mod incident;
mod recovery;
mod rekey;
mod report;
mod resource;
mod run;
mod standby;

pub use acme::{AcmeChange, AcmeStep};
pub use data::{
    DataChange, DataReport, DataStep, Maintenance, MoveReport, NewMove, NewPromotion, NewRestore,
};
pub use description::{Description, Proposer};
pub use entry::EntryChange;
pub use follow::{
    FollowBasis, FollowChange, FollowCheck, FollowFinding, FollowNews, FollowReport, FollowedCommit,
};
pub use image_follow::{TagChange, TagStep};
pub use incident::IncidentChange;
pub use recovery::{Rescue, Restore};
pub use rekey::{KeyChangeOutcome, KeyChangeStep, NewKeys, RevocationProgress, RevocationStep};
pub use report::{DaemonEnd, DaemonRestart, InstanceReport, LeaderLoss, VolumeReport};
pub use resource::{KeyringChange, ResourceChange, WrappedKeys};
pub use run::{ExecReport, NewRun, RunChange, RunStep};
pub use standby::{FoundCopy, StandbyReport, StandbyStep, SyncReport};

use crate::access::Rights;
use crate::entity::{
    AuditType, BackupSchedule, BrokenPath, ClusterCaPem, Defects, Documents, Drain, EntryReport,
    FailingRoutes, ImagePin, Ipam, Leaving, Node, NodeFacts, NodeStatus, Object, ObjectUser,
    Origin, RevisionStatus, Rollout, Scope, SecretSetting, Slot,
};
use crate::level;
use crate::spec::DeploymentSpec;
use crate::{
    ClusterId, DeploymentName, Fault, Generation, Identity, InstanceId, Millis, NodeId, NodeName,
    ReplicaId, RequestId, Revision, RunId, ServiceName, TokenId, WallMs,
};
use description::{leader, node, user};
use serde::{Deserialize, Deserializer, Serialize, de};
use std::collections::{BTreeMap, BTreeSet};

/// A command with its sender, timestamp and idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// Chosen by the client, or by the proposer for its own commands.
    pub request_id: RequestId,
    /// Stamped by the proposer.
    pub at: WallMs,
    /// The sender.
    pub identity: Identity,
    /// Name and id of the local user, for commands over the unix socket.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub os_user: Option<String>,
    /// The sender's token. Without one, the command has all rights.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<TokenId>,
    /// Identifies the API request behind the command. Stored from feature level 6.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub receipt: Option<Receipt>,
    /// The span that waits for the command. It travels in the log entry, and never enters the state.
    #[serde(skip)]
    pub trace: Option<crate::TraceContext>,
    pub command: Command,
}

impl Envelope {
    /// Wraps a command that an administrator applies to a stored state, outside any log.
    pub fn offline(at: WallMs, command: Command) -> Envelope {
        Envelope {
            request_id: RequestId(0),
            at,
            identity: Identity::from("local"),
            os_user: None,
            token: None,
            receipt: None,
            trace: None,
            command,
        }
    }
}

/// The record of an API request that is stored with its result, so that any node can answer a retry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// Digest of the request as it was sent. The command cannot identify a retry, because it also
    /// depends on the state that the first attempt has changed.
    pub digest: String,
    /// The part of the response that was known before the command, as JSON.
    pub response: String,
}

/// A change to the replicated state, proposed by a user, the leader or a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "type")]
pub enum Command {
    /// Creates the cluster with its first member. Rejected if the cluster already exists.
    InitCluster(Box<InitCluster>),
    /// Makes a survivor the only voter of a new lineage.
    Rescue(Box<Rescue>),
    /// Replaces all nodes of a backup's state by one new node.
    Restore(Box<Restore>),
    /// Ends the pause after a restore.
    Resume,
    /// Records in the audit log that `node` has written a backup.
    RecordBackup {
        node: NodeId,
        /// The applied index of the state in it.
        index: u64,
        encrypted: bool,
        /// False if it lacks a part, or did not reach its destination.
        complete: bool,
    },
    /// Reports the state of a node's scheduled backups.
    ReportBackups { node: NodeId, schedule: Option<BackupSchedule> },
    /// Creates a revision of a deployment, unless it equals the current revision.
    Apply(Box<ApplyDeployment>),
    /// Creates a revision with the content of an earlier one.
    Rollback(Rollback),
    /// Starts the removal of a deployment.
    Delete {
        deployment: DeploymentName,
        /// Also remove the deployment's volumes.
        volumes: bool,
        /// Like `volumes`, but erase them at once, with all that is retired under this name and all its
        /// local backups.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        purge: bool,
    },
    /// Removes the kept logs of a deployment that is gone.
    EraseLogs { deployment: DeploymentName },
    /// Overrides the replica counts of the manifest.
    Scale {
        deployment: DeploymentName,
        /// Desired replica count by service.
        services: BTreeMap<ServiceName, u32>,
    },
    /// Stops services, and keeps their slots.
    Stop {
        deployment: DeploymentName,
        /// Empty means all.
        services: BTreeSet<ServiceName>,
    },
    /// Starts stopped services, and those that they depend on.
    Start {
        deployment: DeploymentName,
        /// Empty means all.
        services: BTreeSet<ServiceName>,
    },
    /// Replaces or restarts the target's instances without changing the spec.
    Restart {
        target: RestartTarget,
        /// Restart the container instead of replacing it.
        in_place: bool,
    },
    /// Starts or cancels a run, or pauses a schedule.
    ChangeRuns { change: Box<RunChange> },
    /// Records in the audit log that the caller opens a session with an instance.
    RecordSession { kind: SessionKind, deployment: DeploymentName, instance: InstanceId },
    /// Creates a single-use join token.
    IssueJoinToken {
        /// SHA-256 of the secret, as hex.
        secret_hash: String,
        expires_at: WallMs,
    },
    /// Creates a token for the API.
    IssueToken(Box<NewToken>),
    /// Revokes the token with this name.
    RevokeToken {
        name: Identity,
        /// Also revoke the tokens and join tokens that it issued, directly or through others.
        issued: bool,
    },
    /// Records that the command's token was used today.
    RecordTokenUse,
    /// Replaces the cluster CA, ends all tokens, and marks the other shared keys as exposed.
    Rekey(Box<NewKeys>),
    /// Reports that a node uses a certificate from the CA of the rekey with this log index.
    ConfirmRekey { node: NodeId, rekey: u64 },
    /// Starts the removal of a member. The leader completes it with `ForgetNode`.
    RemoveNode { node: NodeId, leaving: Leaving },

    /// Adds a member and consumes its join token. Proposed by the leader for the joining node.
    JoinNode(Box<JoinNode>),
    /// Assigns a new raft id to a member that lost its log. Proposed by the leader for that member.
    RejoinNode {
        node: NodeId,
        /// The id to retire. A mismatch with the member's current id indicates a concurrent rejoin.
        old_raft_id: u64,
        /// The new id: random, non-zero and never used before.
        raft_id: u64,
    },
    /// Records a node certificate that the leader signed, so that peers accept its serial.
    RecordCertificate {
        node: NodeId,
        /// Lower-case hex.
        serial: String,
        /// The certificate's key, as in [`Node::key`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<String>,
    },
    /// Sets the cluster CA of a cluster that was created without one.
    EstablishTrust(ClusterCaPem),
    /// Sets the address plan of a cluster that was created without one. Otherwise a no-op.
    EstablishAddresses(Ipam),
    /// Raises the [feature level](level). This is irreversible: from then on, only versions
    /// that support the level can be members.
    RaiseFeatureLevel {
        level: u32,
        /// The members' keys, as in [`Node::key`]. The leader adds them to the raise that reaches
        /// level 6.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        keys: BTreeMap<NodeId, String>,
    },
    /// Completes a removal after the member has left the raft group.
    ForgetNode { node: NodeId },
    /// Marks a node as down or up, as observed by the leader and its peers.
    SetLiveness {
        node: NodeId,
        up: bool,
        /// The node's liveness epoch plus one. Any other value means that the command is stale.
        epoch: u64,
        /// The nodes that confirm the observation.
        evidence: Vec<NodeName>,
    },
    /// Replaces the defects of a node. A node that has stopped applying the log is marked as down.
    SetDefects { node: NodeId, defects: Defects },
    /// Replaces the broken paths of all nodes, and the ends that are avoided.
    SetPaths { broken: BTreeSet<BrokenPath>, avoided: BTreeSet<NodeId> },
    /// Decisions of one scheduler pass, applied together.
    Schedule {
        /// Log index of the state that the pass used.
        based_on: u64,
        /// Applied in order. A step whose subject has changed since is dropped without affecting
        /// the others.
        steps: Vec<Step>,
    },
    /// Records one step of the leader's ACME client.
    Acme(Box<AcmeStep>),
    /// Opens and ends incidents, and records the delivery of their alerts.
    ChangeIncidents { changes: Vec<IncidentChange> },
    /// Names the holder of the entry, or records the state of its names.
    ChangeEntry { change: Box<EntryChange> },
    /// Reports a node's fitness for the entry. It has no effect while no entry is set.
    ReportEntry { node: NodeId, report: Box<EntryReport> },
    /// Adds, pauses, resumes or removes the follow of a deployment, or approves its head.
    ChangeFollow { deployment: DeploymentName, change: FollowChange },
    /// Records news of a followed branch that make no revision.
    ReportFollow { report: Box<FollowReport> },
    /// Records the look-up of a followed image, or advances its update.
    ChangeFollowedTag { change: Box<TagChange> },
    /// Cordons, uncordons, drains or labels a node.
    ManageNode { node: NodeId, action: NodeAction },
    /// Removes an unused volume.
    RemoveVolume {
        /// Name of the volume in the engine, or a host path of a removed node.
        name: String,
        /// Restricts the removal to this node, which need not be a member any longer.
        node: Option<NodeId>,
    },
    /// Passes the record of a volume or host path from a removed node to a member that has the
    /// data.
    AdoptVolume {
        /// Name of the volume in the engine, or an absolute path.
        name: String,
        from: NodeId,
        to: NodeId,
    },
    /// Changes a backup target, or starts or cancels a backup or restore of volumes.
    ChangeData { change: Box<DataChange> },
    /// Reports the progress of a node's backups and restores of volumes.
    ReportData { node: NodeId, report: Box<DataReport> },
    /// Changes cluster-wide settings.
    ChangeSettings {
        /// New values, in configuration file syntax.
        set: BTreeMap<String, String>,
        /// Keys that revert to each node's own configuration.
        remove: BTreeSet<String>,
    },
    /// Like [`Command::ChangeSettings`], and stores these secret settings, or changes nothing.
    ChangeSecretSettings {
        set: BTreeMap<String, String>,
        remove: BTreeSet<String>,
        secrets: Vec<SecretSetting>,
    },
    /// Reports the outcome of the backup that the cluster's schedule had at `due`.
    ReportClusterBackup { node: NodeId, due: WallMs, failure: Option<String> },
    /// Changes a secret, config, network, image or credential.
    ChangeResource { change: ResourceChange },
    /// Changes the keyring on behalf of `node`.
    ChangeKeyring { node: NodeId, change: KeyringChange },
    /// Sets cluster time back after it ran ahead of a majority of the voters' clocks.
    SetClockBack {
        /// The new cluster time.
        to: WallMs,
    },
    /// Records a node's event in the audit log.
    Witness {
        node: NodeId,
        sight: NodeEvent,
        /// Payload of the audit event.
        facts: BTreeMap<String, String>,
    },
    /// Replaces the routes that fail in a node's proxy.
    ReportRoutes { node: NodeId, failing: FailingRoutes },
    /// Reports that a node's daemon has started again.
    ReportRestart { node: NodeId, restart: DaemonRestart },
    /// Reports that a node has a leader again, after the alert `no_leader`.
    ReportLeaderLoss { node: NodeId, loss: LeaderLoss },
    /// Reports the progress of a run in a replica.
    ReportExec { node: NodeId, run: RunId, report: ExecReport },
    /// Reports a node's own status and facts.
    ReportNode { node: NodeId, status: NodeStatus, facts: Box<NodeFacts> },
    /// Reports changes to a node's instances and volumes.
    Report {
        node: NodeId,
        /// Instances whose state changed.
        instances: Vec<InstanceReport>,
        /// Volumes that were created or removed.
        volumes: Vec<VolumeReport>,
    },
}

/// An operator action on a node that does not change its membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum NodeAction {
    /// Stops placing new replicas on the node.
    Cordon,
    /// Makes the node schedulable again and ends a drain.
    Uncordon,
    /// Cordons the node and moves its replicas away.
    Drain { drain: Drain },
    /// Like [`NodeAction::Drain`], and starts these moves of the node's data, or none of them.
    DrainWithData { drain: Drain, moves: Vec<NewMove> },
    /// Sets and removes labels.
    Label { set: BTreeMap<String, String>, remove: BTreeSet<String> },
}

impl Command {
    /// Creates a [`Command::RaiseFeatureLevel`] for the leader to complete.
    pub const fn raise_level(level: u32) -> Command {
        Command::RaiseFeatureLevel { level, keys: BTreeMap::new() }
    }

    /// Returns the rules that apply to the command before its handler runs.
    pub fn describe(&self) -> Description<'_> {
        match self {
            Command::Apply(apply) => user("apply").needing(apply.feature()),
            Command::Rollback(_) => user("rollback"),
            Command::Delete { purge: true, .. } => {
                user("delete").since(level::RETIRED_DEPLOYMENTS, "`--purge`")
            }
            Command::Delete { .. } => user("delete"),
            Command::EraseLogs { .. } => user("erase_logs"),
            Command::Scale { .. } => user("scale"),
            Command::Stop { .. } => user("stop"),
            Command::Start { .. } => user("start"),
            Command::Restart { .. } => user("restart"),
            Command::ChangeRuns { .. } => user("change_runs"),
            Command::ChangeFollow { .. } => user("change_follow"),
            Command::RecordSession { .. } => user("record_session"),
            Command::IssueJoinToken { .. } => user("issue_join_token"),
            Command::IssueToken(_) => user("issue_token"),
            Command::RevokeToken { .. } => user("revoke_token"),
            Command::RecordTokenUse => user("record_token_use").idempotent(),
            Command::Rekey(_) => user("rekey"),
            Command::RemoveNode { .. } => user("remove_node"),
            Command::RaiseFeatureLevel { .. } => user("raise_feature_level"),
            Command::ManageNode { .. } => user("manage_node"),
            Command::RemoveVolume { .. } => user("remove_volume"),
            // A node that has joined again adopts its own data.
            Command::AdoptVolume { to, .. } => user("adopt_volume").or_node(to),
            Command::ChangeSettings { .. } => user("change_settings"),
            Command::ChangeSecretSettings { .. } => user("change_secret_settings"),
            Command::ChangeResource { .. } => user("change_resource"),
            Command::ChangeData { change } => user("change_data").needing(change.feature()),
            Command::Resume => user("resume"),
            Command::RecordBackup { node, .. } => user("record_backup").or_node(node),

            Command::InitCluster(_) => leader("init_cluster").deduplicated(),
            Command::Rescue(_) => leader("rescue"),
            Command::Restore(_) => leader("restore"),
            // A join is deduplicated by its token.
            Command::JoinNode(_) => leader("join_node"),
            Command::RejoinNode { .. } => leader("rejoin_node"),
            Command::RecordCertificate { .. } => leader("record_certificate"),
            Command::EstablishTrust(_) => leader("establish_trust"),
            Command::EstablishAddresses(_) => leader("establish_addresses"),
            Command::ForgetNode { .. } => leader("forget_node"),
            Command::SetLiveness { .. } => leader("set_liveness"),
            Command::SetPaths { .. } => leader("set_paths"),
            Command::SetDefects { .. } => leader("set_defects"),
            Command::Schedule { .. } => leader("schedule"),
            Command::Acme(_) => leader("acme"),
            Command::ChangeIncidents { .. } => leader("change_incidents"),
            Command::ChangeEntry { .. } => leader("change_entry"),
            Command::ReportFollow { .. } => leader("report_follow"),
            Command::ChangeFollowedTag { .. } => leader("change_followed_tag"),
            Command::SetClockBack { .. } => leader("set_clock_back"),

            Command::ReportNode { node: id, .. } => node("report_node", id),
            Command::Report { node: id, .. } => node("report", id),
            Command::ConfirmRekey { node: id, .. } => node("confirm_rekey", id),
            Command::ReportRoutes { node: id, .. } => node("report_routes", id),
            Command::ReportRestart { node: id, .. } => node("report_restart", id),
            Command::ReportLeaderLoss { node: id, .. } => node("report_leader_loss", id)
                .since(level::LEADER_LOSS_EVENTS, "the events of a lost leader"),
            Command::ReportExec { node: id, .. } => node("report_exec", id),
            Command::ReportData { node: id, report } => {
                node("report_data", id).needing(report.feature())
            }
            Command::Witness { node: id, .. } => node("witness", id),
            Command::ReportEntry { node: id, .. } => node("report_entry", id),
            Command::ReportClusterBackup { node: id, .. } => node("report_cluster_backup", id),
            Command::ReportBackups { node: id, .. } => node("report_backups", id),
            Command::ChangeKeyring { node: id, .. } => node("change_keyring", id),
        }
    }
}

fn has_private_port(spec: &DeploymentSpec) -> bool {
    let mut ports = spec.services.values().flat_map(|service| &service.ports);
    ports.any(|port| port.options.is_private)
}

/// The purpose of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SessionKind {
    Exec,
    Debug,
    CopyIn,
    CopyOut,
    PortForward,
}

/// An event that a node reports for the audit log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeEvent {
    /// The firewall cannot be confirmed to work.
    IsolationUnavailable,
    /// The ruleset read back from the kernel differed from the one written.
    IsolationSelfTestFailed,
    /// Another process changed the ruleset, and it was repaired.
    IsolationRulesetReconciled,
    /// The leader is moving a replica off this overloaded node.
    RebalanceMoved,
    /// The leader found no replica to move off this overloaded node.
    RebalanceSkipped,
}

impl NodeEvent {
    pub const fn audit_type(self) -> AuditType {
        match self {
            NodeEvent::IsolationUnavailable => AuditType::IsolationUnavailable,
            NodeEvent::IsolationSelfTestFailed => AuditType::IsolationSelfTestFailed,
            NodeEvent::IsolationRulesetReconciled => AuditType::IsolationRulesetReconciled,
            NodeEvent::RebalanceMoved => AuditType::RebalanceMoved,
            NodeEvent::RebalanceSkipped => AuditType::RebalanceSkipped,
        }
    }
}

/// The first command of every cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitCluster {
    pub cluster_id: ClusterId,
    /// Display name.
    pub name: String,
    /// Key of the spec hashes, 64 hex digits.
    pub hash_key: String,
    /// Revisions kept per deployment.
    pub history_limit: u32,
    /// The first member.
    pub node: Node,
    /// The cluster CA.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust: Option<ClusterCaPem>,
    /// The address plan.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ipam: Option<Ipam>,
}

/// Payload of [`Command::IssueToken`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewToken {
    pub name: Identity,
    /// SHA-256 of the secret, as hex.
    pub secret_hash: String,
    pub rights: Rights,
    /// The lifetime, from the cluster time of the command.
    pub ttl: Option<Millis>,
}

/// Payload of [`Command::JoinNode`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinNode {
    /// SHA-256 of the token's secret, as hex.
    pub secret_hash: String,
    /// SHA-256 of the joining node's public key, as hex. Identifies retries by the same node.
    pub key_digest: String,
    /// The initial node record. The leader assigns the ids; the joining node supplies the facts.
    pub node: Node,
}

/// Reads a spec with the decoder that snapshots use. Serde buffers the fields of a tagged enum, and
/// a second decoder for that buffer would add 0.4 MB to the binary.
fn spec_through_text<'de, D: Deserializer<'de>>(from: D) -> Result<DeploymentSpec, D::Error> {
    let text = serde_json::to_vec(&serde_json::Value::deserialize(from)?);
    text.and_then(|text| serde_json::from_slice(&text)).map_err(de::Error::custom)
}

/// Payload of [`Command::Apply`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApplyDeployment {
    #[serde(deserialize_with = "spec_through_text")]
    pub spec: DeploymentSpec,
    /// The documents from which `spec` was compiled.
    pub documents: Documents,
    /// The pinned image of each service.
    pub images: BTreeMap<ServiceName, ImagePin>,
    /// Reject the command unless this is the current revision; 0 means "does not exist yet".
    pub expected_revision: Option<Revision>,
    pub origin: Origin,
    /// Privileged fields by service, for the audit log.
    pub privileged: BTreeMap<ServiceName, Vec<String>>,
    /// Give up the written files that the revision replaces, instead of rejecting it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_writes: bool,
    /// Restores that fill the volumes of the revision before its services first start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<NewRestore>,
    /// Set by a follow, whose rights the command then has.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub followed: Option<FollowedCommit>,
    /// Upgrade this data first, and make the revision only with its switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<crate::entity::DataUpgrade>,
    /// Let new code start without a local backup before it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_backup: bool,
    /// Bring the data of a deletion back first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovers: Option<crate::retired_deployment::RetiredChoice>,
}

impl ApplyDeployment {
    fn feature(&self) -> Option<level::Feature> {
        let (level, name) = if has_private_port(&self.spec) {
            (level::PRIVATE_PORTS, "a private port")
        } else if !self.spec.without_local_backup.is_empty() {
            (level::LOCAL_BACKUPS, "`backup: false`")
        } else if self.no_backup {
            (level::LOCAL_BACKUPS, "`--no-backup`")
        } else if self.recovers.is_some() {
            (level::RETIRED_DEPLOYMENTS, "the recovery of a deleted deployment")
        } else {
            return None;
        };
        Some(level::Feature { level, name })
    }
}

/// Payload of [`Command::Rollback`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rollback {
    pub deployment: DeploymentName,
    /// The revision to restore; `None` means the previous one.
    pub to: Option<Revision>,
    /// The failure that triggered an automatic rollback. If set, the failed revision is marked
    /// `rolled_back`.
    pub cause: Option<Fault>,
    /// Give up the written files that the revision replaces, instead of rejecting it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub discard_writes: bool,
    /// Reject the command unless this is the current revision.
    pub expected_revision: Option<Revision>,
    /// Promote this data, and make the revision only with its switch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore_data: Option<crate::entity::RestoredData>,
    /// Bring this data back, and make the revision only with the switch of all of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undo: Option<Box<crate::undo::UndoChoice>>,
}

/// The target of `jaco restart`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "kind")]
pub enum RestartTarget {
    /// All replicas of a deployment.
    Deployment { deployment: DeploymentName },
    /// All replicas of a service.
    Service { deployment: DeploymentName, service: ServiceName },
    /// One replica.
    Replica { replica: ReplicaId },
}

/// One decision of the scheduler.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "step")]
pub enum Step {
    /// Creates a slot. An index must be the next one of the service.
    AddReplica { replica: ReplicaId, deployment: DeploymentName, service: ServiceName, slot: Slot },
    /// Creates the next instance of a slot on a node.
    Place {
        replica: ReplicaId,
        /// Must be the slot's generation plus one.
        generation: Generation,
        node: NodeId,
        /// The revision to run; must still be in the history.
        revision: Revision,
    },
    /// Marks an instance to be drained, stopped and removed.
    Retire { instance: InstanceId },
    /// Removes a slot that has no instance, or only retired ones on down nodes.
    RemoveReplica { replica: ReplicaId },
    /// Records the reason why a slot is waiting for an instance.
    Explain {
        replica: ReplicaId,
        /// `None` clears the reason.
        waiting: Option<Fault>,
    },
    /// Replaces the rollout record of a service.
    SetRollout { rollout: Rollout },
    /// Sets the final status of a revision.
    SettleRevision { deployment: DeploymentName, revision: Revision, status: RevisionStatus },
    /// Removes a deployment that is being deleted and has no replicas left.
    Purge { deployment: DeploymentName },
    /// Releases the block of a scope on a node that has run no replica of the scope for a while.
    ReleaseBlock { scope: Scope, node: NodeId },
    /// Records, places or ends a run.
    Run { change: RunStep },
    /// Starts a backup of volumes, or advances or ends a backup, restore or move.
    Data { change: DataStep },
}

/// The result of a successful command. It is stored for a while, so that a retry gets the same
/// reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "reply")]
pub enum Reply {
    /// Success without further data.
    Done,
    /// Reply to `Apply` and `Rollback`.
    Revised {
        /// The current revision after the command.
        revision: Revision,
        previous: Option<Revision>,
        /// `false` when the files equal the current revision.
        changed: bool,
        /// The revision whose content was restored.
        restored: Option<Revision>,
    },
    /// Reply to `Scale`.
    Scaled {
        /// Replica counts `(from, to)` by service.
        services: BTreeMap<ServiceName, (u32, u32)>,
    },
    /// Reply to `Stop` and `Start`.
    Switched {
        /// The services that were not in the requested state before.
        services: BTreeSet<ServiceName>,
    },
    /// Reply to the start or cancellation of a run.
    Run { run: RunId },
    /// Reply to the start or cancellation of a backup, restore or move of volumes.
    Operation { id: u64 },
    /// Reply to `JoinNode` and `RejoinNode`.
    Joined {
        /// A retry returns the id assigned by the first attempt.
        node: NodeId,
        raft_id: u64,
    },
    /// Reply to `IssueToken`.
    TokenIssued { expires_at: Option<WallMs> },
    /// Reply to `RevokeToken`: the live tokens and unused join tokens that the token had issued.
    TokenRevoked { tokens: Vec<Identity>, join_tokens: u32 },
    /// Reply to `Restart`.
    Restarted {
        /// The instances that will be replaced or restarted.
        instances: Vec<InstanceId>,
    },
    /// Reply to the creation and rotation of a secret or config, from feature level 6.
    Stored { object: Box<Object>, users: Vec<ObjectUser> },
}
