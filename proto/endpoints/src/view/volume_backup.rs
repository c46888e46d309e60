//! Requests and responses for backup targets, and for backups and restores of volumes.

use super::{BackupRangeView, Warning, WorkView};
use jaco_model::open_enum;
use jaco_model::spec::SecretText;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// A backup target, without its credentials.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TargetView {
    pub name: String,
    /// Shown only to administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// False if this cluster only reads it.
    pub owned: bool,
    /// False if no backup in it is ever forgotten.
    pub prune: bool,
    /// The pinned key of an SFTP server. Shown only to administrators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<String>,
    /// The data groups that are backed up to it.
    pub used_by: Vec<String>,
}

/// Response to `volume target add`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddedTargetView {
    pub name: String,
    pub url: String,
    /// False if this cluster only reads it.
    pub owned: bool,
    /// False if no backup in it is ever forgotten.
    pub prune: bool,
    /// The pinned key of an SFTP server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_key: Option<String>,
    /// The password, if the request has made it. No other response has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<SecretText>,
    pub warnings: Vec<Warning>,
}

/// Response to `GET /v1/deployments/{name}/data-groups`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataGroupsView {
    /// All services of the deployment, also those without data.
    pub services: Vec<String>,
    /// The project's group comes first. The scratch volumes of jobs are omitted.
    pub groups: Vec<DataGroupView>,
}

/// Services whose data lies on one node, and is backed up and moved together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DataGroupView {
    /// Its name, such as `shop/db`, `shop/db@1` or `shop/@project`.
    pub group: String,
    /// The `service` that names it in a request, which is `@project` for a project's group.
    pub service: String,
    /// The `replica` that a request needs besides.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    pub services: Vec<String>,
    /// The node of its data, once it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The target of its backups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// True if it gets local backups, or still has some. Without a `target`, requests use those.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_local_backups: bool,
    /// True if it gets local backups, and not only has earlier ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gets_local_backups: bool,
    /// True if the manifest asks for a standby.
    pub has_standby: bool,
    /// False for a group without files, and for the replica of a global service.
    pub moves_with_deployment: bool,
}

/// Names a data group of a deployment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupRequest {
    /// Any of the services that share the data.
    pub service: String,
    /// The index of a replica with data of its own, or the node of a global service's replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
}

/// Body of `POST /v1/deployments/{name}/restores`, and of its preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct RestoreRequest {
    /// Any of the services that share the data.
    pub service: String,
    /// The index of a replica with data of its own, or the node of a global service's replica.
    pub replica: Option<String>,
    /// The `deployment/service` that was backed up, if it is another one.
    pub from: Option<String>,
    /// The name of the target, or `@local`. Defaults to the source's target, or else to `@local`.
    pub target: Option<String>,
    /// The id of the backup, or its beginning. It has precedence over `at` if a backup matches.
    pub backup: Option<String>,
    /// Selects the last backup up to this time, in milliseconds since the Unix epoch. If frequent
    /// backups have the WAL of that second, the service's PostgreSQL gets the commits up to it.
    pub at: Option<u64>,
    /// True if `at` is in cluster time, as when it stems from an age. Otherwise it may have been read
    /// from the clock of the data's host. Needs feature level 10.
    #[serde(skip_serializing_if = "Not::not")]
    pub cluster_time: bool,
    /// The node of the restored data. Defaults to the one that has the data now.
    pub node: Option<String>,
    /// Do not run the jobs again whose work the backup lacks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub skip_jobs: bool,
    /// Delete the present files and write the backup in their place, without a retired copy.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub overwrite: bool,
}

/// Body of `POST /v1/deployments/{name}/promotions`, and of its preview.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct PromoteRequest {
    /// Any of the services that share the data.
    pub service: String,
    /// The index of a replica with data of its own, or the node of a global service's replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<String>,
    /// The number of a standby, retired or diverged copy, which is taken as it is, with the group's
    /// other copies of that number. Without it the standby is promoted, which is a move if the
    /// primary is up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub copy: Option<u32>,
    /// The node of that copy, if several have one with this number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Fail unless the data in use is on this node, and the node is lost. A caller that answers a
    /// loss thus changes nothing if the node has returned, or if `auto` has been faster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<String>,
    /// Do not run the jobs again whose work the copy lacks.
    #[serde(default)]
    pub skip_jobs: bool,
}

/// The effect that a promotion would have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PromotionPlanView {
    /// The data group whose data is replaced.
    pub group: String,
    /// The services that are stopped for the switch.
    pub services: Vec<String>,
    /// The node of the promoted copies.
    pub node: String,
    /// Their names in the engine, or their paths.
    pub copies: Vec<String>,
    /// The time up to which they have all writes. RFC 3339. Empty for a move, and for a standby
    /// whose node does not respond.
    pub data_as_of: String,
    /// True if the request names no copy and the primary is up, so that a move to `node` starts.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub is_move: bool,
    /// Set if the standby takes over from a node that is down, was removed, or cannot run the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost: Option<LostPrimaryView>,
    /// True if the standby was in sync at that loss, so that it has each acknowledged commit.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub in_sync: bool,
    pub restart: RestartPlanView,
    pub warnings: Vec<Warning>,
}

/// The node whose data a standby replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct LostPrimaryView {
    pub node: String,
    /// The time since which it is down. RFC 3339. Omitted if it is up, or was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_at: Option<String>,
}

/// The work that the switch of a restore or promotion ends, and the starts that follow it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RestartPlanView {
    /// The jobs that run again.
    pub jobs: Vec<String>,
    /// The jobs that would run again, but are skipped.
    pub skipped_jobs: Vec<String>,
    /// The group's services and `jobs`, each after those that it depends on.
    pub order: Vec<String>,
    /// The group's services that `jaco stop` has stopped. They stay so.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub stopped: Vec<String>,
    /// The work other than replicas that the switch ends, unless it has ended by then.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub work: Vec<WorkView>,
    /// The effect on visitors, if they notice any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub visitors: Vec<super::VisitorsView>,
}

/// A backup of a data group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeBackupView {
    /// The id of its restic snapshot.
    pub id: String,
    /// RFC 3339.
    pub time: String,
    /// Bytes of all its files.
    pub size: u64,
    /// Bytes that it added to the repository.
    pub added: u64,
    /// The time for which the services were paused or stopped.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_ms: Option<u64>,
    pub capture: CaptureMethod,
    /// The revision that was backed up, or 0 for a local backup from before a deletion.
    pub revision: u64,
    /// True if it was read back from the target when it was made, and no damage to it is known.
    pub verified: bool,
    /// The image of the service at that time.
    pub image: String,
    /// The name of its dump. Those of a project's group are `SERVICE/NAME`, joined by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dump: Option<String>,
    /// In a list: true if it needs a file of the target that is lost or damaged.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub damaged: bool,
    /// In a list: the reasons for which it outlasts the next scheduled backup, which forgets it if
    /// there is none. They are rules of `keep`, `requested`, `foreign`, `future`, `shrunk`,
    /// `no-prune`, `last-dump` or `earlier`. Except for the last, they are omitted unless this
    /// cluster backs the group up to the target.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<Vec<String>>,
    /// In a list: the data group that has made it, if that is not the group of the list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// In a list or a plan: the node that has a local backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// In a list or a plan: the occasion of a local backup, such as `before revision 7`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
}

open_enum! {
    /// The way in which a backup has read the files, or `dump` for a backup without files.
    pub enum CaptureMethod {
        Pause = "pause",
        Stop = "stop",
        Live = "live",
        Tar = "tar",
        Postgres = "postgres",
        Dump = "dump",
    }
}

/// A backup that retention has removed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForgottenView {
    pub id: String,
    /// RFC 3339.
    pub time: String,
}

/// Response to `volume backups`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VolumeBackupsView {
    /// The data group, such as `shop/db`, or `shop/db@1` for a further replica.
    pub group: String,
    pub target: String,
    /// Oldest first, and without those of `backup.every`.
    pub backups: Vec<VolumeBackupView>,
    /// The backups of `backup.every`, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ranges: Vec<BackupRangeView>,
    /// In the list of a target: the time of the group's newest backup in `@local`. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_local_backup: Option<String>,
    /// `backup_invalid` if the repository is damaged, and doubts about the backup that a restore
    /// would take.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// The description of an exported backup, which is known before its first byte.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ExportView {
    pub group: String,
    pub target: String,
    pub backup: VolumeBackupView,
    /// True if the bytes are the backup's dump, and false if they are a tar.
    pub dump: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}

/// The effect that a restore would have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RestorePlanView {
    /// The data group whose data is replaced.
    pub group: String,
    /// The services that are stopped for the switch.
    pub services: Vec<String>,
    /// The data group that was backed up.
    pub from: String,
    pub target: String,
    /// The node of the restored data.
    pub node: String,
    pub backup: VolumeBackupView,
    /// The time up to which PostgreSQL gets the commits, if that is after the backup. RFC 3339.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commits_until: Option<String>,
    #[serde(default)]
    pub restart: RestartPlanView,
    pub warnings: Vec<Warning>,
}

/// Response to `volume backup --acknowledge`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcknowledgedView {
    pub group: String,
    /// The size in bytes of the backup before the smaller one; omitted if none had shrunk.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrank_from: Option<u64>,
    /// Names the backups that the next one forgets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<Warning>,
}
